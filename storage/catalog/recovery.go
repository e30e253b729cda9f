package catalog

import (
	"context"
	"errors"
	"fmt"

	"herringbone/storage/series"
)

// IsShardLog reports whether a WAL is shared by the replicas of a shard, rather than private to one node.
func IsShardLog(log string) bool { return ofCluster(log) }

// DeleteBucketProperties deletes the bucket properties whose names start with prefix.
func (c *Catalog) DeleteBucketProperties(ctx context.Context, prefix string) error {
	err := c.changeProperty(ctx, prefix, func(t *transaction) error { return deleteProperties(ctx, t, prefix) })
	if err != nil {
		return fmt.Errorf("delete the catalog notes %s*: %w", prefix, err)
	}
	return nil
}

// CheckEmptyPostgres returns an error that wraps ErrOccupied if a PostgreSQL database holds a catalog.
// Unlike opening the catalog, it neither creates nor migrates tables.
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
	return nil
}
