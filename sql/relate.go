package sql

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"

	"herringbone/sql/plan"
	"herringbone/sql/scan"
	"herringbone/sql/syntax"
	"herringbone/sql/tables"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// This file finds the tables of a statement. Package scan finds and delivers their rows.

// relate finds the statement's tables, and their rows in memory and in files.
func (q *query) relate() error {
	for _, ref := range q.statement.Tables {
		if err := q.makeTable(ref); err != nil {
			return err
		}
	}
	if err := q.look(); err != nil {
		return err
	}
	if !q.statement.Describe {
		for i, ref := range q.samplesRefs() {
			q.engine.opts.Names.Asked(q.tenant, q.relations[i].Matchers())
			if err := q.checkRange(ref); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkRange applies limits.range_per_query to one table, and names it in the error.
func (q *query) checkRange(ref syntax.Table) error {
	err := q.admitted.CheckRange(covers(ref.Filter, time.Now()))
	switch {
	case err == nil:
		return nil
	case ref.Filter.MinT == math.MinInt64:
		return fmt.Errorf("table %q has no lower time bound (compare its time with a constant wherever it is read, also in subqueries and on both sides of a join), so %w", ref.Name, err)
	}
	return fmt.Errorf("table %q: %w", ref.Name, err)
}

// looks is how often look tries again.
const looks = 10

// look finds the columns, then the rows in memory, then the files. It looks again if a
// label came into use meanwhile, which may be in rows and not among the columns, or if
// rows were deleted meanwhile: memory may then hold what the files' tombstones hide.
//
// Errors: series.ErrOverload if something changes each time it looks.
func (q *query) look() error {
	if err := q.current(); err != nil {
		return err
	}
	for range looks {
		refs, err := q.resolve()
		if err != nil {
			return err
		}
		q.relations, err = q.scan.Look(refs, q.needs())
		if errors.Is(err, scan.ErrDeleted) {
			continue
		} else if err != nil {
			return err
		}
		again, err := q.describe()
		if err != nil {
			return err
		}
		if slices.EqualFunc(refs, again, func(a scan.Ref, b plan.Table) bool { return reflect.DeepEqual(a.Definition, b) }) {
			return nil
		}
	}
	return series.Errorf(status.ErrDataChanged, "labels were added or rows were deleted during all %d attempts to plan the query; try again", looks)
}

// needs returns what the statement needs of all of its tables.
func (q *query) needs() scan.Needs {
	needs := scan.Needs{NoRows: q.statement.Describe, AllRows: q.request.Whole, Estimates: q.statement.Joins()}
	if top := q.statement.Top; top != nil && top.Nearest && len(q.samplesRefs()) == 1 && !q.request.Whole {
		needs.Nearest = top
	}
	return needs
}

// current makes the statement's one check that the node is current. It comes before tables are looked up, so that a lagging
// replica finds a new metric.
func (q *query) current() error {
	if q.statement.Describe || len(q.samplesRefs()) == 0 {
		return nil
	}
	set, err := q.engine.opts.Store.Unflushed(q.ctx, q.tenant, series.Query{MinT: math.MaxInt64, MaxT: math.MinInt64})
	if err != nil {
		return fmt.Errorf("check for new samples: %w", err)
	}
	return set.Close()
}

// resolve finds the columns of the statement's tables. It refuses two names that DuckDB cannot tell apart.
func (q *query) resolve() ([]scan.Ref, error) {
	found, err := q.describe()
	if err != nil {
		return nil, err
	}
	q.statement.Resolve(q.columnTypes(found))
	var refs []scan.Ref
	names := map[string]scan.Ref{}
	for i, table := range q.samplesRefs() {
		ref := scan.Ref{Table: table, Definition: found[i], View: tables.View(table)}
		key := tables.SchemaOf(table) + "." + syntax.Fold(ref.Name)
		if other, ok := names[key]; ok {
			if other.Definition.Metric != ref.Definition.Metric {
				return nil, series.Errorf(series.ErrInvalid, "tables %q and %q differ only in case and cannot be used in the same statement: query the samples table with __name__ = '…' instead", other.Name, ref.Name)
			}
			return nil, series.Errorf(series.ErrInvalid, "table %q is also spelled %q: use the same spelling throughout the statement", other.Name, ref.Name)
		}
		names[key] = ref
		refs = append(refs, ref)
	}
	return refs, nil
}

// columnTypes returns the schema of the statement's views, and of the tables that were found for samplesRefs.
func (q *query) columnTypes(found []plan.Table) syntax.Schema {
	byName := map[[2]string]*plan.Table{}
	for i, ref := range q.samplesRefs() {
		byName[[2]string{ref.Schema, ref.Name}] = &found[i]
	}
	for _, ref := range q.statement.Tables {
		if view, ok := q.schema.Views.Find(ref); ok {
			byName[[2]string{ref.Schema, ref.Name}] = new(view.Table())
		}
	}
	return func(ref *syntax.Table, column string) (kind string, known bool) {
		t := byName[[2]string{ref.Schema, ref.Name}]
		if t == nil {
			return "", false
		}
		if c, ok := t.Find(column); ok {
			return c.Type(), true
		}
		return "", true
	}
}

// samplesRefs are the statement's tables that are read from samples.
func (q *query) samplesRefs() []syntax.Table {
	var refs []syntax.Table
	for _, ref := range q.statement.Tables {
		if !q.schema.IsMade(ref) {
			refs = append(refs, ref)
		}
	}
	return refs
}

// describe returns the columns of those tables, in their order.
func (q *query) describe() ([]plan.Table, error) {
	var out []plan.Table
	for _, ref := range q.samplesRefs() {
		t, err := q.describeTable(ref)
		if err != nil {
			return nil, err
		}
		out = append(out, t)
	}
	q.addSeriesKeys(out)
	return out, nil
}

// describeTable finds the columns of the table that ref means, by the names by which
// the statement calls them.
func (q *query) describeTable(ref syntax.Table) (plan.Table, error) {
	t, err := q.schema.Find(ref)
	if err != nil || !t.Alike {
		return t, err
	}
	return t, t.Spell(syntax.Written(q.tree, ref))
}

// covers is the time of which rows are wanted; without a condition on its end, that is now.
func covers(f syntax.Filter, now time.Time) time.Duration {
	millis := float64(min(f.MaxT, now.UnixMilli())) - float64(f.MinT)
	return time.Duration(min(millis, math.MaxInt64/float64(time.Millisecond)/2)) * time.Millisecond
}

// prepare makes the views of all tables over all that they need.
func (q *query) prepare() error {
	for _, r := range q.relations {
		if err := r.Show(scan.Step{}); err != nil {
			return err
		}
	}
	return nil
}

// aggregated reports whether one of the relations is a table of aggregates.
func aggregated(relations []*scan.Table) bool {
	return slices.ContainsFunc(relations, func(r *scan.Table) bool { return r.Resolution() > 0 })
}
