package tables

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// exemplarRow is one row of exemplars.
type exemplarRow struct {
	labels labels.Labels
	series.Exemplar
}

// exemplarRowBytes is the estimated memory of an exemplar and its row, without the labels of its series.
const exemplarRowBytes = 192

func writeExemplars(ctx context.Context, ts *Schema, w io.Writer, f syntax.Filter) error {
	all := []*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, labels.MetricName, ".*")}
	for _, t := range f.Labels {
		if strings.EqualFold(t.Column, plan.NameColumn) {
			all = []*labels.Matcher{plan.Test{Label: labels.MetricName, Values: t.Values}.Matcher()}
		}
	}
	found, err := ts.store.SelectExemplars(ctx, ts.tenant, f.MinT, f.MaxT, all)
	if err != nil {
		return fmt.Errorf("select exemplars: %w", err)
	}
	var size int64
	for _, s := range found {
		size += int64(s.Labels.ByteSize()) + int64(len(s.Exemplars))*(exemplarRowBytes+int64(s.Labels.ByteSize()))
	}
	if err := budget.Reserve(ctx, size); err != nil {
		return fmt.Errorf("select exemplars: %w", err)
	}
	var list []exemplarRow
	for _, s := range found {
		for _, e := range s.Exemplars {
			list = append(list, exemplarRow{s.Labels, e})
		}
	}
	pairs := func(ls labels.Labels, add func(k, v string)) {
		ls.Range(func(l labels.Label) {
			if l.Name != labels.MetricName {
				add(l.Name, l.Value)
			}
		})
	}
	return plan.WriteRows(w, []plan.ArrowColumn[exemplarRow]{
		plan.TextColumn("__name__", func(r exemplarRow) string { return r.labels.Get(labels.MetricName) }),
		plan.MillisColumn("time", func(r exemplarRow) int64 { return r.T }),
		plan.FloatColumn("value", func(r exemplarRow) float64 { return r.V }),
		plan.MapColumn("labels", func(r exemplarRow, add func(k, v string)) { pairs(r.labels, add) }),
		plan.MapColumn("exemplar_labels", func(r exemplarRow, add func(k, v string)) { pairs(r.Exemplar.Labels, add) }),
	}, list)
}
