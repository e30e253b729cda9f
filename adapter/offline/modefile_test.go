package offline

import (
	"os"
	"path/filepath"
	"testing"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/storage/catalog"
)

func TestModeIsNotSetInAMigratedCatalog(t *testing.T) {
	dir := t.TempDir()
	c, err := catalog.OpenSQLite(t.Context(), filepath.Join(dir, datadir.CatalogName), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	for _, shared := range []bool{true, false} {
		if err := datadir.ResetModeFile(dir, shared); err != nil {
			t.Fatal(err)
		}
		if err := SetTenantMode(t.Context(), config.Default(), dir, access.ByToken); (err != nil) != shared {
			t.Errorf("shared catalog: %v, error %v", shared, err)
		}
	}
}

func TestUnreadableModeFileMeansTokens(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, datadir.ModeFile), 0o700); err != nil {
		t.Fatal(err)
	}
	c, err := datadir.OpenCatalog(t.Context(), config.Default(), dir, catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if m, err := recoverMode(t.Context(), config.Default(), dir, c); err != nil || m != access.ByToken {
		t.Errorf("mode %v: %v", m, err)
	}
}
