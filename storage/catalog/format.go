package catalog

import (
	"context"
	"errors"
	"fmt"

	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// The format version of a store is recorded as the schema version of its catalog, because every release rejects a schema that is
// too new for it. Opening a catalog migrates it only to the schema of the base format. Later migrations are applied by RaiseFormat.

func (d *database) format() series.StoreFormat {
	return series.BaseFormat + series.StoreFormat(max(d.Schema()-db.BaseSchema, 0))
}

// Format returns the store's format version as of Open, RefreshFormat or RaiseFormat. It does no I/O.
func (c *Catalog) Format() series.StoreFormat { return c.db.format() }

// RefreshFormat reads the format version, which another node may have raised.
func (c *Catalog) RefreshFormat(ctx context.Context) error {
	var schema int64
	err := c.db.Read(ctx, func(t *transaction) error {
		return t.QueryRow(ctx, `SELECT max(version_id) FROM goose_db_version`).Scan(&schema)
	})
	if err != nil {
		return fmt.Errorf("read the format version: %w", err)
	}
	c.db.SetSchema(schema)
	return nil
}

// RaiseFormat raises the format version, unless it is already that high. The caller has checked that all nodes support it.
func (c *Catalog) RaiseFormat(ctx context.Context, to series.StoreFormat) error {
	c.raising.Lock() // Only PostgreSQL has a lock for migrations.
	err := c.db.reserve.Lend(func() error { return c.db.MigrateTo(ctx, db.SchemaOf(to)) })
	c.raising.Unlock()
	if err != nil {
		return fmt.Errorf("raise the format version to %d: %w", to, err)
	}
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	if _, err := c.SyncLog(ctx); !errors.Is(err, ErrUnavailable) { // RunLog or the next commit starts the log after an outage.
		return err
	}
	return nil
}
