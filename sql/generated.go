package sql

import (
	"fmt"
	"io"
	"math"
	"slices"

	"herringbone/sql/syntax"
	"herringbone/sql/tables"
)

// This file gives the worker the tables that are not read from sample files. Package tables generates them.

// makeTable makes the table that ref means, if it is one that is not read from
// sample files.
func (q *query) makeTable(ref syntax.Table) error {
	t, ok, err := tables.FindMade(ref)
	if !ok || slices.Contains(q.made, t.Name) {
		return err
	}
	if q.filter.Restricts() && !t.Filterable() {
		return errTenantWide(tables.System + "." + t.Name)
	}
	if q.statement.Describe {
		ref.Filter.MinT, ref.Filter.MaxT = math.MaxInt64, math.MinInt64 // Only the columns are needed.
	} else if t.Name == tables.Exemplars {
		if err := q.checkRange(ref); err != nil {
			return err
		}
	}
	name := fmt.Sprintf("__made_%d", len(q.made))
	q.made = append(q.made, t.Name)
	if err := q.session.Load(q.ctx, name, func(w io.Writer) error { return q.schema.Write(q.ctx, w, t, ref) }); err != nil {
		return fmt.Errorf("create table %s: %w", t.Name, err)
	}
	if err := q.session.Exec(q.ctx, t.CreateView(name)); err != nil {
		return fmt.Errorf("create view for table %s: %w", t.Name, err)
	}
	return nil
}
