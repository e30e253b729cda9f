package db

import (
	"context"
	"database/sql"
	"embed"
	"errors"
	"fmt"
	"io/fs"

	"github.com/pressly/goose/v3"
	"github.com/prometheus/common/version"

	"herringbone/storage/series"
)

//go:embed migrations/*.sql
var migrations embed.FS

// BaseSchema is the schema version that Migrate creates. Each later migration is a format version of the store.
const BaseSchema = 12

// SchemaOf returns the schema version of a format version.
func SchemaOf(f series.StoreFormat) int64 { return BaseSchema + int64(f-series.BaseFormat) }

// Schema returns the schema version as of the last migration or SetSchema.
func (d *DB) Schema() int64 { return d.schema.Load() }

// SetSchema records a schema version that the caller has read, because another process may migrate the database.
func (d *DB) SetSchema(version int64) { d.schema.Store(version) }

// Migrated reports whether a migration has succeeded, without which there are no transactions.
func (d *DB) Migrated() bool { return d.migrated.Load() }

// Migrate brings the tables up to the base format.
func (d *DB) Migrate(ctx context.Context) error { return d.MigrateTo(ctx, BaseSchema) }

// MigrateTo brings the tables to a version of the schema, if theirs is older. It retries like a transaction, except at
// startup, which must not wait for the database.
func (d *DB) MigrateTo(ctx context.Context, version int64) error {
	if !d.migrated.Load() {
		return d.migrateOnce(ctx, version)
	}
	return d.retry(ctx, func() error { return d.migrateOnce(ctx, version) })
}

func (d *DB) migrateOnce(ctx context.Context, version int64) error {
	p, err := d.migrations()
	if err != nil {
		return err
	}
	if err := d.CheckRestore(ctx); err != nil {
		return err
	}
	current, known, err := p.GetVersions(ctx)
	if err != nil {
		return fmt.Errorf("read schema version: %w", d.classifyAll(err))
	}
	if current > known {
		return d.tooNew(ctx, current, known)
	}
	if err := d.checkApplied(ctx, p, current); err != nil {
		return err
	}
	if version > known {
		return series.Errorf(series.ErrInvalid, "schema version %d is newer than the latest supported version, %d; upgrade Herringbone", version, known)
	}
	done, err := p.UpTo(ctx, version)
	if err != nil {
		return fmt.Errorf("migrate schema from version %d to %d: %w", current, version, d.classifyAll(err))
	}
	if len(done) > 0 {
		d.recordReleases(ctx, current)
	}
	d.schema.Store(max(current, version))
	d.migrated.Store(true)
	return nil
}

func (d *DB) migrations() (*goose.Provider, error) {
	files, err := fs.Sub(migrations, "migrations")
	if err != nil {
		return nil, fmt.Errorf("read migrations: %w", err)
	}
	options := []goose.ProviderOption{goose.WithDisableGlobalRegistry(true), goose.WithGoMigrations(d.longNames(), d.formatTwo())}
	if d.locker != nil {
		options = append(options, goose.WithSessionLocker(d.locker))
	}
	p, err := goose.NewProvider(d.migrator, d.write, files, options...)
	if err != nil {
		return nil, fmt.Errorf("read migrations: %w", err)
	}
	return p, nil
}

// recordReleases records which release applied each migration after version from. Only the message of tooNew
// uses this, so failures are harmless.
func (d *DB) recordReleases(ctx context.Context, from int64) {
	_, _ = d.write.ExecContext(ctx, `ALTER TABLE goose_db_version ADD COLUMN program TEXT`) // It may be there.
	_, _ = d.write.ExecContext(ctx, d.placeholders(`UPDATE goose_db_version SET program = ? WHERE version_id > ?`), version.Version, from)
}

// tooNew is the error of a program that is older than the catalog. It names the one that it takes, if
// that was noted.
func (d *DB) tooNew(ctx context.Context, current, known int64) error {
	var program sql.NullString
	_ = d.write.QueryRowContext(ctx, d.placeholders(`SELECT program FROM goose_db_version WHERE version_id = ?`), current).Scan(&program)
	needs := "a newer version of Herringbone"
	if program.String != "" {
		needs = "Herringbone " + program.String + " or later"
	}
	return series.Errorf(series.ErrInvalid, "the catalog requires %s: its schema version is %d, but this binary supports only up to %d", needs, current, known)
}

// Reach connects to the database and changes nothing. It returns an error if this program cannot use
// the catalog there; there may be none yet.
func (d *DB) Reach(ctx context.Context) error {
	p, err := d.migrations()
	if err != nil {
		return err
	}
	if d.isPostgres() {
		if err := d.checkSessions(ctx); err != nil {
			return err
		}
	}
	if err := d.write.PingContext(ctx); err != nil {
		return d.classify(err)
	}
	var current int64
	if err := d.write.QueryRowContext(ctx, `SELECT max(version_id) FROM goose_db_version`).Scan(&current); err != nil {
		if err = d.classify(err); errors.Is(err, series.ErrCorrupt) { // Without that table, it is empty.
			return nil
		}
		return err
	}
	sources := p.ListSources()
	if known := sources[len(sources)-1].Version; current > known {
		return d.tooNew(ctx, current, known)
	}
	return nil
}

// checkApplied finds damage in the list of migrations: they are applied in their order, so
// none before the current version can be missing.
func (d *DB) checkApplied(ctx context.Context, p *goose.Provider, current int64) error {
	list, err := p.Status(ctx)
	if err != nil {
		return fmt.Errorf("read applied migrations: %w", d.classifyAll(err))
	}
	for _, m := range list {
		if m.State == goose.StatePending && m.Source.Version < current {
			return series.Errorf(series.ErrCorrupt, "migration history is corrupt: schema version %d is missing, but %d is recorded", m.Source.Version, current)
		}
	}
	return nil
}

// longNames is the migration that lets metrics have names of any length: those that are too
// long for a key get a column of their own.
func (d *DB) longNames() *goose.Migration {
	return goose.NewGoMigration(7, &goose.GoFunc{RunTx: func(ctx context.Context, t *sql.Tx) error {
		for _, table := range []string{"tables", "metadata"} {
			if _, err := t.ExecContext(ctx, `ALTER TABLE `+table+` ADD COLUMN long_metric TEXT NOT NULL DEFAULT ''`); err != nil {
				return err
			}
			if err := d.shorten(ctx, t, table); err != nil {
				return fmt.Errorf("migrate long metric names in %s: %w", table, err)
			}
		}
		return nil
	}}, nil)
}

func (d *DB) shorten(ctx context.Context, t *sql.Tx, table string) error {
	found, err := t.QueryContext(ctx, d.placeholders(`SELECT DISTINCT metric FROM `+table+` WHERE octet_length(metric) > ?`), longestKey)
	if err != nil {
		return err
	}
	defer found.Close()
	var names []string
	for found.Next() {
		var name string
		if err := found.Scan(&name); err != nil {
			return err
		}
		names = append(names, name)
	}
	if err := found.Err(); err != nil {
		return err
	}
	for _, name := range names {
		key, long := EncodeKey(DecodeText(name))
		if _, err := t.ExecContext(ctx, d.placeholders(`UPDATE `+table+` SET metric = ?, long_metric = ? WHERE metric = ?`), key, long, name); err != nil {
			return err
		}
	}
	return nil
}
