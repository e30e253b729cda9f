package tables

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/budget"
	"herringbone/storage/manifest"
)

// columnRow is one row of system.columns.
type columnRow struct {
	schema, table string
	id            int64
	position      int64
	name, typ     string
}

// columnFields are table_schema and the columns of system.columns.
var columnFields = []plan.ArrowColumn[columnRow]{
	plan.TextColumn("table_schema", func(r columnRow) string { return r.schema }),
	plan.TextColumn("table_name", func(r columnRow) string { return r.table }),
	plan.IntColumn("table_id", func(r columnRow) int64 { return r.id }),
	plan.IntColumn("position", func(r columnRow) int64 { return r.position }),
	plan.TextColumn("name", func(r columnRow) string { return r.name }),
	plan.TextColumn("type", func(r columnRow) string { return r.typ }),
}

// columnRowBytes is the memory of one row, with its Arrow form.
const columnRowBytes = 200

// firstTableID leaves the lower IDs to PostgreSQL's built-in objects.
const firstTableID = 1 << 14

func writeColumns(ctx context.Context, ts *Schema, w io.Writer, f syntax.Filter) error {
	list, err := ts.columnRows(ctx, f, math.MaxInt)
	if err != nil {
		return err
	}
	return plan.WriteRows(w, columnFields[1:], list)
}

// columnRows lists the first perTable columns of each table in the schema main. Only the tables that f lets through are
// certain to be listed, and complete.
func (ts *Schema) columnRows(ctx context.Context, f syntax.Filter, perTable int) ([]columnRow, error) {
	tables, err := ts.metricsFor(f)
	if err != nil {
		return nil, fmt.Errorf("list tables: %w", err)
	}
	if perTable == 1 { // No table starts with a label, and naming their columns is most of the work.
		for i := range tables {
			tables[i].Labels = nil
		}
	}
	columns := map[string][]columnRow{Exemplars: exemplars.columnRows(Main, perTable)}
	for name, t := range ts.listed(tables) {
		rows := make([]columnRow, min(len(t.Columns), perTable))
		if err := budget.Reserve(ctx, int64(len(rows))*columnRowBytes); err != nil {
			return nil, err
		}
		for i := range rows {
			rows[i] = columnRow{schema: Main, table: name, position: int64(i + 1), name: t.Columns[i].Name, typ: t.Columns[i].Type()}
		}
		columns[name] = rows
	}
	var list []columnRow
	taken := map[int64]bool{}
	for _, name := range slices.Sorted(maps.Keys(columns)) {
		// Clients look up a table's ID in one statement and use it in the next, so it must not depend on other tables.
		id := firstTableID + int64(crc32.ChecksumIEEE([]byte(name))>>2)
		for taken[id] {
			id++
		}
		taken[id] = true
		for _, row := range columns[name] {
			row.id = id
			list = append(list, row)
		}
	}
	return list, nil
}

// maxLookups bounds the names that are looked up one by one, because each lookup is a request to every shard.
const maxLookups = 16

// metricsFor returns the metrics behind the tables that f lets through, and perhaps others.
func (ts *Schema) metricsFor(f syntax.Filter) (found []manifest.Table, err error) {
	if f.MinT > f.MaxT {
		return nil, nil
	}
	i := slices.IndexFunc(f.Labels, func(t syntax.LabelTest) bool { return t.Column == "table_name" })
	needsAll := func(name string) bool { return name == Samples || strings.Contains(name, plan.Visible("\x00")) }
	if i < 0 || len(f.Labels[i].Values) > maxLookups || slices.ContainsFunc(f.Labels[i].Values, needsAll) {
		return ts.store.Tables(ts.tenant)
	}
	metrics := slices.Clone(f.Labels[i].Values)
	for _, name := range f.Labels[i].Values {
		if at := strings.LastIndexByte(name, '@'); at > 0 {
			metrics = append(metrics, name[:at])
		}
	}
	for _, metric := range metrics {
		t, ok, err := ts.store.Table(ts.tenant, metric)
		if err != nil {
			return nil, err
		} else if ok {
			found = append(found, t)
		}
	}
	return found, nil
}

var columnDefinition = regexp.MustCompile(`(\w+)"? (MAP\(.*?\)|\w+)`)

// columnRows lists the first columns of t.
func (t *Made) columnRows(schema string, most int) (rows []columnRow) {
	for i, m := range columnDefinition.FindAllStringSubmatch(t.columns, most) {
		rows = append(rows, columnRow{schema: schema, table: t.Name, position: int64(i + 1), name: m[1], typ: m[2]})
	}
	return rows
}
