package db

import (
	"database/sql"
	"path/filepath"
	"testing"
)

func TestSQLiteUsesNoTemporaryFiles(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "catalog.db")
	for _, open := range []func(string) (*DB, error){OpenSQLite, OpenSQLiteReadOnly} {
		d, err := open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		for _, pool := range []*sql.DB{d.write, d.read} {
			const memory = 2
			var got int
			if err := pool.QueryRow(`PRAGMA temp_store`).Scan(&got); err != nil || got != memory {
				t.Errorf("temp_store is %d, %v", got, err)
			}
		}
	}
}
