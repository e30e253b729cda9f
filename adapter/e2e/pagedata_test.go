package e2e

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"
)

// hostileText is what somebody may call a metric or a label value to attack who
// looks at it.
const hostileText = `<img src=x onerror="document.title='owned'">'"{{7*7}}` + "\n\u202e</script><script>document.title='owned'</script>"

// manyMetrics is how many metrics the page must be able to list.
const manyMetrics = 50_000

// shop is what a web shop would have sent in the last hours.
type shop struct {
	symbols writev2.SymbolsTable
	request writev2.Request
	end     time.Time
	steps   int
	random  *rand.Rand
}

const (
	shopStep = 15 * time.Second
	// ahead is how far the data reach into the future, so that a slow run of tests
	// still finds newest samples. It is as long as the tests may take.
	ahead = time.Hour
)

// seedShop writes hours of data: counters, gauges, classic and native histograms
// with exemplars and metadata; hostile names; and 50,000 metrics.
func seedShop(t *testing.T, s *server, hours int) {
	t.Helper()
	b := &shop{
		symbols: writev2.NewSymbolTable(), end: time.Now().Add(ahead).Truncate(shopStep),
		steps: int((time.Duration(hours)*time.Hour + ahead) / shopStep), random: rand.New(rand.NewPCG(1, 2)),
	}
	b.counters()
	b.processors()
	b.gauges()
	b.latencies()
	b.recordedRate()
	b.sensors()
	for i := range manyMetrics {
		b.one(labels.FromStrings("__name__", fmt.Sprintf("bulk_%05d_total", i), "job", "bulk"), writev2.Metadata_METRIC_TYPE_COUNTER, "One of many.", "", float64(i))
	}
	b.one(labels.FromStrings("__name__", hostileText, "job", "hostile", "path", hostileText), writev2.Metadata_METRIC_TYPE_GAUGE, hostileText, hostileText, 1)
	b.request.Symbols = b.symbols.Symbols()
	text, err := proto.Marshal(&b.request)
	if err != nil {
		t.Fatal(err)
	}
	status, _, answer, err := s.write(protocolTwo, snappy.Encode(nil, text))
	if err != nil || status != 204 {
		t.Fatalf("write the shop's data: %d %.300s %v", status, answer, err)
	}
}

func (b *shop) series(l labels.Labels, kind writev2.Metadata_MetricType, help, unit string) writev2.TimeSeries {
	return writev2.TimeSeries{
		LabelsRefs: b.symbols.SymbolizeLabels(l, nil),
		Metadata:   writev2.Metadata{Type: kind, HelpRef: b.symbols.Symbolize(help), UnitRef: b.symbols.Symbolize(unit)},
	}
}

// one adds a series with one sample, of a minute ago.
func (b *shop) one(l labels.Labels, kind writev2.Metadata_MetricType, help, unit string, v float64) {
	s := b.series(l, kind, help, unit)
	s.Samples = []writev2.Sample{{Timestamp: b.end.Add(-ahead - time.Minute).UnixMilli(), Value: v}}
	b.request.Timeseries = append(b.request.Timeseries, s)
}

// at is the time of a step, and how busy the shop is then.
func (b *shop) at(step int) (ms int64, load float64) {
	at := b.end.Add(-time.Duration(b.steps-1-step) * shopStep)
	hour := float64(at.Unix()) / 3600
	return at.UnixMilli(), 1 + 0.5*math.Sin(hour*1.7) + 0.15*math.Sin(hour*11)
}

func (b *shop) counters() {
	shares := map[string]float64{"200": 40, "404": 3, "500": 0.4}
	for i := range 4 {
		for _, method := range []string{"GET", "POST"} {
			for _, code := range []string{"200", "404", "500"} {
				s := b.series(labels.FromStrings("__name__", "http_requests_total", "job", "shop", "instance", "shop-"+strconv.Itoa(i), "method", method, "code", code),
					writev2.Metadata_METRIC_TYPE_COUNTER, "Requests answered, by method and status.", "")
				total := 0.0
				for step := range b.steps {
					ms, load := b.at(step)
					total += math.Floor(shares[code] * load * (1 + float64(i)/4) * (0.8 + 0.4*b.random.Float64()) * shopStep.Seconds() / float64(1+2*len(method)))
					s.Samples = append(s.Samples, writev2.Sample{Timestamp: ms, Value: total})
				}
				b.request.Timeseries = append(b.request.Timeseries, s)
			}
		}
	}
}

// processors have as many cores as modes. A core spends each second in some mode, so the sums of all
// cores are alike, and only the modes tell what the machine does.
func (b *shop) processors() {
	modes := []struct {
		name        string
		fixed, busy float64 // Seconds a second: always, and with the load.
	}{{"idle", 1, -0.407}, {"user", 0, 0.3}, {"system", 0, 0.08}, {"iowait", 0, 0.02}, {"softirq", 0, 0.004}, {"steal", 0, 0.002}, {"irq", 0, 0.001}, {"nice", 0, 0}}
	for core := range modes {
		for _, m := range modes {
			s := b.series(labels.FromStrings("__name__", "node_cpu_seconds_total", "job", "node", "instance", "shop-0", "cpu", strconv.Itoa(core), "mode", m.name),
				writev2.Metadata_METRIC_TYPE_COUNTER, "Seconds the CPUs spent in each mode.", "seconds")
			total := 0.0
			for step := range b.steps {
				ms, load := b.at(step)
				total += (m.fixed + m.busy*load) * shopStep.Seconds()
				s.Samples = append(s.Samples, writev2.Sample{Timestamp: ms, Value: total})
			}
			b.request.Timeseries = append(b.request.Timeseries, s)
		}
	}
}

func (b *shop) gauges() {
	for i := range 4 {
		s := b.series(labels.FromStrings("__name__", "memory_used_bytes", "job", "shop", "instance", "shop-"+strconv.Itoa(i)),
			writev2.Metadata_METRIC_TYPE_GAUGE, "Memory in use.", "bytes")
		used := 3e8 + 5e7*float64(i)
		for step := range b.steps {
			ms, load := b.at(step)
			used += (load*4e8 + 5e7*float64(i) - used) / 40
			s.Samples = append(s.Samples, writev2.Sample{Timestamp: ms, Value: math.Floor(used + 2e6*b.random.Float64())})
		}
		b.request.Timeseries = append(b.request.Timeseries, s)
	}
}

// sensors are many series in one graph.
func (b *shop) sensors() {
	for i := range 200 {
		s := b.series(labels.FromStrings("__name__", "sensor_celsius", "job", "sensors", "sensor", fmt.Sprintf("%03d", i)),
			writev2.Metadata_METRIC_TYPE_GAUGE, "Temperature at a sensor.", "celsius")
		for step := 0; step < b.steps; step += 8 { // Every two minutes.
			ms, load := b.at(step)
			s.Samples = append(s.Samples, writev2.Sample{Timestamp: ms, Value: 4 + float64(i)/10 + load + b.random.Float64()/5})
		}
		b.request.Timeseries = append(b.request.Timeseries, s)
	}
}

var latencyBounds = []float64{0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5}

// latencies are the same observations as a native histogram with exemplars, and
// as a classic one.
func (b *shop) latencies() {
	native := b.series(labels.FromStrings("__name__", "http_request_duration_seconds", "job", "shop", "instance", "shop-0"),
		writev2.Metadata_METRIC_TYPE_HISTOGRAM, "Time to answer a request.", "seconds")
	classic := make([]writev2.TimeSeries, len(latencyBounds)+1)
	for i := range classic {
		le := "+Inf"
		if i < len(latencyBounds) {
			le = strconv.FormatFloat(latencyBounds[i], 'g', -1, 64)
		}
		classic[i] = b.series(labels.FromStrings("__name__", "db_query_duration_seconds_bucket", "job", "shop", "instance", "shop-0", "le", le),
			writev2.Metadata_METRIC_TYPE_HISTOGRAM, "Time the database takes.", "seconds")
	}
	counts, under := make([]int64, 40), make([]float64, len(classic))
	sum := 0.0
	for step := range b.steps {
		ms, load := b.at(step)
		for range 60 {
			v := math.Exp(-3.2+0.5*load+0.6*b.random.NormFloat64()) / 2
			sum += v
			// Schema 2 has four buckets for each power of two; the first is from 2^-9 on.
			at := min(max(int(math.Ceil(math.Log2(v)*4))+36, 0), len(counts)-1)
			counts[at]++
			for i := range under {
				if i == len(latencyBounds) || v <= latencyBounds[i] {
					under[i]++
				}
			}
			if b.random.IntN(1500) == 0 {
				native.Exemplars = append(native.Exemplars, writev2.Exemplar{Timestamp: ms, Value: v,
					LabelsRefs: b.symbols.SymbolizeLabels(labels.FromStrings("trace_id", fmt.Sprintf("%016x", b.random.Uint64())), nil)})
			}
		}
		native.Histograms = append(native.Histograms, writev2.FromIntHistogram(0, ms, histogramOf(counts, sum)))
		for i := range classic {
			classic[i].Samples = append(classic[i].Samples, writev2.Sample{Timestamp: ms, Value: under[i]})
		}
	}
	b.request.Timeseries = append(append(b.request.Timeseries, native), classic...)
}

// recordedRate is a gauge histogram without a type, as a recording rule with rate writes it.
// Requests took 8 to 16 seconds for one minute, 90 minutes ago. The series ended 10 minutes ago.
func (b *shop) recordedRate() {
	s := b.series(labels.FromStrings("__name__", "job:latency_seconds:rate1m", "job", "shop"), writev2.Metadata_METRIC_TYPE_UNSPECIFIED, "", "")
	h := histogramOf([]int64{1, 4, 2}, 0.02).ToFloat(nil)
	h.CounterResetHint = histogram.GaugeType
	slow := &histogram.FloatHistogram{
		CounterResetHint: histogram.GaugeType, Count: 7, Sum: 70, PositiveSpans: []histogram.Span{{Offset: 4, Length: 1}}, PositiveBuckets: []float64{7},
	}
	const stepsPerMinute = 4
	now := b.steps - int(ahead/shopStep)
	incident, end := now-90*stepsPerMinute, now-10*stepsPerMinute
	for step := 0; step <= end; step += stepsPerMinute {
		sample := h
		switch step {
		case incident:
			sample = slow
		case end:
			sample = &histogram.FloatHistogram{Sum: math.Float64frombits(value.StaleNaN)}
		}
		ms, _ := b.at(step)
		s.Histograms = append(s.Histograms, writev2.FromFloatHistogram(0, ms, sample))
	}
	b.request.Timeseries = append(b.request.Timeseries, s)
}

func histogramOf(counts []int64, sum float64) *histogram.Histogram {
	h := &histogram.Histogram{Schema: 2, ZeroThreshold: 1e-128, Sum: sum, PositiveSpans: []histogram.Span{{Offset: -36, Length: uint32(len(counts))}}}
	last := int64(0)
	for _, c := range counts {
		h.Count += uint64(c)
		h.PositiveBuckets = append(h.PositiveBuckets, c-last)
		last = c
	}
	return h
}
