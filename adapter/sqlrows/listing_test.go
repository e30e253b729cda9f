package sqlrows

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/sql/pgcatalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// listCounter counts the requests for all tables.
type listCounter struct {
	sql.Store
	lists atomic.Int64
}

func (s *listCounter) Tables(ctx context.Context, t series.Tenant) ([]manifest.Table, error) {
	s.lists.Add(1)
	return s.Store.Tables(ctx, t)
}

func newListingRig(t *testing.T) (*rig, *listCounter) {
	store := &listCounter{}
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) { store.Store, o.Store = o.Store, store })
	for _, name := range []string{"up", "UP", "tables", "a\x00b"} {
		r.write(point{labels.FromStrings("__name__", name, "of_"+name[:1], "x"), start, 1})
	}
	return r, store
}

func TestListings(t *testing.T) {
	t.Parallel()
	r, _ := newListingRig(t)
	const all = "UP a␀b exemplars samples tables up"
	r.counts("listings", map[string]string{
		"SHOW TABLES": all, "show /* all */ tables;": all, "DESCRIBE TABLES": all,
		"WITH t AS (SHOW TABLES) SELECT name FROM t, up ORDER BY 1":                                                                all,
		"SELECT name FROM (SHOW ALL TABLES) WHERE schema = 'main'":                                                                 all,
		"SELECT count(*) FROM (SHOW TABLES) JOIN (SHOW) USING (name) JOIN (DESC ALL) USING (name)":                                 "6",
		"SELECT max(name ORDER BY name DESC), max(column_name) FROM (SHOW TABLES), (DESCRIBE SHOW TABLES)":                         "up|name",
		"SELECT information_schema.tables.table_name FROM memory.information_schema.tables WHERE table_schema = 'main'":            all,
		`SELECT count(*) FROM"information_schema".views, up`:                                                                       "0",
		"SELECT schema_name FROM information_schema.schemata":                                                                      "information_schema main metric system",
		"SELECT column_name FROM information_schema.columns WHERE table_name = 'samples' AND column_name LIKE '%\\_t' ESCAPE '\\'": "of_t",
		"SELECT column_name FROM information_schema.columns WHERE table_name = 'a␀b'":                                              "time value of_a",
		"SELECT d FROM information_schema.columns c(a, b, d, table_name) WHERE table_name = 'of_u' ORDER BY 1":                     "samples up",
	})
	_, err := r.ask(sql.Request{SQL: "SHOW TABLES UNION SELECT 'x'"})
	if err == nil || !strings.Contains(err.Error(), "whole statement or subquery") {
		t.Errorf("SHOW TABLES in a union: %v", err)
	}
}

func TestListedColumnsAreThoseOfTheTable(t *testing.T) {
	t.Parallel()
	r, _ := newListingRig(t)
	for _, row := range r.mustAsk(sql.Request{SQL: "SELECT table_schema, table_name FROM information_schema.tables"}) {
		schema, table, _ := strings.Cut(row, "|")
		want := r.mustAsk(sql.Request{SQL: "SELECT column_name, column_type FROM (DESCRIBE " + schema + `."` + table + `")`})
		for _, text := range []string{
			"SELECT column_name, data_type FROM information_schema.columns WHERE table_schema = $1 AND table_name = $2 ORDER BY ordinal_position",
			"SELECT unnest(column_names), unnest(column_types) FROM (SHOW ALL TABLES) WHERE schema = $1 AND name = $2",
		} {
			if got := r.mustAsk(sql.Request{SQL: text, Params: duck.Params{Positional: []any{schema, table}}}); !slices.Equal(got, want) {
				t.Errorf("%s, for %s:\n got %v\nwant %v", text, row, got, want)
			}
		}
	}
}

func TestColumnsOfOneTableDoNotListAll(t *testing.T) {
	t.Parallel()
	r, store := newListingRig(t)
	const text = "SELECT column_name FROM information_schema.columns WHERE table_schema <> 'x' AND table_name IN ('up', 'missing') ORDER BY ordinal_position"
	overPostgres, err := pgcatalog.Rewrite(text, func() pgcatalog.Session { return pgcatalog.Session{PostgreSQL: true} })
	if err != nil {
		t.Fatal(err)
	}
	const want = "time value of_u"
	r.counts("one table", map[string]string{text: want, overPostgres: want, "SELECT name FROM system.columns WHERE table_name = 'up'": want})
	if _, err := r.engine.Describe(t.Context(), tenant, sql.Request{SQL: "FROM information_schema.columns", ReadOnly: true}); err != nil {
		t.Fatal(err)
	}
	if n := store.lists.Load(); n > 0 {
		t.Errorf("all tables were listed %d times", n)
	}
}

func TestTableIDDoesNotDependOnTheFilter(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	for _, name := range []string{"buckeroo", "plumless"} { // They have the same CRC-32.
		r.write(point{labels.FromStrings("__name__", name), start, 1})
	}
	want := r.mustAsk(sql.Request{SQL: "SELECT DISTINCT table_id FROM system.columns WHERE table_name LIKE 'plum%'"})
	r.counts("IDs", map[string]string{
		"SELECT DISTINCT table_id FROM system.columns WHERE table_name = 'plumless'":           want[0],
		"SELECT DISTINCT #2 FROM (SELECT * FROM system.columns WHERE table_name = 'plumless')": want[0],
	})
}
