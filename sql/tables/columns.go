package tables

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/budget"
)

// columnRow is one row of system.columns.
type columnRow struct {
	table     string
	id        int64
	position  int64
	name, typ string
}

// columnRowBytes is the memory of one row, with its Arrow form.
const columnRowBytes = 200

// firstTableID leaves the lower IDs to PostgreSQL's built-in objects.
const firstTableID = 1 << 14

// writeColumns lists the columns of every table. Unlike SHOW TABLES, it includes metrics that differ only in case.
func writeColumns(ctx context.Context, ts *Schema, w io.Writer, _ syntax.Filter) error {
	tables, err := ts.store.Tables(ts.tenant)
	if err != nil {
		return fmt.Errorf("list tables: %w", err)
	}
	columns := map[string][]columnRow{
		Exemplars: {
			{name: "__name__", typ: "VARCHAR"}, {name: "time", typ: "TIMESTAMPTZ"}, {name: "value", typ: "DOUBLE"},
			{name: "labels", typ: "MAP(VARCHAR, VARCHAR)"}, {name: "exemplar_labels", typ: "MAP(VARCHAR, VARCHAR)"},
		},
	}
	key := func(name string) string {
		if folded := syntax.Fold(name); folded == Samples || folded == Exemplars {
			return folded
		}
		return name
	}
	for name, t := range ts.listed(tables, map[string]bool{Exemplars: true}, key) {
		if err := budget.Reserve(ctx, int64(len(t.Columns))*columnRowBytes); err != nil {
			return err
		}
		for _, c := range t.Columns {
			columns[name] = append(columns[name], columnRow{name: c.Name, typ: c.Type()})
		}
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
		for i, c := range columns[name] {
			list = append(list, columnRow{name, id, int64(i + 1), c.name, c.typ})
		}
	}
	return plan.WriteRows(w, []plan.ArrowColumn[columnRow]{
		plan.TextColumn("table_name", func(r columnRow) string { return r.table }),
		plan.IntColumn("table_id", func(r columnRow) int64 { return r.id }),
		plan.IntColumn("position", func(r columnRow) int64 { return r.position }),
		plan.TextColumn("name", func(r columnRow) string { return r.name }),
		plan.TextColumn("type", func(r columnRow) string { return r.typ }),
	}, list)
}
