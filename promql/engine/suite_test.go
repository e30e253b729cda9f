package engine

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"

	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/limits"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// suiteEngine is an engine as promqltest makes it for its own suite, behind our gate.
func suiteEngine(tb testing.TB, maxSamples int) *Engine {
	tb.Helper()
	opts := querytest.Options()
	opts.MaxSamples = maxSamples
	return New(opts, 10, NewMetrics(nil))
}

func counters(tb testing.TB, n int, samples int32) *queryable.Queryable {
	m := &seriestest.Memory{}
	for i := range n {
		b := &series.Batch{Entries: []series.Entry{{
			Key: series.AppendKey(nil, labels.FromStrings("__name__", "x_total", "i", fmt.Sprint(i), "dc", fmt.Sprint(i%10))), Samples: samples,
		}}}
		for k := range samples {
			b.Samples = append(b.Samples, series.Sample{T: int64(k) * 15000, V: float64(i) * float64(k)})
		}
		if _, err := m.Append(context.Background(), series.DefaultTenant, b); err != nil {
			tb.Fatal(err)
		}
	}
	return queryable.New(&restrict.Source{Filter: limits.FilterOf, Series: m}, series.DefaultTenant, 0)
}

// ask evaluates a range query with an engine that may hold so many samples.
func ask(t *testing.T, q *queryable.Queryable, text string, columnar bool, maxSamples int, x *Explanation) (*Engine, *prom.Result) {
	e := suiteEngine(t, maxSamples)
	e.Columnar = columnar
	query, err := e.With(QueryOptions{Explanation: x}).NewRangeQuery(t.Context(), q, nil, text, time.Unix(300, 0), time.Unix(3600, 0), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(query.Close)
	return e, query.Exec(t.Context())
}
