package simulate

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// downsampledCounter is a node with one counter, next to a copy of all its raw samples.
type downsampledCounter struct {
	*asked
	raw   seriestest.Memory
	today int64 // Midnight, in seconds.
}

func newDownsampledCounter(t *testing.T) *downsampledCounter {
	now := time.Date(2026, 3, 20, 0, 0, 0, 0, time.UTC)
	c := &downsampledCounter{asked: &asked{t: t, rng: seed.Rand(t), api: newPromQL(t, prometheus.NewRegistry()), truth: newPromQL(t, nil)}, today: now.Unix()}
	var err error
	c.node, err = openNode(t.Context(), inMemory(t), newClock(now), nil)
	c.must(err)
	t.Cleanup(func() { c.must(c.close()) })
	c.api.source, c.truth.source = source{c.store, c.store}, source{Source: &c.raw}
	return c
}

// scrape writes a sample per minute between two times in seconds.
func (c *downsampledCounter) scrape(from, to int64) {
	b, v := &series.Batch{}, 0
	for at := from; at < to; at += 60 {
		v = (v + c.rng.IntN(10)) % 5000
		b.Samples = append(b.Samples, series.Sample{T: at * 1000, V: float64(v)})
	}
	b.Entries = []series.Entry{{Key: series.AppendKey(nil, labels.FromStrings(labels.MetricName, "c_total")), Samples: int32(len(b.Samples))}}
	for _, sink := range []series.Sink{&c.raw, c.store} {
		_, err := sink.Append(c.t.Context(), series.DefaultTenant, b)
		c.must(err)
	}
}

func (c *downsampledCounter) downsample(rules ...plan.Rule) {
	c.options.Rules = rules
	c.must(c.compactor.Tune(c.options))
	c.must(c.store.Flush(c.t.Context()))
	for range 4 {
		c.clock.set(c.clock.now().Add(90 * time.Minute))
		c.must(c.compactor.RunOnce(c.t.Context(), compactor.OnceOptions{Expire: true, Compact: true}))
	}
}

func TestQueryAcrossChangedResolution(t *testing.T) {
	c := newDownsampledCounter(t)
	for i, minutes := range []int64{10, 15} {
		day := c.today - int64(110-40*i)*86400
		c.scrape(day+7, day+86400)
		c.downsample(plan.Rule{Tenant: series.DefaultTenant, Resolution: minutes * 60_000, After: 30 * series.DayMillis})
	}
	q := query{expr: "rate(c_total[1h])", start: c.today - 120*86400, end: c.today, step: 3600}
	got := answerOf(c.api.api, q)
	if diff := got.differs(answerOf(c.truth.api, q)); diff != "" || got.warnings != "" {
		t.Errorf("aligned: %s %s %s", got.err, got.warnings, diff)
	}
	q.step = 1200
	got = answerOf(c.api.api, q)
	if len(got.values) < 2*72 || !strings.HasSuffix(got.warnings, "offsets to 30m") {
		t.Errorf("unaligned: %d values: %s %s", len(got.values), got.err, got.warnings)
	}
}
