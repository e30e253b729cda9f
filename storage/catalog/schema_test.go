package catalog

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"herringbone/internal/rowsum"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// TestReleasedSchemas: what released versions have stored is there in this one.
func TestReleasedSchemas(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	for _, schema := range []int64{3, 5} {
		t.Run(fmt.Sprint("SQLite ", schema), func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "catalog.db")
			d, err := wrap(db.OpenSQLite(path))
			fillOld(t, d, err, schema)
			wantOld(t, openSQLite(t, path))
		})
		t.Run(fmt.Sprint("PostgreSQL ", schema), func(t *testing.T) {
			url := server.Database()
			d, err := wrap(db.OpenPostgres(url))
			fillOld(t, d, err, schema)
			wantOld(t, connect(t, url))
		})
	}
}

// oldMetrics are names that both databases had in keys: PostgreSQL, because it compresses them.
var oldMetrics = []string{strings.Repeat("long", 1500), strings.Repeat("long", 1500) + "er", "up"}

// fillOld writes a file and its tables as schemas up to 5 have them.
func fillOld(t *testing.T, d *journal.Database, err error, schema int64) {
	t.Helper()
	if err == nil {
		err = d.MigrateTo(t.Context(), schema)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	write := func(ctx context.Context, tx *transaction) error {
		f := fileRow{File: sampleFile("a", 1), Changed: 1}
		f.Seq = 1
		columns, values := strings.TrimSuffix(fileColumns, ", field_set"), f.Values()[:26]
		if _, err := tx.Exec(ctx, `INSERT INTO files (`+columns+`) VALUES (`+db.Placeholders(len(values))+`)`, values...); err != nil {
			return err
		}
		tables := TablesState{Complete: true}
		for _, metric := range oldMetrics {
			e, values := newTableEdit(Table{Tenant: "t", Metric: metric, Labels: []string{"job"}}, 1)
			tables.Add(e)
			values[1] = metric
			if _, err := tx.Exec(ctx, `INSERT INTO tables (tenant, metric, changed, labels, histograms, starts, checksum) VALUES (?, ?, ?, ?, ?, ?, ?)`, values[:7]...); err != nil {
				return err
			}
			if _, err := tx.Exec(ctx, `INSERT INTO metadata (tenant, metric, variant, type, help, unit, first_seen, last_seen) VALUES ('t', ?, 'v', 'gauge', '', '', 1, 1)`, metric); err != nil {
				return err
			}
		}
		if err := writeTablesState(ctx, tx, tables); err != nil {
			return err
		}
		return journal.WriteState(ctx, tx, journal.State{Version: 1, Live: 1, Digest: f.File.Checksum()})
	}
	if err := d.Write(t.Context(), db.Direct, func(tx *transaction) error { return write(t.Context(), tx) }); err != nil {
		t.Fatal(err)
	}
}

func wantOld(t *testing.T, c *Catalog) {
	t.Helper()
	if _, err := c.Commit(t.Context(), Edit{Token: "new", Tables: []Table{{Tenant: "t", Metric: "new"}}}); err != nil {
		t.Fatal(err)
	}
	wantFiles(t, c, 1)
	var tables []string
	for _, table := range c.Snapshot().Tables("t") {
		tables = append(tables, table.Metric)
	}
	if diff := cmp.Diff(append([]string{oldMetrics[0], oldMetrics[1], "new"}, "up"), tables); diff != "" {
		t.Errorf("tables (-want +got):\n%s", diff)
	}
	for _, metric := range oldMetrics {
		got, err := c.Metadata(t.Context(), "t", metric, 0)
		if diff := cmp.Diff([]series.Metadata{{Metric: metric, Type: "gauge"}}, got); err != nil || diff != "" {
			t.Errorf("metadata: %v (-want +got):\n%s", err, diff)
		}
	}
}

// TestLongNameInOlderNodes: while nodes are brought up to date one after the other, those of
// schema 5 read the rows of the others. They know no other name than the key.
func TestLongNameInOlderNodes(t *testing.T) {
	_, values := newTableEdit(Table{Tenant: "t", Metric: strings.Repeat("\x01", 3000)}, 7)
	sum := rowsum.New()
	sum.Text("t", db.DecodeText(values[1].(string)), "[]")
	sum.Numbers(0, 0, 7)
	if values[6] != int64(sum.Sum()) {
		t.Errorf("checksum %v, want %d", values[6], sum.Sum())
	}
}

func TestTamperedLongName(t *testing.T) {
	path := filepath.Join(t.TempDir(), "catalog.db")
	c := openSQLite(t, path)
	if _, err := c.Commit(t.Context(), Edit{Token: "1", Tables: []Table{{Tenant: "t", Metric: strings.Repeat("m", 3000)}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := writePool(c).Exec(`UPDATE tables SET long_metric = 'x' || substr(long_metric, 2)`); err != nil {
		t.Fatal(err)
	}
	if found, err := c.Check(t.Context()); err != nil || len(found) == 0 {
		t.Errorf("check found %v, %v", found, err)
	}
}
