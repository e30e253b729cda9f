package catalog

import (
	"context"
	"errors"
	"fmt"

	"herringbone/storage/series"
)

// DeleteBucketProperties deletes the bucket properties whose names start with prefix.
func (c *Catalog) DeleteBucketProperties(ctx context.Context, prefix string) error {
	err := c.changeProperty(ctx, prefix, func(t *transaction) error { return deleteProperties(ctx, t, prefix) })
	if err != nil {
		return fmt.Errorf("delete the catalog notes %s*: %w", prefix, err)
	}
	return nil
}

// CheckEmptyPostgres returns an error that wraps ErrOccupied if a PostgreSQL database holds a catalog, and another error
// if the user cannot create one. Unlike opening the catalog, it neither creates nor migrates tables.
func CheckEmptyPostgres(ctx context.Context, url string) (err error) {
	db, err := connectPostgres(url)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	queries := map[string]string{"leases": `SELECT 1 FROM leases WHERE expires_at > ` + db.now}
	for _, t := range tables {
		queries[t.name] = `SELECT 1 FROM ` + t.name
	}
	for name, query := range queries {
		var found bool
		err := db.Read.QueryRowContext(ctx, `SELECT to_regclass($1) IS NOT NULL`, name).Scan(&found)
		if err == nil && found {
			err = db.Read.QueryRowContext(ctx, `SELECT EXISTS (`+query+`)`).Scan(&found)
		}
		if err != nil {
			return fmt.Errorf("check the database %s: %w", db.Place, err)
		}
		if found {
			return series.Errorf(ErrOccupied, "the database %s already contains a catalog: set catalog.url to an empty database", db.Place)
		}
	}
	var allowed bool
	err = db.Read.QueryRowContext(ctx, `SELECT NOT pg_is_in_recovery() AND
		coalesce(has_table_privilege(to_regclass('files'), 'INSERT'), has_schema_privilege(current_schema(), 'CREATE'), false)`).Scan(&allowed)
	if err != nil {
		return fmt.Errorf("check the database %s: %w", db.Place, err)
	}
	if !allowed {
		return series.Errorf(series.ErrInvalid, "cannot create the catalog in the database %s: it must be a primary, and the user needs the CREATE privilege "+
			"on the schema and must own any existing catalog tables", db.Place)
	}
	return nil
}
