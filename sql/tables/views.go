package tables

import (
	"context"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// PromQLView is a table with one row per result series and step of an expression. The row at time T is the value at T + Step.
// Package sql evaluates it.
type PromQLView struct {
	Name   string // In lower case.
	Expr   string
	Step   time.Duration // It divides one hour.
	Labels []string
	Since  time.Time // The time of the first row. It is a midnight in UTC, and not before the epoch.
}

// Table returns the view's columns, which are named like those of a metric.
func (v PromQLView) Table() plan.Table {
	return plan.MetricTable(manifest.Table{Metric: v.Name, Labels: v.Labels})
}

// PromQLViews are a tenant's views, as one statement sees them.
type PromQLViews struct {
	ByName map[string]PromQLView // It is never modified.
	Until  time.Time             // Periods that end later have no rows yet.
}

// Find returns the view that ref means. It hides a metric of its name in any letter case, except in the schema metric.
func (vs PromQLViews) Find(ref syntax.Table) (view PromQLView, ok bool) {
	if ref.Schema == "" {
		view, ok = vs.ByName[syntax.Fold(ref.Name)]
	}
	return view, ok
}

// sorted returns the views by name.
func (vs PromQLViews) sorted() (list []PromQLView) {
	for _, name := range slices.Sorted(maps.Keys(vs.ByName)) {
		list = append(list, vs.ByName[name])
	}
	return list
}

func writeViews(_ context.Context, ts *Schema, w io.Writer, _ syntax.Filter) error {
	return plan.WriteRows(w, []plan.ArrowColumn[PromQLView]{
		plan.TextColumn("name", func(v PromQLView) string { return v.Name }),
		plan.TextColumn("expr", func(v PromQLView) string { return v.Expr }),
		plan.TextColumn("step", func(v PromQLView) string { return model.Duration(v.Step).String() }),
		plan.DaysColumn("since", func(v PromQLView) int64 { return v.Since.UnixMilli() / series.DayMillis }),
	}, ts.Views.sorted())
}
