package db

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
)

// OpenSQLiteReadOnly opens an existing database for Peek.
func OpenSQLiteReadOnly(path string) (*DB, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("find the database: %w", err)
	}
	name := url.URL{Scheme: "file", Path: path, RawQuery: "mode=ro&_pragma=busy_timeout(10000)&" + noTemporaryFiles}
	pool, err := sql.Open("sqlite", name.String())
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return &DB{Place: path, read: pool, write: pool}, nil
}

// Peek returns the value in the row with the given name, or "" if the row or the table does not exist. It needs no migration.
func (d *DB) Peek(ctx context.Context, table, name string) (value string, err error) {
	hasTable := `SELECT EXISTS (SELECT 1 FROM sqlite_master WHERE name = $1)`
	if d.shared {
		hasTable = `SELECT to_regclass($1) IS NOT NULL`
	}
	var found bool
	if err := d.read.QueryRowContext(ctx, hasTable, table).Scan(&found); err != nil || !found {
		return "", err
	}
	err = d.read.QueryRowContext(ctx, `SELECT value FROM `+table+` WHERE name = $1`, name).Scan(&value)
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	return value, err
}
