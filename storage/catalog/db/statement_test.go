package db

import (
	"database/sql"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"herringbone/internal/packagetest"
	"herringbone/storage/storagetest"
)

func TestMain(m *testing.M) { packagetest.Main(m) }

func migrated(t *testing.T, open func(string) (*DB, error), address string) *DB {
	t.Helper()
	d, err := open(address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	if err := d.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	return d
}

func openSQLite(t *testing.T) *DB {
	return migrated(t, OpenSQLite, filepath.Join(t.TempDir(), "catalog.db"))
}

func openPostgres(t *testing.T) *DB { return migrated(t, OpenPostgres, storagetest.Database(t)) }

func eachDatabase(t *testing.T, test func(*testing.T, *DB)) {
	t.Run("SQLite", func(t *testing.T) { test(t, openSQLite(t)) })
	t.Run("PostgreSQL", func(t *testing.T) { test(t, openPostgres(t)) })
}

func TestEveryTableIsDeclared(t *testing.T) {
	d := openSQLite(t)
	column := func(query string, args ...any) (list []string) {
		t.Helper()
		_, rows, err := scanAll(d.read.Query(query, args...))
		if err != nil {
			t.Fatal(err)
		}
		for _, row := range rows {
			list = append(list, row[0].(string))
		}
		return list
	}
	names := column(`SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%' AND name <> 'goose_db_version' ORDER BY name`)
	if declared := slices.Sorted(maps.Keys(tablesByName)); !slices.Equal(names, declared) {
		t.Errorf("the schema has %q, and Tables has %q", names, declared)
	}
	for _, table := range tablesByName {
		derived := table.Key == nil
		if derived == slices.Contains(dumpOrder, table.Name) || derived && table.Durability != NotLogged {
			t.Errorf("table %s must either have a key and be in dumpOrder, or be derived and not logged", table.Name)
		}
		if key := column(`SELECT name FROM pragma_table_info(?) WHERE pk > 0 ORDER BY pk`, table.Name); !derived && !slices.Equal(key, table.Key) {
			t.Errorf("table %s has the key %q, but declares %q", table.Name, key, table.Key)
		}
	}
}

// TestNoStatementBypassesCheck tries to change a LogFirst table through every method of a NotLogged transaction.
func TestNoStatementBypassesCheck(t *testing.T) {
	statements := map[string]string{
		"delete":               `DELETE FROM catalog_state`,
		"update":               "\n\tUPDATE catalog_state SET live = 7",
		"insert":               `INSERT INTO commits (token, version, committed_at) VALUES ('a', 1, 1)`,
		"with a result":        `UPDATE catalog_state SET live = 7 RETURNING live`,
		"lower case":           `delete from catalog_state`,
		"two spaces":           `DELETE FROM  catalog_state`,
		"quoted table":         `DELETE FROM "catalog_state"`,
		"schema as a prefix":   `DELETE FROM usage.catalog_state`,
		"conflict clause":      `UPDATE OR IGNORE catalog_state SET live = 7`,
		"replace":              `REPLACE INTO commits (token, version, committed_at) VALUES ('a', 1, 1)`,
		"after WITH":           `WITH one AS (SELECT 1) DELETE FROM catalog_state`,
		"inside WITH":          `WITH gone AS (DELETE FROM catalog_state RETURNING id) SELECT id FROM gone`,
		"after a query":        `SELECT 1; DELETE FROM catalog_state`,
		"after a savepoint":    `SAVEPOINT a; DELETE FROM catalog_state`,
		"after a comment":      `/* SELECT */ DELETE FROM catalog_state`,
		"before a comment":     `DELETE FROM usage --`,
		"undeclared table":     `DELETE FROM goose_db_version`,
		"schema change":        `DROP TABLE catalog_state`,
		"truncation":           `TRUNCATE catalog_state`,
		"end of a transaction": `COMMIT`,
	}
	eachDatabase(t, func(t *testing.T, d *DB) {
		ctx := t.Context()
		for name, statement := range statements {
			err := d.Write(ctx, NotLogged, func(tx *Tx) error {
				errs := map[string]error{"QueryRow": tx.QueryRow(ctx, statement).Scan(new(any))}
				_, errs["Exec"] = tx.Exec(ctx, statement)
				_, errs["ExecReturning"] = tx.ExecReturning("live", statement)
				_, errs["repeat"] = tx.repeat(true, statement)
				_, _, errs["QueryAll"] = tx.QueryAll(ctx, statement)
				errs["Select"] = d.Select(ctx, statement, func(*sql.Rows) error { return nil })
				for method, err := range errs {
					if !errors.Is(err, ErrRejected) {
						t.Errorf("%s with %s: got %v", name, method, err)
					}
				}
				var untouched bool
				err := tx.QueryRow(ctx, `SELECT live = 0 AND NOT EXISTS (SELECT 1 FROM commits) FROM catalog_state`).Scan(&untouched)
				if err == nil && !untouched {
					t.Errorf("%s: the statement was run", name)
				}
				return err
			})
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestTransactionNeedsDurabilityOfTable(t *testing.T) {
	d := openSQLite(t)
	allowed := map[Durability][]string{
		readOnly:      nil,
		ByRow:         nil,
		NotLogged:     {"usage"},
		DatabaseFirst: {"usage", "access"},
		LogFirst:      {"usage", "access", "files"},
		Direct:        {"usage", "access", "files"},
	}
	for durability, tables := range allowed {
		for _, table := range []string{"usage", "access", "files"} {
			err := d.Write(t.Context(), durability, func(tx *Tx) error {
				_, err := tx.Exec(t.Context(), `DELETE FROM `+table)
				return err
			})
			var want error
			if !slices.Contains(tables, table) {
				want = ErrRejected
			}
			if !errors.Is(err, want) {
				t.Errorf("table %s, durability %q: got %v", table, durability, err)
			}
		}
	}
}

func TestRecordSeesEveryChange(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d *DB) {
		ctx := t.Context()
		var changes []RowChange
		err := d.Write(ctx, LogFirst, func(tx *Tx) (err error) {
			changes, err = tx.Record(func() error {
				if err := tx.QueryRow(ctx, `UPDATE catalog_state SET live = 7 RETURNING live`).Scan(new(any)); !errors.Is(err, ErrRejected) {
					t.Errorf("a change through QueryRow, which is not recorded: got %v", err)
				}
				if _, err := tx.Exec(ctx, `DELETE FROM iceberg_tables`); !errors.Is(err, ErrRejected) {
					t.Errorf("a change to a table without a key: got %v", err)
				}
				lock := tx.LockState("catalog_state", "version").Scan(new(any))
				insert := tx.Insert(ctx, Insertion{Into: `commits (token, version, committed_at)`, Rows: 1, Row: func(int) []any { return []any{"a", 1, 1} }})
				version, update := tx.ExecReturning("version", `UPDATE commits SET version = 2`)
				if version != 2 {
					t.Errorf("ExecReturning returned %d, want 2", version)
				}
				_, remove := tx.Exec(ctx, `DELETE FROM commits`)
				return errors.Join(lock, insert, update, remove)
			})
			return err
		})
		want := []Row{{"a", int64(1), int64(1)}, {"a", int64(2), int64(1)}, nil}
		if err != nil || !slices.EqualFunc(changes, want, func(c RowChange, row Row) bool { return slices.Equal(c.Row(), row) }) {
			t.Errorf("got %v, %v", changes, err)
		}
	})
}
