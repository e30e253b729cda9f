package simulate

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/catalog/catalogtest"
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
	c.node, err = openNode(t.Context(), catalogtest.Dir(t), newClock(now), nil)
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

// reads returns how many values and pages an instant query reads.
func (c *downsampledCounter) reads(expr string, at int64, resolution string) (values, pages int) {
	res := httptest.NewRecorder()
	c.api.api.ServeHTTP(res, httptest.NewRequest(http.MethodGet, fmt.Sprintf("/api/v1/explain?query=%s&time=%d&max_source_resolution=%s", expr, at, resolution), nil))
	var body struct {
		Data struct {
			Totals struct {
				Values int `json:"samples_returned"`
				Read   int `json:"pages_read"`
				Cached int `json:"pages_cached"`
			}
		}
	}
	c.must(json.Unmarshal(res.Body.Bytes(), &body))
	return body.Data.Totals.Values, body.Data.Totals.Read + body.Data.Totals.Cached
}

// The rules are those of the production checklist.
func TestLongInstantWindows(t *testing.T) {
	keep := func(minutes int64) plan.Rule {
		return plan.Rule{Tenant: series.DefaultTenant, Resolution: minutes * 60_000, After: series.DayMillis, KeepSamples: true}
	}
	drop := plan.Rule{Tenant: series.DefaultTenant, Resolution: hourMillis, After: 30 * series.DayMillis}
	for name, rules := range map[string][]plan.Rule{"1h": {keep(60)}, "30m beside a rule that drops samples": {keep(30), drop}} {
		t.Run(name, func(t *testing.T) {
			c := newDownsampledCounter(t)
			old := c.today - 90*86400
			c.scrape(old, old+86400)
			c.scrape(c.today-29*86400, c.today)
			c.downsample(rules...)
			if got := answerOf(c.api.api, query{expr: "increase(c_total[9h])", start: old + 50_000}); (got.warnings != "") != (len(rules) > 1) {
				t.Errorf("old samples: %+v", got)
			}
			values, pages := c.reads("increase(c_total[28d])", c.today-137, "")
			rawValues, rawPages := c.reads("increase(c_total[28d])", c.today-137, "raw")
			t.Logf("%d values in %d pages, instead of %d in %d", values, pages, rawValues, rawPages)
			if values == 0 || values > rawValues/8 {
				t.Error("too many values were read")
			}
			functions := strings.Fields("rate increase delta sum_over_time avg_over_time count_over_time min_over_time max_over_time first_over_time last_over_time")
			for i := range tier.Size(20, 200, 2000) {
				if i%50 == 10 {
					late := c.today - 3600 - c.rng.Int64N(28*86400)
					c.scrape(late, late+600)
				}
				unit := pick[int64](c.rng, 1, 60, 3600) // Also with a sample or an interval exactly at an end.
				q := query{start: (c.today - c.rng.Int64N(10*86400)) / unit * unit}
				q.expr = fmt.Sprintf("%s(c_total[%dm]%s)", pick(c.rng, functions...), 1+c.rng.IntN(28*1440), pick(c.rng, "", " offset 7m"))
				got := answerOf(c.api.api, q)
				if diff := got.differs(answerOf(c.truth.api, q)); diff != "" || got.warnings != "" || len(got.values) != 1 {
					t.Fatalf("%+v: %+v %s", q, got, diff)
				}
			}
		})
	}
}
