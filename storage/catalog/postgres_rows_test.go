package catalog

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// TestManyRowsInFewStatements: each statement is a round trip, and there may be a hundred
// thousand new metrics in a commit.
func TestManyRowsInFewStatements(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	url := server.Database()
	c := connect(t, url)
	for _, statement := range []string{
		`CREATE SEQUENCE statements`,
		`CREATE FUNCTION counted() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM nextval('statements'); RETURN NULL; END $$`,
		`CREATE TRIGGER counted BEFORE INSERT ON tables FOR EACH STATEMENT EXECUTE FUNCTION counted()`,
		`CREATE TRIGGER counted BEFORE INSERT ON metadata FOR EACH STATEMENT EXECUTE FUNCTION counted()`,
	} {
		if err := server.Exec(nameOf(url), statement); err != nil {
			t.Fatal(err)
		}
	}
	const names = 4500
	if _, err := c.Commit(t.Context(), Edit{Token: "many", Tables: newTables("m", names)}); err != nil {
		t.Fatal(err)
	}
	c.RememberMetadata("t", metadataOf(newTables("m", names)), 1)
	c.RememberMetadata("t", metadataOf(newTables("m", names)), 2) // A statement cannot write a row twice.
	if err := c.StoreMetadata(t.Context()); err != nil {
		t.Fatal(err)
	}
	var statements int
	if err := readPool(c).QueryRow(`SELECT last_value FROM statements`).Scan(&statements); err != nil || statements > 10 {
		t.Errorf("%d statements, %v", statements, err)
	}
	if n := len(c.Snapshot().Tables("t")); n != names {
		t.Errorf("%d tables", n)
	}
	if list, err := c.Metadata(t.Context(), "t", "", 0); err != nil || len(list) != names {
		t.Errorf("metadata of %d metrics, %v", len(list), err)
	}
}

func metadataOf(tables []Table) []series.Metadata {
	list := make([]series.Metadata, len(tables))
	for i := range tables {
		list[i] = series.Metadata{Metric: tables[i].Metric, Type: "gauge"}
	}
	return list
}

// TestRefusedRows: what the database does not store of one metric keeps no other from being
// stored, nor the file that has its samples.
func TestRefusedRows(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	url := server.Database()
	c := connect(t, url)
	for _, table := range []string{"tables", "metadata"} {
		if err := server.Exec(nameOf(url), `ALTER TABLE `+table+` ADD CHECK (metric NOT LIKE '%000_7')`); err != nil {
			t.Fatal(err)
		}
	}
	const names, refused = 1200, 10
	tables := newTables("m", names)
	for i := range 2 { // The second time only those are news that were refused.
		e := addition(fmt.Sprint("file-", i))
		e.Tables = tables
		if _, err := c.Commit(t.Context(), e); err != nil {
			t.Fatal(err)
		}
		if rows := <-c.refusals; len(rows) != refused {
			t.Errorf("%d tables were refused, the first is %v", len(rows), rows[0])
		}
		if n := len(c.Snapshot().Tables("t")); n != names-refused {
			t.Errorf("%d tables", n)
		}
	}
	c.RememberMetadata("t", metadataOf(tables), 1)
	if err := c.StoreMetadata(t.Context()); err != nil {
		t.Fatal(err)
	}
	if list, err := c.Metadata(t.Context(), "t", "", 0); err != nil || len(list) != names-refused {
		t.Errorf("metadata of %d metrics, %v", len(list), err)
	}
	if n := testutil.ToFloat64(c.metrics.refusedRows); n != 3*refused {
		t.Errorf("%v rows are counted", n)
	}
	wantFiles(t, c, 2)
}
