package e2e

import (
	"math/rand/v2"
	"net/http"
	"net/url"
	"testing"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

// sparseHistograms returns an OTLP request with ten minutes of a delta and a cumulative histogram. Both have observations only
// in their first and last buckets. Whenever the first is empty, the converted histogram begins with an empty span.
func sparseHistograms(rng *rand.Rand, from time.Time) ([]byte, error) {
	md := pmetric.NewMetrics()
	metrics := md.ResourceMetrics().AppendEmpty().ScopeMetrics().AppendEmpty().Metrics()
	add := func(name string, temporality pmetric.AggregationTemporality, firstBuckets ...uint64) {
		m := metrics.AppendEmpty()
		m.SetName(name)
		h := m.SetEmptyExponentialHistogram()
		h.SetAggregationTemporality(temporality)
		offset, counts := -rng.Int32N(10), make([]uint64, 5+rng.IntN(10))
		for minute, first := range firstBuckets {
			counts[0], counts[len(counts)-1] = first, 1
			p := h.DataPoints().AppendEmpty()
			p.SetTimestamp(pcommon.NewTimestampFromTime(from.Add(time.Duration(minute) * time.Minute)))
			p.SetCount(2 * (first + 1))
			p.SetSum(float64(first))
			for _, side := range []pmetric.ExponentialHistogramDataPointBuckets{p.Positive(), p.Negative()} {
				side.SetOffset(offset)
				side.BucketCounts().FromRaw(counts)
			}
		}
	}
	add("deltas", pmetric.AggregationTemporalityDelta, 0, 100, 100, 0, 0, 100, 50, 0, 70, 100)
	add("restarts", pmetric.AggregationTemporalityCumulative, 0, 100, 200, 300, 0, 100, 200, 0, 0, 100)
	return pmetricotlp.NewExportRequestFromMetrics(md).MarshalProto()
}

// The reference must be a real Prometheus. Its engine also miscounts these histograms, but its storage changes their layout.
func TestEmptySpansAgreeWithPrometheus(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	for _, feature := range []string{"otlp-native-delta-ingestion", "otlp-deltatocumulative"} {
		t.Run(feature, func(t *testing.T) {
			n := newNode(t, calmConfig)
			n.args = append(n.args, "--enable-feature="+feature)
			n.startReady()
			prometheus, _ := newPrometheus(t, "prometheus", otlpConfig, "--web.enable-otlp-receiver", "--enable-feature="+feature)
			prometheus.startReady()
			// Within one hour, because Prometheus unifies layouts only within a chunk, and cuts chunks at even hours.
			from := time.Now().Truncate(time.Hour).Add(-30 * time.Minute)
			body, err := sparseHistograms(seed.Rand(t), from)
			if err != nil {
				t.Fatal(err)
			}
			for _, s := range []*server{n.server, prometheus} {
				s.mustDo(http.MethodPost, "/api/v1/otlp/v1/metrics", "application/x-protobuf", string(body))
			}
			compareSparseHistograms(t, "in memory", n.server, prometheus, from)
			n.flush()
			compareSparseHistograms(t, "in files", n.server, prometheus, from)
		})
	}
}

func compareSparseHistograms(t *testing.T, state string, node, prometheus *server, from time.Time) {
	t.Helper()
	for _, expr := range []string{
		"deltas", "sum_over_time(deltas[3m])", "avg_over_time(deltas[3m])", "deltas + deltas offset 1m",
		"rate(restarts[3m])", "histogram_quantile(0.75, sum(increase(restarts[4m])))", "irate(restarts[3m])", "restarts - restarts offset 1m",
	} {
		for _, stats := range []string{"", "all"} { // Statistics select the Prometheus engine.
			query := func(s *server) matrix {
				data, err := s.call("query_range", url.Values{
					"query": {expr}, "start": {seconds(from.Add(3 * time.Minute))}, "end": {seconds(from.Add(9 * time.Minute))},
					"step": {"60"}, "stats": {stats}, "nocache": {"1"},
				})
				if err != nil {
					t.Fatal(err)
				}
				m, err := parseMatrix(data)
				if err != nil || len(m) == 0 {
					t.Fatalf("%s: %s, %v", expr, data, err)
				}
				return m
			}
			if err := compareMatrix(query(node), query(prometheus), 1e-12); err != nil {
				t.Errorf("%s, stats=%s: %s: %v", state, stats, expr, err)
			}
		}
	}
}
