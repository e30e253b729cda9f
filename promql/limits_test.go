package promql

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// limited serves the samples of filled to a tenant with limits.
func limited(t *testing.T, l *limits.Limits) http.Handler {
	t.Helper()
	memory, err := budget.NewBudget(budget.BudgetOptions{Size: 64 << 20, Wait: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	return testAPI(t, filled(t), func(o *Options) {
		o.Memory, o.Limits = memory, limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return l }})
	}).Handler()
}

// A query within the limits of its tenant is answered; one beyond is told the limit, its value and the tenant.
func TestLimitsOfQueries(t *testing.T) {
	const rangeQuery = "/api/v1/query_range?query=sum(up)&start=0&end=585&step=15"
	for name, tt := range map[string]struct {
		enough, few limits.Limits
		target      string
		says        string
	}{
		"samples":           {limits.Limits{SamplesPerQuery: 80}, limits.Limits{SamplesPerQuery: 79}, rangeQuery, "reads more than 79 samples (limits.samples_per_query for tenant default)"},
		"series":            {limits.Limits{SeriesPerQuery: 2}, limits.Limits{SeriesPerQuery: 1}, rangeQuery, "matches more than 1 series (limits.series_per_query"},
		"series of all":     {limits.Limits{SeriesPerQuery: 3}, limits.Limits{SeriesPerQuery: 2}, "/api/v1/query?time=60&query=count(up)%2Bcount(lat)", "matches more than 2 series"},
		"series alone":      {limits.Limits{SeriesPerQuery: 2}, limits.Limits{SeriesPerQuery: 1}, "/api/v1/series?match[]=up", "matches more than 1 series"},
		"memory":            {limits.Limits{MemoryPerQuery: 1 << 20}, limits.Limits{MemoryPerQuery: 100}, rangeQuery, "exceeding the limit of 100 B (limits.memory_per_query"},
		"range":             {limits.Limits{RangePerQuery: 585 * time.Second}, limits.Limits{RangePerQuery: 584 * time.Second}, rangeQuery, "covers more than 9m44s (limits.range_per_query"},
		"range in brackets": {limits.Limits{RangePerQuery: time.Hour}, limits.Limits{RangePerQuery: time.Hour - 1}, "/api/v1/query?time=600&query=rate(up[1h])", "limits.range_per_query"},
		"lookback":          {limits.Limits{RangePerQuery: time.Hour}, limits.Limits{RangePerQuery: time.Hour - 1}, "/api/v1/query?time=600&query=up&lookback_delta=1h", "limits.range_per_query"},
		"time":              {limits.Limits{TimePerQuery: time.Minute}, limits.Limits{TimePerQuery: 1}, rangeQuery, "ran longer than 1ns (limits.time_per_query"},
	} {
		t.Run(name, func(t *testing.T) {
			if w := get(limited(t, &tt.enough), tt.target); w.Code != 200 {
				t.Errorf("within: %d %s", w.Code, w.Body)
			}
			if w := get(limited(t, &tt.few), tt.target); w.Code != http.StatusUnprocessableEntity || !strings.Contains(w.Body.String(), tt.says) {
				t.Errorf("beyond: %d %s, want 422 and %q", w.Code, w.Body, tt.says)
			}
		})
	}
	if w := get(limited(t, &limits.Limits{SeriesPerQuery: 1, ConcurrentQueries: 1}), "/api/v1/status/buildinfo"); w.Code != 200 {
		t.Errorf("a question about the node: %d %s", w.Code, w.Body)
	}
}
