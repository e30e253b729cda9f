package catalog

import (
	"bytes"
	"io"
	"strings"
	"testing"
)

// TestExportHasAllTables: a new database has what goose notes already.
func TestExportHasAllTables(t *testing.T) {
	path, _ := sample(t)
	c := openSQLite(t, path)
	var text bytes.Buffer
	if _, err := c.Export(t.Context(), func() (io.Writer, error) { text.Reset(); return &text, nil }); err != nil {
		t.Fatal(err)
	}
	found, err := readPool(c).Query(`SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%' AND name <> 'goose_db_version'
		AND name NOT IN ('iceberg_tables', 'iceberg_objects')`) // They are derived data.
	if err != nil {
		t.Fatal(err)
	}
	defer found.Close()
	n := 0
	for ; found.Next(); n++ {
		var name string
		if err := found.Scan(&name); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(text.String(), `{"table":"`+name+`"`) {
			t.Errorf("table %s is missing", name)
		}
	}
	if err := found.Err(); err != nil || n < 10 {
		t.Errorf("%d tables, %v", n, err)
	}
}
