package e2e

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

const otlpConfig = "otlp: {promote_resource_attributes: [region]}\n"

// TestOTLPAgreesWithPrometheus: a node and a Prometheus get the same OTLP metrics, of all types, and answer alike.
func TestOTLPAgreesWithPrometheus(t *testing.T) {
	tier.In(t, tier.Short, tier.Model)
	t.Parallel()
	rnd := seed.Rand(t)
	n := newNode(t, calmConfig+otlpConfig)
	n.args = append(n.args, "--enable-feature=otlp-deltatocumulative")
	n.startReady()
	prometheus, _ := newPrometheus(t, "prometheus", otlpConfig, "--web.enable-otlp-receiver", "--enable-feature=native-histograms,otlp-deltatocumulative")
	prometheus.startReady()
	end := time.Now().Truncate(time.Second)
	values := map[string]float64{}
	for at := end.Add(-10 * time.Minute); at.Before(end); at = at.Add(15 * time.Second) {
		body, err := pmetricotlp.NewExportRequestFromMetrics(otlpMetrics(rnd, values, at)).MarshalProto()
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range []*server{n.server, prometheus} {
			if _, err := s.do(http.MethodPost, "/api/v1/otlp/v1/metrics", "application/x-protobuf", body); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, expr := range []string{`{job=~"shop-.*"}[10m1ms]`, `target_info[11m]`} { // Prometheus has no zero before the first delta.
		want, err := prometheus.query(expr, end)
		if err != nil || len(want) == 0 {
			t.Fatalf("%s: %d series, %v", expr, len(want), err)
		}
		got, err := n.query(expr, end)
		if err != nil {
			t.Fatal(err)
		}
		if err := compareMatrix(got, want, 0); err != nil {
			t.Errorf("%s: %v", expr, err)
		}
		t.Logf("%s: %d series", expr, len(want))
	}
}

// otlpMetrics are metrics of two services at one time. values has what counters had before.
func otlpMetrics(rnd *rand.Rand, values map[string]float64, at time.Time) pmetric.Metrics {
	md := pmetric.NewMetrics()
	now, start := pcommon.NewTimestampFromTime(at), pcommon.NewTimestampFromTime(at.Truncate(time.Hour))
	for _, service := range []string{"shop-a", "shop-b"} {
		r := md.ResourceMetrics().AppendEmpty()
		r.Resource().Attributes().PutStr("service.name", service)
		r.Resource().Attributes().PutStr("service.instance.id", "1")
		r.Resource().Attributes().PutStr("region", "eu")
		r.Resource().Attributes().PutStr("os.type", "linux")
		r.Resource().Attributes().PutStr("service.version", fmt.Sprint(at.Unix()/240)) // It is upgraded now and then.
		metrics := r.ScopeMetrics().AppendEmpty().Metrics()
		add := func(name, unit string) pmetric.Metric {
			m := metrics.AppendEmpty()
			m.SetName(name)
			m.SetUnit(unit)
			return m
		}
		count := func(name string) float64 {
			values[service+name] += float64(rnd.IntN(10))
			return values[service+name]
		}
		number := func(p pmetric.NumberDataPoint, v float64) {
			p.SetTimestamp(now)
			p.SetStartTimestamp(start)
			p.SetDoubleValue(v)
			p.Attributes().PutStr("http.method", "GET")
		}
		number(add("queue.length", "{items}").SetEmptyGauge().DataPoints().AppendEmpty(), rnd.Float64())
		sum := add("http.requests", "1").SetEmptySum()
		sum.SetIsMonotonic(true)
		sum.SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
		number(sum.DataPoints().AppendEmpty(), count("requests"))

		// Prometheus restarts a delta total when any resource attribute changes. A node continues it if the series is the same.
		stable := md.ResourceMetrics().AppendEmpty()
		r.Resource().CopyTo(stable.Resource())
		stable.Resource().Attributes().Remove("service.version")
		delta := stable.ScopeMetrics().AppendEmpty().Metrics().AppendEmpty()
		delta.SetName("cart.changes")
		delta.SetUnit("1")
		changes := delta.SetEmptySum()
		changes.SetIsMonotonic(true)
		changes.SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
		change := changes.DataPoints().AppendEmpty()
		number(change, float64(rnd.IntN(5)))
		change.SetStartTimestamp(pcommon.NewTimestampFromTime(at.Add(-15 * time.Second)))

		h := add("http.duration", "s").SetEmptyHistogram()
		h.SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
		p := h.DataPoints().AppendEmpty()
		p.SetTimestamp(now)
		p.SetStartTimestamp(start)
		p.ExplicitBounds().FromRaw([]float64{0.1, 1})
		buckets := []uint64{uint64(count("le0")), uint64(count("le1")), uint64(count("inf"))}
		p.BucketCounts().FromRaw(buckets)
		p.SetCount(buckets[0] + buckets[1] + buckets[2])
		p.SetSum(count("sum"))

		e := add("rpc.duration", "ms").SetEmptyExponentialHistogram()
		e.SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
		x := e.DataPoints().AppendEmpty()
		x.SetTimestamp(now)
		x.SetStartTimestamp(start)
		x.SetScale(2)
		buckets = []uint64{uint64(count("e0")), uint64(count("e1"))}
		x.Positive().BucketCounts().FromRaw(buckets)
		x.SetCount(buckets[0] + buckets[1])
		x.SetSum(count("esum"))

		q := add("gc.pause", "s").SetEmptySummary().DataPoints().AppendEmpty()
		q.SetTimestamp(now)
		q.SetStartTimestamp(start)
		q.SetCount(uint64(count("gc")))
		q.SetSum(count("gcsum"))
		quantile := q.QuantileValues().AppendEmpty()
		quantile.SetQuantile(0.5)
		quantile.SetValue(rnd.Float64())
	}
	return md
}
