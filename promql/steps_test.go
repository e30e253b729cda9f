package promql

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

func TestEqualPeriodsAreOneRun(t *testing.T) {
	at := func(ns int64) time.Time { return time.Unix(0, ns) }
	got := splitIntoRuns(at(0), []time.Duration{24, 24, 23, 24, 24, 24})
	if want := []run{{at(0), at(24), 24}, {at(47), at(47), 23}, {at(71), at(119), 24}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestBindRange(t *testing.T) {
	for expr, want := range map[string]string{
		"x[step():range()/2] offset -step()": "x[60 :101.5 /2] offset -60",
		"x @ start() + start()^end()":        "x @ -1.5 + (-1.5) ^100",
		"step( # comment\n)or x":             "60 or x",
		`sum by (step) (end{a="step()"})`:    `sum by (step) (end{a="step()"})`,
		`step() + "unclosed`:                 `60 + "unclosed`,
	} {
		got := bindRange(expr, time.UnixMilli(-1500), time.Unix(100, 0), time.Minute)
		if strings.Join(strings.Fields(got), " ") != want {
			t.Errorf("%s: got %q, want %q", expr, got, want)
		}
	}
}

func TestRunsShareLimits(t *testing.T) {
	const rowBytes = 1 << 20
	a, start := testAPI(t, steady(t), func(*Options) {}), time.Unix(3600, 0)
	memory, err := budget.NewBudget(budget.BudgetOptions{Size: 64 << 20, Wait: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	periods := []time.Duration{time.Minute, 2 * time.Minute, 3 * time.Minute, 4 * time.Minute}
	for name, c := range map[string]struct {
		limits   limits.Limits
		exceeded string
	}{
		"a series counts once":          {limits.Limits{SeriesPerQuery: 1}, ""},
		"the range covers all the runs": {limits.Limits{RangePerQuery: 8 * time.Minute}, "range_per_query"},
		"earlier rows stay reserved":    {limits.Limits{MemoryPerQuery: 3 * rowBytes}, "memory_per_query"},
		"each row is reserved once":     {limits.Limits{MemoryPerQuery: 5 * rowBytes}, ""},
	} {
		admitter := limits.Admitter{
			Limits: limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &c.limits }}), Memory: memory,
		}
		ctx, admitted, err := admitter.Admit(t.Context(), limits.Request{Tenants: series.NewTenantSet(series.DefaultTenant), Kind: queries.SQL})
		if err != nil {
			t.Fatal(err)
		}
		addRow := func(labels.Labels, int64, float64, *histogram.FloatHistogram) error {
			return admitted.Memory().Grow(ctx, rowBytes)
		}
		err = a.EachPoint(ctx, series.DefaultTenant, "g", start, start.Add(9*time.Minute), periods, false, addRow)
		admitted.End(err)
		if (err == nil) != (c.exceeded == "") || err != nil && !strings.Contains(err.Error(), c.exceeded) {
			t.Errorf("%s: got %v, want %q", name, err, c.exceeded)
		}
	}
}
