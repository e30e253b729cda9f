package e2e

import (
	"context"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	prom "github.com/prometheus/prometheus/promql"

	"herringbone/internal/tier"
	"herringbone/promql/engine"
	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/series"
)

// TestPrometheusSuite runs Prometheus' own PromQL tests over real stores, whose
// samples are in memory, in files or in both, with experimental features on and off. There is
// no known gap.
func TestPrometheusSuite(t *testing.T) {
	tier.In(t, tier.Normal, tier.Model)
	t.Parallel()
	registry := prometheus.NewRegistry()
	columnar := engine.NewMetrics(registry)
	querytest.Run(t, func(tb testing.TB) []querytest.Store {
		files, split := newLocalStore(tb), newLocalStore(tb)
		stores := []querytest.Store{
			{Name: "files", Sink: files.store, Queries: files.queries(), Flush: func() { files.flush(tb) }},
			{Name: "both", Sink: &splitSink{store: split.store, between: func() { split.flush(tb) }}, Queries: split.queries()},
		}
		if tier.Size(false, false, true) { // The split store covers samples in memory too.
			memory := newLocalStore(tb)
			stores = append(stores, querytest.Store{Name: "memory", Sink: memory.store, Queries: memory.queries()})
		}
		return stores
	}, localEngine(true, columnar), localEngine(false, engine.NewMetrics(nil)))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	evaluated := map[string]float64{}
	for _, f := range families {
		if f.GetName() == "herringbone_promql_queries_evaluated_total" {
			for _, m := range f.Metric {
				evaluated[m.Label[0].GetValue()] = m.Counter.GetValue()
			}
		}
	}
	if evaluated["columnar"] <= evaluated["prometheus"]/4 {
		t.Errorf("too few queries were evaluated by columns: %v", evaluated)
	}
}

func (c *localStore) queries() *queryable.Queryable {
	return queryable.New(c.store, series.DefaultTenant, 0).WithAggregates(c.store)
}

// localEngine evaluates by columns where that is possible, or never.
func localEngine(columnar bool, metrics *engine.Metrics) func(prom.EngineOpts) prom.QueryEngine {
	return func(o prom.EngineOpts) prom.QueryEngine {
		e := engine.New(o, 10, metrics)
		e.Columnar = columnar
		return e
	}
}

// splitSink cuts each batch in the middle of its time: the earlier half is
// flushed to files, the later half stays in memory.
type splitSink struct {
	store   series.Sink
	between func()
}

func (s *splitSink) Append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	middle := middleTime(b)
	first, err := s.store.Append(ctx, t, half(b, func(t int64) bool { return t < middle }))
	if err != nil {
		return series.Written{}, err
	}
	s.between()
	second, err := s.store.Append(ctx, t, half(b, func(t int64) bool { return t >= middle }))
	second.Samples += first.Samples
	second.Histograms += first.Histograms
	second.Exemplars += first.Exemplars
	second.Rejected = append(second.Rejected, first.Rejected...)
	return second, err
}

func middleTime(b *series.Batch) int64 {
	var times []int64
	for _, s := range b.Samples {
		times = append(times, s.T)
	}
	for _, h := range b.Histograms {
		times = append(times, h.T)
	}
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// half returns the part of a batch whose times are wanted. Metadata goes with
// both halves.
func half(b *series.Batch, wanted func(int64) bool) *series.Batch {
	out := &series.Batch{Metadata: b.Metadata}
	samples, histograms, exemplars := b.Samples, b.Histograms, b.Exemplars
	for _, e := range b.Entries {
		part := series.Entry{Key: e.Key}
		for _, s := range samples[:e.Samples] {
			if wanted(s.T) {
				out.Samples = append(out.Samples, s)
				part.Samples++
			}
		}
		for _, h := range histograms[:e.Histograms] {
			if wanted(h.T) {
				out.Histograms = append(out.Histograms, h)
				part.Histograms++
			}
		}
		for _, x := range exemplars[:e.Exemplars] {
			if wanted(x.T) {
				out.Exemplars = append(out.Exemplars, x)
				part.Exemplars++
			}
		}
		samples, histograms, exemplars = samples[e.Samples:], histograms[e.Histograms:], exemplars[e.Exemplars:]
		if part.Samples+part.Histograms+part.Exemplars > 0 {
			out.Entries = append(out.Entries, part)
		}
	}
	return out
}
