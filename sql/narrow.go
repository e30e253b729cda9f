package sql

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"herringbone/internal/human"
	"herringbone/sql/duck"
	"herringbone/sql/plan"
	"herringbone/sql/scan"
	"herringbone/sql/syntax"
)

// This file narrows the tables of a statement by facts that only their rows can tell: first and last times, and then label values.
// Package syntax says which facts help and what follows from them, and package scan keeps them true.
//
// The facts only leave out rows. The statement is not changed, and computes its subqueries itself from the rows that remain.

// narrow replaces q.relations with tables that may have fewer rows. It is for a statement that cannot stop early.
func (q *query) narrow() error {
	st := q.statement
	if q.request.Whole || st.Describe || st.CanStopEarly() {
		return nil
	}
	known, err := q.applyExtents()
	if err != nil {
		return err
	}
	sources, err := q.listLabelValues(known)
	if err != nil || known == st && len(sources) == 0 {
		return err
	}
	for i, filter := range known.Filters(q.samplesRefs(), sources) {
		q.relations[i] = q.relations[i].Narrow(filter)
	}
	return nil
}

// scout calls look with a part of a table, and reports whether that has succeeded. If the part lacks samples or has a condition that
// fails, the table is not narrowed, and the statement itself reports that.
func (q *query) scout(use syntax.Table, look func(scout *scan.Table, view string) error) (ok bool, err error) {
	i := slices.IndexFunc(q.samplesRefs(), func(t syntax.Table) bool { return t.Is(&use) })
	if i < 0 {
		return false, nil
	}
	scout, view := q.relations[i].Scout(use)
	err = look(scout, view)
	d := new(duck.Error)
	if isOfStatement := errors.As(err, new(*scan.IncompleteError)) || errors.As(err, &d) && d.User(); err != nil && !isOfStatement {
		return false, q.shown(err)
	}
	return err == nil, scout.Discard()
}

// applyExtents returns a statement whose filters take account of the extents of q.statement, or that itself if none is found.
func (q *query) applyExtents() (*syntax.Statement, error) {
	var found []*syntax.Extent
	for _, e := range q.statement.Extents() {
		hasRows := true
		ok, err := q.scout(e.Table, func(scout *scan.Table, view string) (err error) {
			if e.First {
				e.MinT, hasRows, err = q.findEnd(e, scout, view, false)
			}
			if e.Last && hasRows && err == nil {
				e.MaxT, hasRows, err = q.findEnd(e, scout, view, true)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		if ok && hasRows {
			found = append(found, e)
		}
	}
	if len(found) == 0 {
		return q.statement, nil
	}
	known := q.statement.WithExtents(found)
	if known == nil {
		return q.statement, nil
	}
	return known, q.bounds(known)
}

// findEnd finds the last or first time of an extent by reading its rows progressively. The index cannot tell it, because the sample at
// the end of a series may be a staleness marker or deleted.
func (q *query) findEnd(e *syntax.Extent, scout *scan.Table, view string, last bool) (millis int64, found bool, err error) {
	text, err := q.session.SQL(q.ctx, q.statement.ExtentQuery(e, view, last))
	if err != nil {
		return 0, false, err
	}
	try := func(lastStep bool) (enough bool, err error) {
		err = q.eachValue(text, q.request.Params, func(column arrow.Array, row int) {
			micros, ok := timestampAt(column, row)
			millis, found = micros/1000, ok
		})
		return found || lastStep, err
	}
	steps, _, err := scout.Steps(scan.Goal{Desc: last, Rows: 1})
	switch {
	case err != nil:
	case steps != nil:
		err = q.eachStep(&progress{table: scout, steps: steps}, try)
	default:
		if err = scout.Show(scan.Step{}); err == nil {
			_, err = try(true)
		}
	}
	if year := time.UnixMilli(millis).UTC().Year(); err != nil || !found || year < 1 || year > 9999 { // Other years have no literal.
		return 0, false, err
	}
	end := "first"
	if last {
		end = "last"
	}
	q.report.narrowedBy = append(q.report.narrowedBy, fmt.Sprintf("the %s time in table %q is %s", end, e.Table.Name, plan.Instant(millis)))
	return millis, true, nil
}

// listLabelValues returns the label sources of a statement whose values could be listed.
func (q *query) listLabelValues(st *syntax.Statement) (listed []*syntax.LabelSource, err error) {
	for _, source := range st.LabelSources() {
		ok, err := q.scout(source.Table, func(scout *scan.Table, _ string) (err error) {
			source.Values, err = scout.LabelValues(source.Columns)
			return err
		})
		if err != nil {
			return nil, err
		}
		if !ok || len(source.Values) == 0 {
			continue
		}
		listed = append(listed, source)
		for _, column := range source.Columns {
			if values, ok := source.Values[column]; ok {
				fact := fmt.Sprintf("column %q of table %q has at most %s", column, source.Table.Name, human.Count(len(values), "value"))
				q.report.narrowedBy = append(q.report.narrowedBy, fact)
			}
		}
	}
	return listed, nil
}
