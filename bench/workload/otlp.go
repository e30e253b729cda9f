package workload

import (
	"fmt"
	"slices"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
)

// This file generates the OTLP requests of a collector. A resource has five cumulative metrics with ten data points each, and a
// request has 20 resources. Extent.Count is the number of series after translation, rounded up to whole resources.

const metricsPerResource, pointsPerMetric, resourcesPerRequest = 5, 10, 20

// explicitBounds are the bucket boundaries that OpenTelemetry recommends for the duration of HTTP requests.
var explicitBounds = []float64{0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10}

// OTLPSums generates monotonic sums.
func OTLPSums(e Extent, from int) Feed { return newOTLPFeed(e, from, 1, addSum) }

// OTLPHistograms generates histograms with explicit buckets.
func OTLPHistograms(e Extent, from int) Feed {
	return newOTLPFeed(e, from, len(explicitBounds)+3, addExplicitHistogram) // With +Inf, the sum and the count.
}

// dataPoint is what the data points of all types have in common.
type dataPoint interface {
	Attributes() pcommon.Map
	SetStartTimestamp(pcommon.Timestamp)
	SetTimestamp(pcommon.Timestamp)
}

// otlpStream is a data point that is updated in place for each scrape.
type otlpStream struct {
	dataPoint
	observe  func(*requestSource)
	source   requestSource
	resource int
}

// addMetric fills an empty metric, and returns its data points with their observe functions.
type addMetric func(m pmetric.Metric, subject string) []otlpStream

func addSum(m pmetric.Metric, subject string) (streams []otlpStream) {
	m.SetName(subject + ".server.requests")
	m.SetUnit("{request}")
	m.SetEmptySum().SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
	m.Sum().SetIsMonotonic(true)
	for range pointsPerMetric {
		p := m.Sum().DataPoints().AppendEmpty()
		streams = append(streams, otlpStream{dataPoint: p, observe: func(s *requestSource) {
			p.SetIntValue(p.IntValue() + int64(s.requests()))
		}})
	}
	return streams
}

func addExplicitHistogram(m pmetric.Metric, subject string) (streams []otlpStream) {
	m.SetName(subject + ".server.duration")
	m.SetUnit("s")
	m.SetEmptyHistogram().SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
	for range pointsPerMetric {
		p := m.Histogram().DataPoints().AppendEmpty()
		p.ExplicitBounds().FromRaw(explicitBounds)
		counts := p.BucketCounts()
		counts.FromRaw(make([]uint64, len(explicitBounds)+1))
		streams = append(streams, otlpStream{dataPoint: p, observe: func(s *requestSource) {
			n, sum := s.requests(), p.Sum()
			for range n {
				seconds := s.duration().seconds
				bucket, _ := slices.BinarySearch(explicitBounds, seconds)
				counts.SetAt(bucket, counts.At(bucket)+1)
				sum += seconds
			}
			p.SetCount(p.Count() + uint64(n))
			p.SetSum(sum)
		}})
	}
	return streams
}

// otlpBatch is a request that is sent for each scrape.
type otlpBatch struct {
	metrics pmetric.Metrics
	streams []otlpStream
}

func (b *otlpBatch) addResource(n int, started time.Time, add addMetric) {
	resource := b.metrics.ResourceMetrics().AppendEmpty()
	attributes := resource.Resource().Attributes()
	attributes.PutStr("service.name", serviceJob(n))
	attributes.PutStr("service.instance.id", HostName(n))
	attributes.PutStr("service.version", "1.4.2")
	attributes.PutStr("k8s.namespace.name", namespaceOf(n%serviceJobs))
	attributes.PutStr("k8s.pod.name", fmt.Sprint(serviceJob(n), "-", n))
	attributes.PutStr("telemetry.sdk.language", "go")
	scope := resource.ScopeMetrics().AppendEmpty()
	scope.Scope().SetName("example.com/instrumentation")
	for m, subject := range subjects[:metricsPerResource] {
		for i, s := range add(scope.Metrics().AppendEmpty(), subject) {
			s.resource, s.source = n, newRequestSource((n*metricsPerResource+m)*pointsPerMetric+i)
			s.SetStartTimestamp(pcommon.NewTimestampFromTime(started))
			s.Attributes().PutStr("http.request.method", []string{"GET", "POST"}[i%2])
			s.Attributes().PutInt("http.response.status_code", 200)
			s.Attributes().PutStr("http.route", "/api/v1/"+subjects[i/2])
			b.streams = append(b.streams, s)
		}
	}
}

func (b *otlpBatch) advance(e Extent, scrape int) {
	for i := range b.streams {
		s := &b.streams[i]
		s.observe(&s.source)
		s.SetTimestamp(pcommon.NewTimestampFromTime(time.UnixMilli(e.timestamp(s.resource, scrape))))
	}
}

type otlpFeed struct {
	extent         Extent
	seriesPerPoint int
	batches        []*otlpBatch
	scrape, at     int // The next request.
}

func newOTLPFeed(e Extent, from, seriesPerPoint int, add addMetric) *otlpFeed {
	f := &otlpFeed{extent: e, seriesPerPoint: seriesPerPoint, scrape: from}
	for n := 0; n*metricsPerResource*pointsPerMetric*seriesPerPoint < e.Count; n++ {
		if n%resourcesPerRequest == 0 {
			f.batches = append(f.batches, &otlpBatch{metrics: pmetric.NewMetrics()})
		}
		f.batches[len(f.batches)-1].addResource(n, e.Time(-1), add)
	}
	for _, b := range f.batches {
		for scrape := range from {
			b.advance(e, scrape)
		}
	}
	return f
}

func (f *otlpFeed) Next(until int) (Request, bool) {
	if f.scrape >= until {
		return Request{}, false
	}
	b := f.batches[f.at]
	b.advance(f.extent, f.scrape)
	request := Request{Step: f.scrape, Samples: len(b.streams) * f.seriesPerPoint}
	request.Bytes, _ = new(pmetric.ProtoMarshaler).MarshalMetrics(b.metrics) // It never fails.
	f.at++
	if f.at == len(f.batches) {
		f.scrape, f.at = f.scrape+1, 0
	}
	return request, true
}
