package sql

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/series"
)

// This file has what a statement can learn about series: the table function series(), and which tables get __series__.

// SeriesLookup calls each for the series that /api/v1/series returns, within the admission that ctx already has. It reserves
// memory for their labels.
type SeriesLookup func(ctx context.Context, tenant series.Tenant, selector string, start, end time.Time, each func(labels.Labels)) error

// loadSeries creates the table of a series() call.
func (q *query) loadSeries(call *syntax.PromQL) error {
	var list []labels.Labels
	if !q.statement.Describe {
		var err error
		if list, err = q.findSeries(call); err != nil {
			return err
		}
	}
	column := plan.MapColumn("labels", func(ls labels.Labels, add func(k, v string)) {
		ls.Range(func(l labels.Label) { add(l.Name, l.Value) })
	})
	err := q.session.Load(q.ctx, call.Table, func(w io.Writer) error {
		return plan.WriteRows(w, []plan.ArrowColumn[labels.Labels]{column}, list)
	})
	if err != nil {
		return fmt.Errorf("load the result of %s: %w", call.Function, err)
	}
	return nil
}

func (q *query) findSeries(call *syntax.PromQL) (list []labels.Labels, err error) {
	start, end, _, ok := call.Range()
	invalid := func(message string) error {
		return q.placed(syntax.ErrorAt(call.Position, "%s: %s", call.Function, message))
	}
	switch {
	case q.engine.opts.Series == nil:
		return nil, invalid("not available")
	case !ok:
		return nil, invalid("start and end must be timestamps")
	case end < start:
		return nil, invalid("end must not be before start")
	}
	err = q.engine.opts.Series(q.ctx, q.tenant, call.Expr, time.UnixMicro(start), time.UnixMicro(end), func(ls labels.Labels) {
		list = append(list, ls)
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", call.Function, err)
	}
	return list, nil
}

// addSeriesKeys gives all of the statement's tables the column __series__, if it asks for that. If one of them has a label of
// this name, none gets it, because the statement then means the label.
func (q *query) addSeriesKeys(tables []plan.Table) {
	hasLabel := func(t plan.Table) bool {
		_, found := t.Find(syntax.SeriesKeyColumn)
		return found
	}
	if !q.statement.NeedsSeriesKey() || slices.ContainsFunc(tables, hasLabel) {
		return
	}
	for i := range tables {
		tables[i].AddSeriesKey()
	}
}
