package workload

import (
	"encoding/binary"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/golang/snappy"

	"herringbone/storage/series"
)

// This file generates native histograms of request durations. Each series observes 0.1 to 100 requests per scrape, from a
// log-normal distribution whose median depends on the job.

// SteadyHistograms generates histograms with schema 3 that never reset. They have about 50 buckets.
func SteadyHistograms(e Extent, from int) Feed { return newHistogramFeed(e, from, false) }

// RestartingHistograms generates histograms that reset every two to six hours. Like those of an OpenTelemetry SDK, they
// begin at the finest schema, and halve their resolution whenever they would span more than 160 buckets.
func RestartingHistograms(e Extent, from int) Feed { return newHistogramFeed(e, from, true) }

const (
	steadySchema, finestSchema = 3, 8
	maxBucketSpan              = 160
)

// observation is a duration. Its index is that of its bucket at finestSchema, as OpenTelemetry numbers them: one less than
// in Prometheus, so that a shift gives the index at a coarser schema.
type observation struct {
	index   int
	seconds float64
}

// logNormal returns evenly spaced quantiles of durations with a median of one second. Drawing from it needs no logarithm.
var logNormal = sync.OnceValue(func() []observation {
	const sigma = 0.65
	table := make([]observation, 1<<14)
	for i := range table {
		seconds := math.Exp(sigma * math.Sqrt2 * math.Erfinv(float64(2*i+1)/float64(len(table))-1))
		table[i] = observation{index: int(math.Floor(math.Log2(seconds) * (1 << finestSchema))), seconds: seconds}
	}
	return table
})

// requestSource draws the requests of one series.
type requestSource struct {
	seed, draws uint64
	perScrape   float64
	median      observation
	table       []observation
}

func newRequestSource(n int) requestSource {
	s := requestSource{seed: hash(1, n, "requests"), table: logNormal()}
	s.perScrape = 0.1 * math.Pow(1000, s.random())
	s.median.index = -1800 + 60*(n%serviceJobs) // 8 to 170 ms.
	s.median.seconds = math.Exp2(float64(s.median.index) / (1 << finestSchema))
	return s
}

func (s *requestSource) random() float64 {
	s.draws++
	return uniform(s.seed, s.draws)
}

// requests returns the number of requests in the next scrape interval.
func (s *requestSource) requests() int { return int(s.perScrape*(0.5+s.random()) + s.random()) }

func (s *requestSource) duration() observation {
	o := s.table[int(s.random()*float64(len(s.table)))]
	return observation{index: o.index + s.median.index, seconds: o.seconds * s.median.seconds}
}

// nativeHistogram is the state of one series.
type nativeHistogram struct {
	schema  int
	first   int // The index of buckets[0].
	buckets []int64
	count   uint64
	sum     float64
}

func (h *nativeHistogram) observe(o observation) {
	h.add(o.index>>(finestSchema-h.schema), 1)
	h.count++
	h.sum += o.seconds
	for len(h.buckets) > maxBucketSpan {
		first, finer := h.first, h.buckets
		h.schema, h.buckets = h.schema-1, nil
		for i, n := range finer {
			h.add((first+i)>>1, n)
		}
	}
}

func (h *nativeHistogram) add(index int, n int64) {
	switch {
	case len(h.buckets) == 0:
		h.first = index
	case index < h.first:
		h.buckets = append(make([]int64, h.first-index), h.buckets...)
		h.first = index
	}
	for index >= h.first+len(h.buckets) {
		h.buckets = append(h.buckets, 0)
	}
	h.buckets[index-h.first] += n
}

// Tags of the protobuf fields of a histogram in remote write 1.0.
const (
	tag1Histograms     = 4<<3 | 2
	tagHistogramCount  = 1 << 3
	tagHistogramSum    = 3<<3 | 1
	tagHistogramSchema = 4 << 3
	tagZeroThreshold   = 5<<3 | 1
	tagZeroCount       = 6 << 3
	tagPositiveSpans   = 11<<3 | 2
	tagPositiveDeltas  = 12<<3 | 2
	tagHistogramTime   = 15 << 3
	tagSpanOffset      = 1 << 3
	tagSpanLength      = 2 << 3
)

// appendTo encodes the histogram without its empty buckets.
func (h *nativeHistogram) appendTo(b []byte, t int64) []byte {
	b = binary.AppendUvarint(append(b, tagHistogramCount), h.count)
	b = binary.LittleEndian.AppendUint64(append(b, tagHistogramSum), math.Float64bits(h.sum))
	b = binary.AppendVarint(append(b, tagHistogramSchema), int64(h.schema))
	b = binary.LittleEndian.AppendUint64(append(b, tagZeroThreshold), math.Float64bits(0x1p-128))
	b = append(b, tagZeroCount, 0)
	span, deltas := make([]byte, 0, 16), make([]byte, 0, 3*maxBucketSpan)
	offset, length, previous := h.first+1, 0, int64(0)
	for i, n := range h.buckets {
		if n == 0 {
			offset++
			continue
		}
		deltas = binary.AppendVarint(deltas, n-previous)
		previous = n
		length++
		if endsSpan := i+1 == len(h.buckets) || h.buckets[i+1] == 0; endsSpan {
			span = binary.AppendVarint(append(span[:0], tagSpanOffset), int64(offset))
			span = binary.AppendUvarint(append(span, tagSpanLength), uint64(length))
			b = appendField(b, tagPositiveSpans, span)
			offset, length = 0, 0
		}
	}
	if len(deltas) > 0 {
		b = appendField(b, tagPositiveDeltas, deltas)
	}
	return binary.AppendUvarint(append(b, tagHistogramTime), uint64(t))
}

type histogramSeries struct {
	requestSource
	nativeHistogram
	key           []byte
	age, lifetime int // Of the process, in scrapes.
}

// advance observes the requests of one scrape interval.
func (s *histogramSeries) advance() {
	if s.age == s.lifetime {
		s.age, s.nativeHistogram = 0, nativeHistogram{schema: finestSchema}
	}
	s.age++
	for range s.requests() {
		s.observe(s.duration())
	}
}

// histogramFeed sends one sample of each series at a time, as Prometheus does.
type histogramFeed struct {
	extent     Extent
	members    []histogramSeries
	scrape, at int // The next sample.

	body, series, sample, packed []byte
}

func newHistogramFeed(e Extent, from int, restarts bool) *histogramFeed {
	f := &histogramFeed{extent: e, scrape: from, members: make([]histogramSeries, e.Count)}
	perHour := int(time.Hour / e.Interval)
	for n := range f.members {
		s := &f.members[n]
		s.requestSource = newRequestSource(n)
		s.key = series.AppendKeyLabel(s.key, "__name__", "rpc_duration_seconds")
		s.key = series.AppendKeyLabel(s.key, "instance", HostName(n))
		s.key = series.AppendKeyLabel(s.key, "job", serviceJob(n))
		s.schema, s.lifetime = steadySchema, math.MaxInt
		if restarts {
			s.schema, s.lifetime = finestSchema, int((2+4*s.random())*float64(perHour))
		}
		for range 6*perHour + from { // The processes started before the first scrape.
			s.advance()
		}
	}
	return f
}

func serviceJob(instance int) string { return fmt.Sprintf("service-%02d", instance%serviceJobs) }

func (f *histogramFeed) Next(until int) (Request, bool) {
	request := Request{Step: f.scrape}
	f.body = f.body[:0]
	for ; f.scrape < until && request.Samples < samplesPerRequest; request.Samples++ {
		s := &f.members[f.at]
		s.advance()
		f.sample = s.appendTo(f.sample[:0], f.extent.timestamp(f.at, f.scrape))
		f.series = appendField(append(f.series[:0], s.key...), tag1Histograms, f.sample)
		f.body = appendField(f.body, tag1Series, f.series)
		f.at++
		if f.at == len(f.members) {
			f.scrape, f.at = f.scrape+1, 0
		}
	}
	f.packed = snappy.Encode(f.packed[:cap(f.packed)], f.body)
	request.Bytes = f.packed
	return request, request.Samples > 0
}
