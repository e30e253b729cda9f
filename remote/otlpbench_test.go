package remote

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"

	"herringbone/storage/series"
)

// serviceMetrics returns what a Collector sends for some instances of an HTTP service.
func serviceMetrics(kind pmetric.MetricType, instances, metrics, points int) pmetric.Metrics {
	md := pmetric.NewMetrics()
	for instance := range instances {
		r := newOTLPRequest()
		r.resource.PutStr("service.name", "checkout")
		r.resource.PutStr("service.instance.id", fmt.Sprint("checkout-7d9f8b6c5-", instance))
		r.resource.PutStr("service.version", "1.42.0")
		r.resource.PutStr("k8s.namespace.name", "shop")
		r.resource.PutStr("telemetry.sdk.language", "go")
		for i := range metrics {
			m := r.metric(fmt.Sprintf("http.server.stage%d.duration", i))
			m.SetUnit("s")
			m.SetDescription("Time spent in one stage of a request.")
			nextPoint := serviceMetric(m, kind)
			for j := range points {
				p := nextPoint()
				p.SetStartTimestamp(fromNow(-time.Hour))
				p.SetTimestamp(fromNow(0))
				p.Attributes().PutStr("http.request.method", "GET")
				p.Attributes().PutInt("http.response.status_code", 200)
				p.Attributes().PutStr("http.route", fmt.Sprint("/api/v1/orders/", j))
				p.Attributes().PutStr("url.scheme", "https")
			}
		}
		r.ResourceMetrics().MoveAndAppendTo(md.ResourceMetrics())
	}
	return md
}

type startedPoint interface {
	anyPoint
	SetStartTimestamp(pcommon.Timestamp)
}

// serviceMetric gives m a type, and returns a function that adds a data point.
func serviceMetric(m pmetric.Metric, kind pmetric.MetricType) func() startedPoint {
	switch kind {
	case pmetric.MetricTypeSum:
		m.SetEmptySum().SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
		m.Sum().SetIsMonotonic(true)
		return func() startedPoint { return addPoint(m.Sum().DataPoints(), 0, 12.5) }
	case pmetric.MetricTypeHistogram:
		m.SetEmptyHistogram().SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
		return func() startedPoint {
			p := m.Histogram().DataPoints().AppendEmpty()
			p.ExplicitBounds().Append(0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10)
			p.BucketCounts().Append(1, 4, 10, 30, 25, 15, 10, 3, 1, 1, 0, 0, 0, 0, 0)
			p.SetCount(100)
			p.SetSum(12.5)
			return p
		}
	case pmetric.MetricTypeExponentialHistogram:
		m.SetEmptyExponentialHistogram().SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
		return func() startedPoint {
			p := m.ExponentialHistogram().DataPoints().AppendEmpty()
			p.Positive().BucketCounts().Append(1, 4, 10, 30, 25, 15, 10, 3, 1, 1)
			p.SetCount(100)
			return p
		}
	}
	m.SetEmptyGauge()
	return func() startedPoint { return addPoint(m.Gauge().DataPoints(), 0, 12.5) }
}

// BenchmarkOTLP measures uncompressed requests up to the store. With -cpu 1, the time includes garbage collection.
func BenchmarkOTLP(b *testing.B) {
	discard := sinkFunc(func(batch *series.Batch) (series.Written, error) {
		return series.Written{Samples: len(batch.Samples), Histograms: len(batch.Histograms)}, nil
	})
	for _, c := range []struct {
		name                       string
		kind                       pmetric.MetricType
		instances, metrics, points int
	}{
		{"sums", pmetric.MetricTypeSum, 10, 10, 20},
		{"gauges with one point", pmetric.MetricTypeGauge, 100, 20, 1},
		{"small request", pmetric.MetricTypeSum, 1, 10, 2},
		{"explicit histograms", pmetric.MetricTypeHistogram, 10, 2, 20},
		{"exponential histograms", pmetric.MetricTypeExponentialHistogram, 10, 2, 20},
	} {
		b.Run(c.name, func(b *testing.B) {
			h := testHandler(b, testOptions(discard))
			body := marshalOTLP(b, serviceMetrics(c.kind, c.instances, c.metrics, c.points), mediaType)
			b.ReportAllocs()
			for b.Loop() {
				if w := sendTo(h, otlpPath, mediaType, "", body); w.Code != http.StatusOK || w.Body.Len() > 0 {
					b.Fatalf("status %d: %s", w.Code, w.Body)
				}
			}
		})
	}
}
