// Package catalogtest makes SQLite catalogs cheap for tests that need many of them. Tests of migrations and
// of durability do not use it.
package catalogtest

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"herringbone/internal/fsys"
	"herringbone/storage/catalog/db"
)

// Path returns the path of a new, migrated database in a directory from Dir.
func Path(t testing.TB) string {
	t.Helper()
	return In(t, Dir(t))
}

// In returns the path of catalog.db in dir. If there is no such file, it first copies a migrated database there,
// which costs much less than running the migrations. The copy has no identity until it is opened as a catalog.
func In(t testing.TB, dir string) string {
	t.Helper()
	path := filepath.Join(dir, "catalog.db")
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return path
	}
	content, err := migrated()
	if err == nil {
		err = os.WriteFile(path, content, 0o600)
	}
	if err != nil {
		t.Fatalf("copy a migrated catalog: %v", err)
	}
	return path
}

var migrated = sync.OnceValues(func() (content []byte, err error) {
	dir, err := os.MkdirTemp("", "herringbone-catalog-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	path := filepath.Join(dir, "catalog.db")
	d, err := db.OpenSQLite(path)
	if err != nil {
		return nil, err
	}
	// Closing moves SQLite's own WAL into the file.
	if err := errors.Join(d.Migrate(context.Background()), d.Close()); err != nil {
		return nil, err
	}
	return os.ReadFile(path)
})

// Dir returns a temporary directory in memory, where syncs cost nothing. It falls back to the disk if
// /dev/shm is missing or small, as in most containers.
func Dir(t testing.TB) string {
	const memory, minFree = "/dev/shm", 4 << 30
	if free, _, err := fsys.Space(memory); err != nil || free < minFree {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(memory, "herringbone-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
