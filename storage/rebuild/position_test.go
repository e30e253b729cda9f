package rebuild

import (
	"os"
	"path/filepath"
	"testing"

	"herringbone/internal/fsys"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/wal"
)

// A migration takes the position from a WAL's name, but leaves the token of an earlier rebuild that had set it.
func TestPositionIsRecordedAgain(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	must(os.Mkdir(filepath.Join(dir, "wal"), 0o700))
	must(os.WriteFile(filepath.Join(dir, "wal", wal.Name(5)), nil, 0o600))
	c, err := catalog.OpenSQLite(t.Context(), catalogtest.Path(t), catalog.DefaultOptions(), nil)
	must(err)
	defer func() { must(c.Close()) }()
	_, err = c.Commit(t.Context(), manifest.Edit{Token: "log/node/4"})
	must(err)
	must(RecordWALPositions(t.Context(), c, fsys.OS, dir, "node"))
	if got, err := c.WALPosition(t.Context(), "node"); err != nil || got != 4 {
		t.Errorf("position %d, want 4; error %v", got, err)
	}
}
