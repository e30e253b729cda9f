package db

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/pressly/goose/v3"

	"herringbone/storage/series"
)

// This file keeps the rows of a PostgreSQL dump from being mixed with those that nodes write. See ../journal/LOG.md.

// ErrPartlyRestored means that a dump is being restored into the database, or that its restore has failed.
var ErrPartlyRestored = series.Errorf(series.ErrOverload,
	"%w: it holds a partly restored dump. If the restore has failed, replace the database with an empty one", ErrUnavailable)

// CheckRestore keeps a node from changing a database into which a dump is being restored. A restore adds the primary key of
// each table after its rows. The table access is created first, and belongs to migration 8.
func (d *DB) CheckRestore(ctx context.Context) error {
	if !d.isPostgres() {
		return nil
	}
	var tables, complete bool
	err := d.write.QueryRowContext(ctx, `SELECT to_regclass('access') IS NOT NULL`).Scan(&tables)
	if err == nil && tables {
		err = d.write.QueryRowContext(ctx, `SELECT EXISTS (SELECT 1 FROM goose_db_version WHERE version_id >= 8) AND NOT EXISTS (
			SELECT 1 FROM unnest($1::text[]) AS name JOIN pg_class ON oid = to_regclass(name)
			WHERE NOT EXISTS (SELECT 1 FROM pg_index WHERE indrelid = oid AND indisprimary))`, dumpOrder).Scan(&complete)
	}
	if err != nil && !IsMissingTable(err) {
		return fmt.Errorf("read schema version: %w", d.classify(err))
	}
	if tables && !complete {
		return ErrPartlyRestored
	}
	return nil
}

// formatTwo is the migration to format version 2. It changes no table.
func (d *DB) formatTwo() *goose.Migration {
	if !d.isPostgres() {
		return goose.NewGoMigration(BaseSchema+1, nil, nil)
	}
	return goose.NewGoMigration(BaseSchema+1, &goose.GoFunc{RunDB: rejectRestores}, nil)
}

// rejectRestores makes the tables reject the rows of a dump. Every dump clears search_path, without which no node can work.
// A dump that creates the tables adds these triggers after the rows. If its schema is restored first, they are off until
// the dump sets the sequence, which also follows the rows. One transaction could deadlock with running nodes.
func rejectRestores(ctx context.Context, db *sql.DB) error {
	_, err := db.ExecContext(ctx, `CREATE SEQUENCE IF NOT EXISTS restore_guard; SELECT setval('restore_guard', 1);
		CREATE OR REPLACE FUNCTION herringbone_reject_restore() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		IF (SELECT last_value IS NULL FROM pg_sequences WHERE schemaname = TG_TABLE_SCHEMA AND sequencename = 'restore_guard') THEN
			RETURN NULL;
		END IF;
		RAISE 'this database already contains a Herringbone catalog' USING HINT =
			'Nodes recover the catalog from the bucket without a dump. To restore one anyway, stop all nodes and use an empty database.';
		END $$`)
	for table := range tablesByName {
		if err == nil {
			_, err = db.ExecContext(ctx, `CREATE OR REPLACE TRIGGER reject_restore BEFORE INSERT ON `+table+`
				WHEN (current_schema() IS NULL) EXECUTE FUNCTION herringbone_reject_restore()`)
		}
	}
	return err
}
