package catalog

import (
	"errors"
	"path/filepath"
	"testing"

	"herringbone/internal/fsys/fsystest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// A commit for which the disk has no space says so, and that nothing has changed; the
// same edit is committed when there is some.
func TestACommitOnAFullDisk(t *testing.T) {
	fsystest.SmallDisk(t, 8<<20, func(dir string) {
		c, err := OpenSQLite(t.Context(), filepath.Join(dir, "catalog.db"), DefaultOptions(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		n := 1
		for ; n < 5; n++ {
			if _, err := c.Commit(t.Context(), step(n)); err != nil {
				t.Fatal(err)
			}
		}
		free := fsystest.Fill(t, dir)
		for ; err == nil && n < 1000; n++ { // The last file of the database may have space yet.
			_, err = c.Commit(t.Context(), step(n))
		}
		n--
		if !series.DiskFull(err) || !errors.Is(err, series.ErrOverload) || !errors.Is(err, manifest.ErrUnchanged) {
			t.Errorf("on a full disk: %v", err)
		}
		if err := c.Refresh(t.Context()); err != nil {
			t.Errorf("reading on a full disk: %v", err)
		}
		wantHistory(t, c, n-1)
		free()
		if _, err := c.Commit(t.Context(), step(n)); err != nil {
			t.Errorf("with space: %v", err)
		}
		wantHistory(t, c, n)
	})
}
