package offline

import (
	"path/filepath"
	"testing"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/node"
	"herringbone/storage/catalog"
)

func TestModeIsNotSetInAMigratedCatalog(t *testing.T) {
	dir := t.TempDir()
	c, err := catalog.OpenSQLite(t.Context(), filepath.Join(dir, node.CatalogName), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	for _, shared := range []bool{true, false} {
		if err := node.ResetModeFile(dir, shared); err != nil {
			t.Fatal(err)
		}
		if err := SetTenantMode(t.Context(), config.Default(), dir, access.ByToken); (err != nil) != shared {
			t.Errorf("shared catalog: %v, error %v", shared, err)
		}
	}
}
