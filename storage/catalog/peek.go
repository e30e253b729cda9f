package catalog

import (
	"context"
	"errors"

	"herringbone/storage/bucket/owner"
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

// PeekPostgresIdentity returns the identity with which a catalog claims its bucket, or "" if it has none yet, and whether it
// has live files that are not quarantined.
func PeekPostgresIdentity(ctx context.Context, url string) (identity string, hasFiles bool, err error) {
	d, err := db.OpenPostgres(url)
	if err != nil {
		return "", false, err
	}
	identity, err = d.Peek(ctx, "bucket", owner.IdentityProperty)
	if err == nil && identity != "" {
		hasFiles, err = d.HasRows(ctx, "files", `deleted_at = 0 AND id NOT IN (SELECT file_id FROM quarantine)`)
	}
	return identity, hasFiles, errors.Join(err, d.Close())
}
