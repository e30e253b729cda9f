package catalog

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

func TestFormatRisesOnlyOnRequestAndIsKept(t *testing.T) {
	dir := t.TempDir()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	openAt := func(name string, want series.StoreFormat) *Catalog {
		t.Helper()
		c, err := OpenSQLite(t.Context(), filepath.Join(dir, name), DefaultOptions(), nil)
		check(err)
		t.Cleanup(func() { _ = c.Close() })
		if got := c.Format(); got != want {
			t.Fatalf("%s has format %d, want %d", name, got, want)
		}
		return c
	}
	c, other := openAt("a.db", series.BaseFormat), openAt("a.db", series.BaseFormat)
	if schema := c.journal.ForTests().Database().Schema(); schema != 12 {
		t.Fatalf("the schema version is %d, which release 0.4.0 rejects", schema)
	}
	check(c.RaiseFormat(t.Context(), series.LatestFormat))
	check(other.RefreshFormat(t.Context()))
	check(c.RaiseFormat(t.Context(), series.BaseFormat))
	if c.Format() != series.LatestFormat || other.Format() != series.LatestFormat {
		t.Fatalf("the formats are %d and %d after raising", c.Format(), other.Format())
	}
	openAt("a.db", series.LatestFormat)

	var dump bytes.Buffer
	_, err := c.Export(t.Context(), func() (io.Writer, error) { return &dump, nil })
	check(err)
	_, err = Import(t.Context(), &dump, filepath.Join(dir, "imported.db"))
	check(err)
	openAt("imported.db", series.LatestFormat)

	from, err := OpenSQLiteCopy(t.Context(), filepath.Join(dir, "a.db"), "node")
	check(err)
	defer from.Close()
	to, err := OpenSQLiteCopy(t.Context(), filepath.Join(dir, "copy.db"), "node")
	check(err)
	defer to.Close()
	_, _, err = Copy(t.Context(), from, to, &CopyProgress{})
	check(err)
	openAt("copy.db", series.LatestFormat)
}

func TestEveryLaterMigrationIsAFormat(t *testing.T) {
	files, err := os.ReadDir("db/migrations")
	if err != nil {
		t.Fatal(err)
	}
	if got, want := int64(len(files)+2), db.SchemaOf(series.LatestFormat); got != want { // Migrations 7 and 13 have no file.
		t.Errorf("there are %d migrations, but the latest format applies %d", got, want)
	}
}
