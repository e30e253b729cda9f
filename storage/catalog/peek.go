package catalog

import (
	"context"
	"errors"

	"herringbone/storage/catalog/db"
)

// Opening a catalog migrates it. These functions change nothing, so a new release can call them while an older one is running.

// PeekSQLiteAccess returns the access record with the given name from an existing file, or "" if there is none.
func PeekSQLiteAccess(ctx context.Context, path, name string) (string, error) {
	d, err := db.OpenSQLiteReadOnly(path)
	if err != nil {
		return "", err
	}
	return peekAccess(ctx, d, name)
}

// PeekPostgresAccess is PeekSQLiteAccess for the database of a URL.
func PeekPostgresAccess(ctx context.Context, url, name string) (string, error) {
	d, err := db.OpenPostgres(url)
	if err != nil {
		return "", err
	}
	return peekAccess(ctx, d, name)
}

func peekAccess(ctx context.Context, d *db.DB, name string) (string, error) {
	value, err := d.Peek(ctx, "access", name)
	return value, errors.Join(err, d.Close())
}
