package tables

import (
	"context"
	"fmt"
	"io"
	"strings"
	"unsafe"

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

// exemplarsPerBatch bounds the memory of an Arrow batch, each of whose rows repeats the labels of its series.
const exemplarsPerBatch = 2048

// exemplarRows lists the exemplars of all series, after it has reserved the memory for that list and for a batch of its rows.
func exemplarRows(ctx context.Context, found []series.ExemplarSeries) ([]exemplarRow, error) {
	var count, widest int64
	for _, s := range found {
		count += int64(len(s.Exemplars))
		for _, e := range s.Exemplars {
			widest = max(widest, int64(s.Labels.ByteSize())+e.SizeBytes())
		}
	}
	const batchGrowth = 4 // Offsets, and buffers that double.
	if err := budget.Reserve(ctx, count*int64(unsafe.Sizeof(exemplarRow{}))+min(count, exemplarsPerBatch)*widest*batchGrowth); err != nil {
		return nil, err
	}
	list := make([]exemplarRow, 0, count)
	for _, s := range found {
		for _, e := range s.Exemplars {
			list = append(list, exemplarRow{s.Labels, e})
		}
	}
	return list, nil
}

func writeExemplars(ctx context.Context, ts *Schema, w io.Writer, f syntax.Filter) error {
	all := []*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, labels.MetricName, ".*")}
	for _, t := range f.Labels {
		if !strings.EqualFold(t.Column, plan.NameColumn) {
			continue
		}
		if m, err := (plan.Test{Label: labels.MetricName, Values: t.Values}).Matcher(); err == nil {
			all = []*labels.Matcher{m}
		}
	}
	found, err := ts.store.SelectExemplars(ctx, ts.tenant, f.MinT, f.MaxT, all)
	if err != nil {
		return err
	}
	list, err := exemplarRows(ctx, found)
	if err != nil {
		return fmt.Errorf("select exemplars: %w", err)
	}
	pairs := func(ls labels.Labels, add func(k, v string)) {
		ls.Range(func(l labels.Label) {
			if l.Name != labels.MetricName {
				add(l.Name, l.Value)
			}
		})
	}
	return plan.WriteBatches(w, []plan.ArrowColumn[exemplarRow]{
		plan.TextColumn("__name__", func(r exemplarRow) string { return r.labels.Get(labels.MetricName) }),
		plan.MillisColumn("time", func(r exemplarRow) int64 { return r.T }),
		plan.FloatColumn("value", func(r exemplarRow) float64 { return r.V }),
		plan.MapColumn("labels", func(r exemplarRow, add func(k, v string)) { pairs(r.labels, add) }),
		plan.MapColumn("exemplar_labels", func(r exemplarRow, add func(k, v string)) { pairs(r.Exemplar.Labels, add) }),
	}, list, exemplarsPerBatch)
}
