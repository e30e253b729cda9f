package tables

import (
	"context"
	"io"
	"math"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/budget"
	"herringbone/storage/usage"
)

// usageRow is one row of system.usage. Those of a day and tenant add up to what it has used: one has no metric, and
// what is not known by metric.
type usageRow struct {
	day            int64
	tenant, metric string
	usage.Figures
}

// usageRowBytes is the memory of one, with what is made of it.
const usageRowBytes = 400

func writeUsage(ctx context.Context, ts *Schema, w io.Writer, _ syntax.Filter) error {
	var list []usageRow
	if ts.node.opts.Usage != nil {
		err := ts.node.opts.Usage(ctx, 0, math.MaxInt32, func(d *usage.Day) error {
			d.Each(func(metric string, f *usage.Figures) {
				list = append(list, usageRow{d.Day, string(d.Tenant), metric, *f})
			})
			return budget.Reserve(ctx, int64(len(d.Metric)+1)*usageRowBytes)
		})
		if err != nil {
			return err
		}
	}
	columns := []plan.ArrowColumn[usageRow]{
		plan.DaysColumn("day", func(r usageRow) int64 { return r.day }),
		plan.TextColumn("tenant", func(r usageRow) string { return r.tenant }),
		plan.OptionalTextColumn("metric", func(r usageRow) string { return r.metric }),
	}
	for i, name := range usage.Names {
		if usage.Figure(i) == usage.CPU {
			columns = append(columns, plan.FloatColumn(name, func(r usageRow) float64 { return r.Seconds() }))
			continue
		}
		columns = append(columns, plan.IntColumn(name, func(r usageRow) int64 { return r.Figures[i] }))
	}
	return plan.WriteRows(w, columns, list)
}
