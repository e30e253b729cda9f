package catalog

import (
	"context"
	"errors"
	"fmt"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
)

// This file tells whether a store exists, for processes that must not create or abandon one.

// PostgresHasStore reports whether a database has a catalog that a node has used, or that Copy has finished. It writes nothing.
func PostgresHasStore(ctx context.Context, url string) (found bool, err error) {
	d, err := db.OpenPostgres(url)
	if err != nil {
		return false, err
	}
	defer func() {
		if err = errors.Join(err, d.Close()); err != nil {
			found, err = false, fmt.Errorf("check the database %s: %w", d.Place, err)
		}
	}()
	found, err = d.HasRows(ctx, "bucket", `name = '`+owner.IdentityProperty+`'`)
	if err == nil && !found { // The catalogs of early releases have no identity.
		found, err = d.HasRows(ctx, "catalog_state", `version > 0`)
	}
	if err != nil || !found {
		return false, err
	}
	// Copy takes this lease before its first row, and removes it with its last, so it must be read after the rows.
	copying, err := d.HasRows(ctx, "leases", `name = '`+transferLease+`'`)
	return !copying, err
}

// HasSharedLog reports whether the bucket has a log that was last written from PostgreSQL.
func HasSharedLog(ctx context.Context, b bucket.Bucket) (bool, error) {
	v, err := logstore.New(b).View(ctx)
	return err == nil && v.Head != nil && v.Head.Shared, err
}

// HasContents reports whether the catalog has any files, tenants, tokens or rule groups.
func (c *Catalog) HasContents(ctx context.Context) (found bool, err error) {
	err = c.journal.ReadUnchecked(ctx, func(t *transaction) error {
		return t.QueryRow(ctx, `SELECT EXISTS (SELECT 1 FROM files) OR EXISTS (SELECT 1 FROM access) OR EXISTS (SELECT 1 FROM rule_groups)`).Scan(&found)
	})
	return found, err
}
