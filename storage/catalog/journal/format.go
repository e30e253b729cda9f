package journal

import (
	"context"
	"errors"
	"fmt"

	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// The format version of a store is recorded as the schema version of its catalog, because every release rejects a schema that is
// too new for it. Opening a catalog migrates it only to the schema of the base format. Later migrations are applied by RaiseFormat.

// Format returns the format version that was last read or migrated to.
func (d *Database) Format() series.StoreFormat {
	return series.BaseFormat + series.StoreFormat(max(d.Schema()-db.BaseSchema, 0))
}

// Format returns the store's format version as of Open, RefreshFormat or RaiseFormat. It does no I/O.
func (j *Journal) Format() series.StoreFormat { return j.db.Format() }

// RefreshFormat reads the format version, which another node may have raised.
func (j *Journal) RefreshFormat(ctx context.Context) error {
	var schema int64
	err := j.db.Read(ctx, func(t *Tx) error {
		return t.QueryRow(ctx, `SELECT max(version_id) FROM goose_db_version`).Scan(&schema)
	})
	if err != nil {
		return fmt.Errorf("read the format version: %w", err)
	}
	j.db.SetSchema(schema)
	return nil
}

// RaiseFormat raises the format version, unless it is already that high. The caller has checked that all nodes support it.
func (j *Journal) RaiseFormat(ctx context.Context, to series.StoreFormat) error {
	j.raising.Lock() // Only PostgreSQL has a lock for migrations.
	err := j.db.reserve.Lend(func() error { return j.db.MigrateTo(ctx, db.SchemaOf(to)) })
	j.raising.Unlock()
	if err != nil {
		return fmt.Errorf("raise the format version to %d: %w", to, err)
	}
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	if _, err := j.SyncLog(ctx); !errors.Is(err, db.ErrUnavailable) { // RunLog or the next commit starts the log after an outage.
		return err
	}
	return nil
}
