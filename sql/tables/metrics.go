package tables

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/series"
)

// metricRow is one row of system.metrics.
type metricRow struct {
	series.Metadata
	name   string
	series int64
}

func writeMetrics(ctx context.Context, ts *Schema, w io.Writer, _ syntax.Filter) error {
	list, err := ts.metricRows(ctx)
	if err != nil {
		return err
	}
	return plan.WriteRows(w, []plan.ArrowColumn[metricRow]{
		plan.TextColumn("name", func(r metricRow) string { return r.name }),
		plan.OptionalTextColumn("type", func(r metricRow) string { return r.Type }),
		plan.OptionalTextColumn("help", func(r metricRow) string { return r.Help }),
		plan.OptionalTextColumn("unit", func(r metricRow) string { return r.Unit }),
		plan.IntColumn("series", func(r metricRow) int64 { return r.series }),
	}, list)
}

func (ts *Schema) metricRows(ctx context.Context) ([]metricRow, error) {
	byName := map[string]*metricRow{}
	row := func(name string) *metricRow {
		if byName[name] == nil {
			byName[name] = &metricRow{name: name}
		}
		return byName[name]
	}
	tables, err := ts.store.Tables(ts.tenant)
	if err != nil {
		return nil, fmt.Errorf("list tables: %w", err)
	}
	for _, t := range tables {
		row(t.Metric)
	}
	metadata, err := ts.store.Metadata(ctx, ts.tenant, "", 0)
	if err != nil {
		return nil, fmt.Errorf("read metadata: %w", err)
	}
	for _, m := range metadata {
		row(m.Metric).Metadata = m
	}
	err = ts.eachSeries(ctx, func(ls labels.Labels) { row(ls.Get(labels.MetricName)).series++ })
	if err != nil {
		return nil, err
	}
	list := make([]metricRow, 0, len(byName))
	for _, r := range byName {
		list = append(list, *r)
	}
	slices.SortFunc(list, func(a, b metricRow) int { return cmp.Compare(a.name, b.name) })
	return list, nil
}

// eachSeries visits every series that the tenant has, in any order.
func (ts *Schema) eachSeries(ctx context.Context, fn func(labels.Labels)) error {
	set, err := ts.store.Select(ctx, ts.tenant, series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64, NoSamples: true, Unsorted: true})
	if err != nil {
		return fmt.Errorf("select all series: %w", err)
	}
	defer set.Close()
	for set.Next() {
		fn(set.At().Labels())
	}
	return set.Err()
}

// labelRow is one row of system.labels.
type labelRow struct {
	name            string
	metrics, values map[string]struct{}
}

func writeLabels(ctx context.Context, ts *Schema, w io.Writer, _ syntax.Filter) error {
	byName := map[string]*labelRow{}
	err := ts.eachSeries(ctx, func(ls labels.Labels) {
		metric := ls.Get(labels.MetricName)
		ls.Range(func(l labels.Label) {
			r := byName[l.Name]
			if r == nil {
				r = &labelRow{l.Name, map[string]struct{}{}, map[string]struct{}{}}
				byName[l.Name] = r
			}
			r.metrics[metric], r.values[l.Value] = struct{}{}, struct{}{}
		})
	})
	if err != nil {
		return err
	}
	list := make([]*labelRow, 0, len(byName))
	for _, r := range byName {
		list = append(list, r)
	}
	slices.SortFunc(list, func(a, b *labelRow) int { return cmp.Compare(a.name, b.name) })
	return plan.WriteRows(w, []plan.ArrowColumn[*labelRow]{
		plan.TextColumn("name", func(r *labelRow) string { return r.name }),
		plan.IntColumn("metrics", func(r *labelRow) int64 { return int64(len(r.metrics)) }),
		plan.IntColumn("values", func(r *labelRow) int64 { return int64(len(r.values)) }),
	}, list)
}
