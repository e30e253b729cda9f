package remote

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	promconfig "github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	promremote "github.com/prometheus/prometheus/storage/remote"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"

	"herringbone/internal/seed"
	"herringbone/remote/pipeline"
	"herringbone/storage/series"
)

// sampleLog is a store that lists its samples and histograms as "labels time value", in the order of arrival.
type sampleLog struct {
	lines []string
	err   error
}

func (s *sampleLog) add(ls string, t int64, v float64, h *histogram.Histogram) {
	if h != nil {
		s.lines = append(s.lines, fmt.Sprintf("%s %d %v", ls, t-now.UnixMilli(), h))
	} else {
		s.lines = append(s.lines, fmt.Sprintf("%s %d %v", ls, t-now.UnixMilli(), v))
	}
}

func (s *sampleLog) Append(_ context.Context, _ series.Tenant, b *series.Batch) (w series.Written, err error) {
	if s.err != nil {
		return w, s.err
	}
	rest := *b
	for _, e := range b.Entries {
		ls, err := series.ParseKey(e.Key, new(labels.ScratchBuilder), series.DefaultLimits())
		if err != nil {
			w.Reject(series.ReasonLabels, e.Len(), err.Error)
			w.RejectedKeys = append(w.RejectedKeys, series.HashKey(e.Key))
		} else {
			for _, x := range rest.Samples[:e.Samples] {
				s.add(ls.String(), x.T, x.V, nil)
			}
			for _, x := range rest.Histograms[:e.Histograms] {
				s.add(ls.String(), x.T, 0, x.H)
			}
			w.Samples, w.Histograms = w.Samples+int(e.Samples), w.Histograms+int(e.Histograms)
		}
		rest.Samples, rest.Histograms = rest.Samples[e.Samples:], rest.Histograms[e.Histograms:]
	}
	return w, nil
}

// take returns the lines that contain part, and forgets all lines.
func (s *sampleLog) take(part string) []string {
	lines := slices.DeleteFunc(s.lines, func(l string) bool { return !strings.Contains(l, part) })
	s.lines = nil
	return lines
}

// otlpRequest builds a request with one resource.
type otlpRequest struct {
	pmetric.Metrics
	resource pcommon.Map
	list     pmetric.MetricSlice
}

func newOTLPRequest() otlpRequest {
	md := pmetric.NewMetrics()
	rm := md.ResourceMetrics().AppendEmpty()
	return otlpRequest{md, rm.Resource().Attributes(), rm.ScopeMetrics().AppendEmpty().Metrics()}
}

func (r otlpRequest) metric(name string) pmetric.Metric {
	m := r.list.AppendEmpty()
	m.SetName(name)
	return m
}

func (r otlpRequest) gauge(name string) pmetric.NumberDataPointSlice {
	return r.metric(name).SetEmptyGauge().DataPoints()
}

func (r otlpRequest) deltas(name string) pmetric.NumberDataPointSlice {
	s := r.metric(name).SetEmptySum()
	s.SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
	return s.DataPoints()
}

func fromNow(d time.Duration) pcommon.Timestamp { return pcommon.NewTimestampFromTime(now.Add(d)) }

func addPoint(list pmetric.NumberDataPointSlice, at time.Duration, v float64) pmetric.NumberDataPoint {
	p := list.AppendEmpty()
	p.SetTimestamp(fromNow(at))
	p.SetDoubleValue(v)
	return p
}

func marshalOTLP(t testing.TB, md pmetric.Metrics, media string) []byte {
	t.Helper()
	r := pmetricotlp.NewExportRequestFromMetrics(md)
	marshal := r.MarshalProto
	if media == jsonType {
		marshal = r.MarshalJSON
	}
	body, err := marshal()
	if err != nil {
		t.Fatal(err)
	}
	return body
}

// export sends md, and expects status 200 with this number of rejected data points and a message that contains cause.
func export(t *testing.T, h http.Handler, md pmetric.Metrics, rejected int, cause string) {
	t.Helper()
	w := sendTo(h, otlpPath, mediaType, "", marshalOTLP(t, md, mediaType))
	response := pmetricotlp.NewExportResponse()
	if err := response.UnmarshalProto(w.Body.Bytes()); w.Code != 200 || err != nil {
		t.Fatalf("status %d, %v: %s", w.Code, err, w.Body)
	}
	p := response.PartialSuccess()
	if p.RejectedDataPoints() != int64(rejected) || !strings.Contains(p.ErrorMessage(), cause) || cause == "" && w.Body.Len() > 0 {
		t.Errorf("%d data points rejected (%q), want %d (%q)", p.RejectedDataPoints(), w.Body, rejected, cause)
	}
}

func wantLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("stored:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// nest wraps inner in length-delimited fields with these numbers, innermost first.
func nest(inner []byte, numbers ...protowire.Number) []byte {
	for _, n := range numbers {
		inner = protowire.AppendBytes(protowire.AppendTag(nil, n, protowire.BytesType), inner)
	}
	return inner
}

func jsonGauge(points string) []byte {
	return []byte(`{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"name":"g","gauge":{"dataPoints":[` + points + `]}}]}]}]}`)
}

func TestOTLPNestingDepth(t *testing.T) {
	for depth, status := range map[int]int{maxValueDepth: 200, maxValueDepth + 1: 400} {
		array := nest(nil, slices.Repeat([]protowire.Number{1, 5}, depth)...)
		kvlist := nest(nil, slices.Repeat([]protowire.Number{2, 1, 6}, depth)...)
		attribute := func(open, end string) []byte {
			return jsonGauge(`{"attributes":[{"key":"k","value":` + strings.Repeat(open, depth) + "{}" + strings.Repeat(end, depth) + `}]}`)
		}
		for name, body := range map[string][]byte{
			"point":            nest(array, 2, 7, 1, 5, 2, 2, 1),
			"map":              nest(kvlist, 2, 7, 1, 5, 2, 2, 1),
			"resource":         nest(array, 2, 1, 1, 1),
			"scope":            nest(array, 2, 3, 1, 2, 1),
			"deprecated scope": nest(array, 2, 3, 1, 1000, 1),
			"metric metadata":  nest(array, 2, 12, 2, 2, 1),
			"exemplar":         nest(array, 2, 7, 8, 1, 9, 2, 2, 1),
			"JSON array":       attribute(`{"arrayValue":{"values":[`, `]}}`),
			"JSON map":         attribute(`{"kvlist_value":{"values":[{"key":"k","value":`, `}]}}`),
		} {
			media := mediaType
			if strings.HasPrefix(name, "JSON") {
				media = jsonType
			}
			h, _ := testProtocols(t)
			if w := sendTo(h, otlpPath, media, "", body); w.Code != status || strings.Contains(w.Body.String(), "nested") != (status == 400) {
				t.Errorf("%s, depth %d: status %d: %s", name, depth, w.Code, w.Body)
			}
		}
	}
}

func TestOTLPSizeLimits(t *testing.T) {
	const maxDecoded = 1 << 20
	for name, c := range map[string]struct {
		media  string
		body   []byte
		status int
		cause  string
	}{
		"points":      {mediaType, nest(bytes.Repeat([]byte{0x0a, 0}, maxDecoded/minPointBytes+1), 5, 2, 2, 1), 413, "data points;"},
		"JSON points": {jsonType, jsonGauge(strings.Repeat("{},", maxDecoded/minPointBytes) + "{}"), 413, "data points;"},
		"attributes":  {mediaType, nest(bytes.Repeat([]byte{0x3a, 0}, 400_000), 1, 5, 2, 2, 1), 413, "memory"},
		"buckets":     {mediaType, nest(make([]byte, 1_000_000), 2, 8, 1, 10, 2, 2, 1), 413, "memory"},
		// After the error, pdata would go on to read each ",x" of the string as a data point.
		"wrong type": {jsonType, jsonGauge(`{"attributes":[{"key":["` + strings.Repeat(",x", 400_000) + `"]}]}`), 400, "not a valid OTLP"},
	} {
		if _, err := scanOTLP(c.body, c.media, maxDecoded); err == nil {
			t.Errorf("%s: the scan accepts it", name)
		}
		o := testOptions(&sampleLog{})
		o.MaxDecodedBytes = maxDecoded
		if w := sendTo(testHandler(t, o), otlpPath, c.media, "", c.body); w.Code != c.status || !strings.Contains(w.Body.String(), c.cause) {
			t.Errorf("%s: status %d: %s", name, w.Code, w.Body)
		}
	}
}

// TestOTLPMemoryEstimate compares what is reserved with the heap that an unmarshalled request really occupies.
func TestOTLPMemoryEstimate(t *testing.T) {
	many := func(item []byte, path ...protowire.Number) []byte { return nest(bytes.Repeat(item, 20_000), path...) }
	mixed, rng := pmetric.NewMetrics(), rand.New(rand.NewPCG(1, 2))
	for range 500 {
		randomPoints(rng).ResourceMetrics().MoveAndAppendTo(mixed.ResourceMetrics())
	}
	for name, body := range map[string][]byte{
		"resources":   many(nest(nil, 1)),
		"scopes":      many(nest(nil, 2), 1),
		"metrics":     many(nest(nil, 7, 2), 2, 1),
		"numbers":     many(nest(nil, 1), 5, 2, 2, 1),
		"histograms":  many(nest(nil, 1), 9, 2, 2, 1),
		"exponential": many(nest(nil, 1), 10, 2, 2, 1),
		"summaries":   many(nest(nil, 6, 1), 11, 2, 2, 1),
		"exemplars":   many(nest(nil, 5), 1, 5, 2, 2, 1),
		"attributes":  many(nest([]byte("x"), 7, 2, 1), 1, 1),
		"entities":    many(nest(nil, 3, 3), 1, 1),
		"array":       many(nest([]byte("x"), 1, 1), 5, 2, 1, 1, 1),
		"buckets":     many([]byte{1}, 2, 8, 1, 10, 2, 2, 1),
		"mixed":       marshalOTLP(t, mixed, mediaType),
	} {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.GC() // Empties pools.
		runtime.ReadMemStats(&before)
		r := pmetricotlp.NewExportRequest()
		if err := r.UnmarshalProto(body); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		runtime.GC()
		runtime.ReadMemStats(&after)
		used := int64(after.HeapAlloc) - int64(before.HeapAlloc)
		for media, body := range map[string][]byte{mediaType: body, jsonType: marshalOTLP(t, r.Metrics(), jsonType)} {
			if estimate, err := scanOTLP(body, media, 32<<20); err != nil || estimate < used {
				t.Errorf("%s as %s: estimated %d bytes, used %d: %v", name, media, estimate, used, err)
			}
		}
	}
}

// TestOTLPRejectsSinglePoints checks that a bad data point costs no other, and counts once however many samples it has.
func TestOTLPRejectsSinglePoints(t *testing.T) {
	classic := func(r otlpRequest) pmetric.HistogramDataPoint {
		h := r.metric("h").SetEmptyHistogram()
		h.SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
		p := h.DataPoints().AppendEmpty()
		p.SetTimestamp(fromNow(0))
		p.ExplicitBounds().FromRaw([]float64{1, 2})
		p.BucketCounts().FromRaw([]uint64{0, 0, 0})
		return p
	}
	exponential := func(r otlpRequest) pmetric.ExponentialHistogramDataPoint {
		h := r.metric("e").SetEmptyExponentialHistogram()
		h.SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
		p := h.DataPoints().AppendEmpty()
		p.SetTimestamp(fromNow(0))
		return p
	}
	type points = pmetric.NumberDataPointSlice
	for cause, c := range map[string]struct {
		rejected int
		add      func(otlpRequest, points)
	}{
		"in the future":             {1, func(_ otlpRequest, g points) { addPoint(g, 3*time.Hour, 1) }},
		"time_unix_nano 0":          {1, func(_ otlpRequest, g points) { addPoint(g, 0, 1).SetTimestamp(0) }},
		"not in nanoseconds":        {1, func(_ otlpRequest, g points) { addPoint(g, 0, 1).SetTimestamp(pcommon.Timestamp(now.UnixMicro())) }},
		"cannot be translated":      {1, func(_ otlpRequest, g points) { addPoint(g, 0, 1).Attributes().PutStr("", "x") }},
		"empty name":                {2, func(r otlpRequest, _ points) { g := r.gauge(""); addPoint(g, 0, 1); addPoint(g, 1, 1) }},
		"delta temporality":         {2, func(r otlpRequest, _ points) { g := r.deltas("d"); addPoint(g, 0, 1); addPoint(g, 1, 1) }},
		"neither cumulative":        {1, func(r otlpRequest, _ points) { addPoint(r.metric("s").SetEmptySum().DataPoints(), 0, 1) }},
		"below the minimum":         {1, func(r otlpRequest, _ points) { exponential(r).SetScale(-5) }},
		"invalid_histogram":         {1, func(r otlpRequest, _ points) { exponential(r).SetCount(7) }},
		"4 invalid_labels":          {1, func(r otlpRequest, _ points) { classic(r).Attributes().PutStr("a", strings.Repeat("x", 20_000)) }},
		"1 invalid_labels":          {1, func(r otlpRequest, _ points) { exponential(r).Attributes().PutStr("a", "\xff") }},
		"resource attributes":       {0, func(r otlpRequest, _ points) { r.resource.PutStr("", "x") }},
		"has 1001 attributes; the ": {1, func(_ otlpRequest, g points) { putMany(addPoint(g, 0, 1).Attributes(), maxAttributes+1) }},
	} {
		store := &sampleLog{}
		o := testOptions(store)
		o.FutureLimit = 2 * time.Hour
		r := newOTLPRequest()
		r.resource.PutStr("service.instance.id", "1")
		g := r.gauge("g")
		addPoint(g, 0, 1)
		c.add(r, g)
		addPoint(g, time.Hour, 2)
		addPoint(r.gauge("last"), 0, 3)
		export(t, testHandler(t, o), r.Metrics, c.rejected, cause)
		wantLines(t, store.lines, `{__name__="g", instance="1"} 0 1`, `{__name__="g", instance="1"} 3600000 2`, `{__name__="last", instance="1"} 0 3`)
	}
}

func putMany(m pcommon.Map, n int) {
	for i := range n {
		m.PutInt(fmt.Sprint("k", i), 1)
	}
}

func TestOTLPBackfill(t *testing.T) {
	store := &sampleLog{}
	r := newOTLPRequest()
	r.resource.PutStr("service.name", "sensor")
	r.resource.PutStr("service.instance.id", "1")
	r.resource.PutStr("host.name", "a")
	g := r.gauge("g")
	for _, at := range []time.Duration{-365 * 24 * time.Hour, -time.Hour - time.Second, 0} {
		addPoint(g, at, 1)
	}
	export(t, testHandler(t, testOptions(store)), r.Metrics, 0, "")
	const info = `{__name__="target_info", host_name="a", instance="1", job="sensor"} `
	wantLines(t, store.lines,
		`{__name__="g", instance="1", job="sensor"} -31536000000 1`, `{__name__="g", instance="1", job="sensor"} -3601000 1`, `{__name__="g", instance="1", job="sensor"} 0 1`,
		info+"-31536000000 1", info+"-31535850000 1", info+"-3750000 1", info+"-3600000 1", info+"0 1")
}

func TestOTLPTargetInfoOfIdentifyingAttributes(t *testing.T) {
	store, r := &sampleLog{}, newOTLPRequest()
	o := testOptions(store)
	o.OTLP.Config.KeepIdentifyingResourceAttributes = true
	r.resource.PutStr("service.name", "a")
	addPoint(r.gauge("g"), 0, 2)
	export(t, testHandler(t, o), r.Metrics, 0, "")
	wantLines(t, store.lines, `{__name__="g", job="a"} 0 2`, `{__name__="target_info", job="a", service_name="a"} 0 1`)
}

// TestOTLPKeepsOrder checks that the later of two points in one millisecond wins, on a retry too.
func TestOTLPKeepsOrder(t *testing.T) {
	store := &sampleLog{}
	h, r := testHandler(t, testOptions(store)), newOTLPRequest()
	g := r.gauge("g")
	addPoint(g, 0, 1)
	addPoint(g, time.Microsecond, 2)
	for range 2 {
		export(t, h, r.Metrics, 0, "")
		wantLines(t, store.take(""), `{__name__="g"} 0 1`, `{__name__="g"} 0 2`)
	}
}

func TestOTLPDeltas(t *testing.T) {
	store := &sampleLog{}
	o, clock := testOptions(store), now
	o.OTLP.ConvertDelta, o.OTLP.MaxDeltaBytes, o.Now = true, 2*deltaSumBytes, func() time.Time { return clock }
	h := testHandler(t, o)
	delta := func(name string, second time.Duration, v float64) pmetric.Metrics {
		r := newOTLPRequest()
		addPoint(r.deltas(name), second*time.Second, v)
		return r.Metrics
	}
	export(t, h, delta("a", 1, 1), 0, "")
	export(t, h, delta("a", 2, math.NaN()), 1, "finite")
	export(t, h, delta("a", 3, 100), 0, "")
	export(t, h, delta("a", 2, 10), 1, "late")
	export(t, h, delta("a", 3, 100), 1, "duplicate")
	export(t, h, delta("a", 86400, 7), 1, "future") // It must not make the next one late.

	store.err = series.ErrOverload
	if w := sendTo(h, otlpPath, mediaType, "", marshalOTLP(t, delta("a", 4, 1000), mediaType)); w.Code != 503 {
		t.Errorf("status %d", w.Code)
	}
	store.err = nil
	export(t, h, delta("a", 4, 1000), 0, "")
	wantLines(t, store.take(""), `{__name__="a"} 1000 1`, `{__name__="a"} 3000 101`, `{__name__="a"} 4000 1101`)

	export(t, h, delta(strings.Repeat("x", 20_000), 1, 1), 1, "invalid_labels") // It must not take the last place.
	export(t, h, delta("b", 1, 1), 0, "")
	export(t, h, delta("c", 1, 1), 1, "memory for converting deltas is full")
	clock = clock.Add(deltaIdle + time.Minute)
	export(t, h, delta("c", 2, 2), 0, "")
	wantLines(t, store.take(""), `{__name__="b"} 1000 1`, `{__name__="c"} 2000 2`)
	if h.deltas.bytes != deltaSumBytes {
		t.Errorf("%d bytes for %d sums", h.deltas.bytes, len(h.deltas.sums))
	}
}

func TestOTLPHistogramDeltas(t *testing.T) {
	store := &sampleLog{}
	o := testOptions(store)
	o.OTLP.ConvertDelta = true
	h := testHandler(t, o)
	for i := range 2 {
		store.lines = nil
		r := newOTLPRequest()
		classic := r.metric("c").SetEmptyHistogram()
		classic.SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
		c := classic.DataPoints().AppendEmpty()
		c.SetTimestamp(fromNow(time.Duration(i) * time.Second))
		c.SetCount(3)
		c.ExplicitBounds().FromRaw([]float64{1})
		c.BucketCounts().FromRaw([]uint64{1, 2})
		exponential := r.metric("e").SetEmptyExponentialHistogram()
		exponential.SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
		e := exponential.DataPoints().AppendEmpty()
		e.SetTimestamp(c.Timestamp())
		e.SetScale(int32(1 - i))
		e.SetCount(3)
		e.SetSum(5)
		e.Positive().BucketCounts().FromRaw([]uint64{1, 2})
		export(t, h, r.Metrics, 0, "")
		export(t, h, r.Metrics, 2, "duplicate")
	}
	wantLines(t, store.lines, `{__name__="c_count"} 1000 6`, `{__name__="c_bucket", le="1"} 1000 2`, `{__name__="c_bucket", le="+Inf"} 1000 6`,
		`{__name__="e"} 1000 {count:6, sum:10, (1,2]:4, (2,4]:2}`)
}

func TestWithOTLPErrors(t *testing.T) {
	h := WithOTLPErrors(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		send(w, jsonType, http.StatusUnauthorized, []byte(`{"status":"error","error":"no token"}`), nil)
	}))
	var status spb.Status
	w := sendTo(h, otlpPath, jsonType, "", nil)
	if err := protojson.Unmarshal(w.Body.Bytes(), &status); err != nil || w.Code != 401 || status.Code != 16 || status.Message != "no token" {
		t.Errorf("status %d, %v: %s", w.Code, err, w.Body)
	}
	if w := sendTo(h, "/write", jsonType, "", nil); !strings.Contains(w.Body.String(), `"error":"no token"`) {
		t.Errorf("another path: %s", w.Body)
	}
}

// randomPoints returns valid metrics of all types from resources with an ID, less than one target_info interval apart.
func randomPoints(rng *rand.Rand) pmetric.Metrics {
	md := pmetric.NewMetrics()
	attributes := func(to pcommon.Map, names ...string) {
		for _, name := range names {
			switch rng.IntN(6) {
			case 0:
				to.PutEmptySlice(name).AppendEmpty().SetInt(rng.Int64N(2))
			case 1, 2:
				to.PutStr(name, fmt.Sprint("v", rng.IntN(2)))
			}
		}
	}
	for range 1 + rng.IntN(3) {
		rm := md.ResourceMetrics().AppendEmpty()
		attributes(rm.Resource().Attributes(), "service.name", "os.type", "region", "instance")
		rm.Resource().Attributes().PutStr("service.instance.id", fmt.Sprint("v", rng.IntN(2)))
		for range rng.IntN(3) {
			sm := rm.ScopeMetrics().AppendEmpty()
			sm.Scope().SetName(fmt.Sprint("scope", rng.IntN(2)))
			for range rng.IntN(5) {
				m := sm.Metrics().AppendEmpty()
				m.SetName([]string{"a.b", "target_info", "d_total", "1 ü"}[rng.IntN(4)])
				m.SetUnit([]string{"", "s", "1"}[rng.IntN(3)])
				next := randomMetric(rng, m)
				for range rng.IntN(4) {
					p := next()
					p.SetTimestamp(fromNow(-time.Duration(rng.IntN(3)) * time.Minute))
					p.SetFlags(pmetric.DefaultDataPointFlags.WithNoRecordedValue(rng.IntN(8) == 0))
					attributes(p.Attributes(), "x.y", "x_y", "le", "service.name")
				}
			}
		}
	}
	return md
}

type anyPoint interface {
	SetTimestamp(pcommon.Timestamp)
	SetFlags(pmetric.DataPointFlags)
	Attributes() pcommon.Map
}

// randomMetric gives m a type, and returns a function that adds a data point.
func randomMetric(rng *rand.Rand, m pmetric.Metric) func() anyPoint {
	temporality := pmetric.AggregationTemporality(1 + rng.IntN(2))
	switch rng.IntN(5) {
	case 0:
		m.SetEmptyHistogram().SetAggregationTemporality(temporality)
		return func() anyPoint {
			p, n := m.Histogram().DataPoints().AppendEmpty(), rng.IntN(3)
			if rng.IntN(2) == 0 {
				p.SetSum(rng.Float64())
			}
			p.SetCount(uint64(n + 1))
			p.ExplicitBounds().FromRaw([]float64{1, 2}[:n])
			p.BucketCounts().FromRaw([]uint64{1, 1, 1}[:n+1])
			return p
		}
	case 1:
		m.SetEmptyExponentialHistogram().SetAggregationTemporality(temporality)
		return func() anyPoint { return m.ExponentialHistogram().DataPoints().AppendEmpty() }
	case 2:
		m.SetEmptySummary()
		return func() anyPoint {
			p := m.Summary().DataPoints().AppendEmpty()
			for i := range rng.IntN(3) {
				p.QuantileValues().AppendEmpty().SetQuantile(float64(i))
			}
			return p
		}
	case 3:
		m.SetEmptySum().SetAggregationTemporality(temporality)
		return func() anyPoint {
			p := addPoint(m.Sum().DataPoints(), 0, rng.Float64())
			e := p.Exemplars().AppendEmpty()
			e.SetIntValue(1)
			e.SetSpanID(pcommon.SpanID{1})
			return p
		}
	}
	m.SetEmptyGauge()
	return func() anyPoint { return addPoint(m.Gauge().DataPoints(), 0, rng.Float64()) }
}

// prometheusLog is a sampleLog for Prometheus' own OTLP handler.
type prometheusLog struct{ sampleLog }

func (p *prometheusLog) AppenderV2(context.Context) storage.AppenderV2 { return p }
func (p *prometheusLog) Commit() error                                 { return nil }
func (p *prometheusLog) Rollback() error                               { return nil }

func (p *prometheusLog) Append(_ storage.SeriesRef, ls labels.Labels, _, t int64, v float64, h *histogram.Histogram, _ *histogram.FloatHistogram, _ storage.AppendV2Options) (storage.SeriesRef, error) {
	p.add(ls.String(), t, v, h)
	return 0, nil
}

// TestOTLPMatchesPrometheus also guards the assumption of how many samples the converter makes of each data point.
func TestOTLPMatchesPrometheus(t *testing.T) {
	rng := rand.New(rand.NewPCG(seed.For(t), 0))
	for range 300 {
		ours, theirs := &sampleLog{}, &prometheusLog{}
		o := testOptions(ours)
		c := &o.OTLP.Config
		c.ConvertHistogramsToNHCB, c.PromoteScopeMetadata, c.KeepIdentifyingResourceAttributes = rng.IntN(2) == 0, rng.IntN(2) == 0, rng.IntN(2) == 0
		c.PromoteResourceAttributes, o.OTLP.NativeDelta, o.TypeAndUnitLabels = []string{"region"}, true, rng.IntN(2) == 0
		reference := promremote.NewOTLPWriteHandler(slog.New(slog.DiscardHandler), prometheus.NewRegistry(), theirs,
			func() promconfig.Config { return promconfig.Config{OTLPConfig: *c} },
			promremote.OTLPOptions{NativeDelta: true, LookbackDelta: o.OTLP.LookbackDelta, EnableTypeAndUnitLabels: o.TypeAndUnitLabels})
		media := []string{mediaType, jsonType}[rng.IntN(2)]
		body := marshalOTLP(t, randomPoints(rng), media)
		for _, h := range []http.Handler{testHandler(t, o), reference} {
			if w := sendTo(h, otlpPath, media, "", body); w.Code != 200 || w.Body.Len() > len("{}") {
				t.Fatalf("status %d: %s", w.Code, w.Body)
			}
		}
		for i := range ours.lines {
			if !c.PromoteScopeMetadata { // Prometheus merges scopes that collide. The first one keeps its series.
				ours.lines[i] = strings.Replace(ours.lines[i], `, otel_scope_name="scope1"`, "", 1)
			}
		}
		if diff := cmp.Diff(theirs.lines, ours.lines); diff != "" {
			t.Fatalf("(-Prometheus +Herringbone):\n%s", diff)
		}
	}
}

// FuzzOTLP checks that no body causes a 5xx.
func FuzzOTLP(f *testing.F) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 5 {
		md := randomPoints(rng)
		f.Add(marshalOTLP(f, md, mediaType), false)
		f.Add(marshalOTLP(f, md, jsonType), true)
	}
	f.Fuzz(func(t *testing.T, body []byte, asJSON bool) {
		o := testOptions(&sampleLog{})
		o.OTLP.ConvertDelta = true
		r, w := httptest.NewRequest(http.MethodPost, otlpPath, bytes.NewReader(body)), httptest.NewRecorder()
		r.Header.Set("Content-Type", map[bool]string{false: mediaType, true: jsonType}[asJSON])
		if testHandler(t, o).ServeHTTP(w, r); w.Code >= 500 {
			t.Errorf("status %d: %s", w.Code, w.Body)
		}
	})
}

// TestOTLPScanRejectsAmbiguity covers input that pdata would read differently from the scan, or only in part.
func TestOTLPScanRejectsAmbiguity(t *testing.T) {
	group := slices.Concat(tag(15, Group), varintField(1, 0), nest(nil, 1), tag(15, end))
	for name, body := range map[string][]byte{
		"group":            group,
		"group in a point": nest(group, 1, 5, 2, 2, 1),
		"field number":     bytesField(1<<32|1, nil),
		"long varint":      slices.Concat(tag(15, varint), bytes.Repeat([]byte{0xff}, 9), []byte{0x7f}),
	} {
		if _, err := scanOTLP(body, mediaType, 1<<20); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	for _, body := range []string{`{}{"resourceMetrics":[]}`, `{"":1,"resourceMetrics":[]}`, `{"resourceMetrics":[{"":[]}`, `,"resourceMetrics":[]}`, "{}\x00"} {
		if _, err := scanOTLP([]byte(body), jsonType, 1<<20); err == nil {
			t.Errorf("%s: accepted", body)
		}
	}
}

// TestOTLPScanFindsErrorsOfPdata tries many values in every JSON field. pdata must accept whatever the scan accepts.
func TestOTLPScanFindsErrorsOfPdata(t *testing.T) {
	values := []string{
		`null`, `true`, `1`, `-1`, `1.5`, `4294967296`, `{}`, `[]`, `""`, `"x"`, `"1"`, `"-1"`, `"1.5"`, `"NaN"`, `"1e999"`, `"2147483648"`, `"4294967296"`,
		`"9223372036854775808"`, `"AA=="`, `"a\"b"`, `"0123456789abcdef"`, `"0123456789abcdeg"`, `"0123456789abcdef0123456789abcdef"`, `"AGGREGATION_TEMPORALITY_DELTA"`,
	}
	seen := map[*otlpMessage]bool{}
	var visit func(m *otlpMessage, before, after string)
	visit = func(m *otlpMessage, before, after string) {
		seen[m] = true
		fields := map[string]*otlpField{"keyStrindex": {}, "stringValueStrindex": {}} // In pdata, whatever the version of the schema.
		maps.Copy(fields, m.byName)
		for name, f := range fields {
			before, after := before+`{"`+name+`":`, "}"+after
			if f.repeated {
				before, after = before+"[", "]"+after
			}
			for _, v := range values {
				body := []byte(before + v + after + "\n")
				_, ours := scanOTLP(body, jsonType, 1<<20)
				if theirs := pmetricotlp.NewExportRequest().UnmarshalJSON(body); (ours == nil) != (theirs == nil) {
					t.Errorf("%s: scan: %v; pdata: %v", body, ours, theirs)
				}
			}
			if f.message != nil && !seen[f.message] {
				visit(f.message, before, after)
			}
		}
	}
	visit(otlpSchema, "", "")
}

// TestOTLPHugeLabels checks every text that can become a label. The converter panics on a label of 16 MiB.
func TestOTLPHugeLabels(t *testing.T) {
	huge := strings.Repeat("x", 16<<20)
	for name, add := range map[string]func(otlpRequest){
		"attribute": func(r otlpRequest) { addPoint(r.gauge("g"), 0, 1).Attributes().PutStr("a", huge) },
		"array": func(r otlpRequest) {
			addPoint(r.gauge("g"), 0, 1).Attributes().PutEmptySlice("a").AppendEmpty().SetStr(strings.Repeat("\x01", 3<<20))
		},
		"metric name": func(r otlpRequest) { addPoint(r.gauge(huge), 0, 1) },
		"resource":    func(r otlpRequest) { r.resource.PutStr("service.name", huge); addPoint(r.gauge("g"), 0, 1) },
		"scope": func(r otlpRequest) {
			r.ResourceMetrics().At(0).ScopeMetrics().At(0).Scope().SetName(huge)
			addPoint(r.gauge("g"), 0, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			store, bad, good := &sampleLog{}, newOTLPRequest(), newOTLPRequest()
			add(bad)
			addPoint(good.gauge("ok"), 0, 1)
			good.ResourceMetrics().MoveAndAppendTo(bad.ResourceMetrics())
			o := testOptions(store)
			o.OTLP.Config.PromoteScopeMetadata = true
			export(t, testHandler(t, o), bad.Metrics, 1, "the limit is 1048576")
			wantLines(t, store.lines, `{__name__="ok"} 0 1`)
		})
	}
}

// The stored series of a delta histogram keep their sums when another of its series is rejected.
func TestOTLPDeltaHistogramStoredInPart(t *testing.T) {
	store := &sampleLog{}
	o := testOptions(store)
	o.OTLP.ConvertDelta = true
	configure(t, o.Pipeline, pipeline.Settings{RelabelCacheBytes: 1 << 20, RelabelRules: rules(t,
		"[{source_labels: [le], regex: '1', target_label: long, replacement: "+strings.Repeat("x", 20_000)+"}]")})
	h := testHandler(t, o)
	for i := range 2 {
		r := newOTLPRequest()
		m := r.metric("h").SetEmptyHistogram()
		m.SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
		p := m.DataPoints().AppendEmpty()
		p.SetTimestamp(fromNow(time.Duration(i) * time.Second))
		p.SetCount(5)
		p.ExplicitBounds().FromRaw([]float64{1})
		p.BucketCounts().FromRaw([]uint64{2, 3})
		export(t, h, r.Metrics, 1, "invalid_labels")
	}
	wantLines(t, store.take("h_count"), `{__name__="h_count"} -1 0`, `{__name__="h_count"} 0 5`, `{__name__="h_count"} 1000 10`)
	if len(h.deltas.sums) != 2 {
		t.Errorf("%d sums for 2 stored series", len(h.deltas.sums))
	}
}

func TestOTLPDeltaMemoryAmongTenants(t *testing.T) {
	o, tenant := testOptions(&sampleLog{}), series.Tenant("a")
	o.Tenant = func(*http.Request) (series.Tenant, error) { return tenant, nil }
	o.OTLP.ConvertDelta, o.OTLP.MaxDeltaBytes = true, 4*deltaSumBytes
	h := testHandler(t, o)
	five := func(second time.Duration) pmetric.Metrics {
		r := newOTLPRequest()
		for i := range 5 {
			addPoint(r.deltas(fmt.Sprint("m", i)), second*time.Second, 1)
		}
		return r.Metrics
	}
	export(t, h, five(1), 1, "is full")
	tenant = "b"
	export(t, h, five(1), 3, "is full") // It gets an equal share.
	tenant = "a"
	export(t, h, five(2), 1, "is full") // Existing sums continue.
	h.forgetTenant("a")
	if held := h.deltas.byTenant; held["a"] != 0 || held["b"] == 0 {
		t.Errorf("bytes held after deleting tenant a: %v", held)
	}
}

func TestOTLPDeltaHistogramSumNotFinite(t *testing.T) {
	store := &sampleLog{}
	o := testOptions(store)
	o.OTLP.ConvertDelta = true
	r := newOTLPRequest()
	m := r.metric("e").SetEmptyExponentialHistogram()
	m.SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
	for i, sum := range []float64{2, math.NaN(), math.Inf(1), math.Inf(-1), 2} {
		p := m.DataPoints().AppendEmpty()
		p.SetTimestamp(fromNow(time.Duration(i) * time.Second))
		p.SetCount(1)
		p.SetSum(sum)
		p.Positive().BucketCounts().FromRaw([]uint64{1})
	}
	export(t, testHandler(t, o), r.Metrics, 3, "not a finite number")
	wantLines(t, store.lines, `{__name__="e"} -1 {count:0, sum:0}`, `{__name__="e"} 0 {count:1, sum:2, (1,2]:1}`, `{__name__="e"} 4000 {count:2, sum:4, (1,2]:2}`)
}

func TestOTLPPointWithoutValue(t *testing.T) {
	store, r := &sampleLog{}, newOTLPRequest()
	sum := r.metric("s").SetEmptySum()
	sum.SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
	sum.DataPoints().AppendEmpty().SetTimestamp(fromNow(0))
	r.gauge("g").AppendEmpty().SetTimestamp(fromNow(0))
	stale := r.gauge("stale").AppendEmpty()
	stale.SetTimestamp(fromNow(0))
	stale.SetFlags(pmetric.DefaultDataPointFlags.WithNoRecordedValue(true))
	addPoint(r.gauge("zero"), 0, 0)
	export(t, testHandler(t, testOptions(store)), r.Metrics, 2, "has no value")
	wantLines(t, store.lines, `{__name__="stale"} 0 NaN`, `{__name__="zero"} 0 0`)
}

func TestOTLPBucketIndexRange(t *testing.T) {
	for _, c := range []struct {
		scale, offset int32
		valid         bool
	}{
		{0, math.MaxInt32, false}, {0, math.MaxInt32 - 2, false}, {0, math.MinInt32, false},
		{0, -1076, false}, {0, -1075, true}, {0, 1023, true}, {0, 1024, false},
		{-4, -68, true}, {-4, 63, true}, {-4, 64, false},
		{20, 1<<30 - 1, true}, {20, 1 << 30, false}, {30, math.MaxInt32, false}, {30, math.MinInt32, true},
	} {
		for _, negative := range []bool{false, true} {
			t.Run(fmt.Sprint(c, negative), func(t *testing.T) {
				o := testOptions(&sampleLog{})
				o.OTLP.ConvertDelta = true
				r := newOTLPRequest()
				m := r.metric("e").SetEmptyExponentialHistogram()
				m.SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
				if c.valid && c.offset < 0 { // FloatHistogram.Add omits buckets below the zero threshold.
					m.SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
				}
				for i, offset := range []int32{-5, c.offset, 0} {
					p := m.DataPoints().AppendEmpty()
					p.SetTimestamp(fromNow(time.Duration(i) * time.Second))
					p.SetScale(c.scale)
					p.SetCount(2)
					p.SetSum(1)
					buckets := p.Positive()
					if negative {
						buckets = p.Negative()
					}
					buckets.SetOffset(offset)
					buckets.BucketCounts().FromRaw([]uint64{1, 1})
				}
				if c.valid {
					export(t, testHandler(t, o), r.Metrics, 0, "")
				} else {
					export(t, testHandler(t, o), r.Metrics, 1, "outside the float64 range")
				}
			})
		}
	}
}

func TestOTLPDeltasAreUndoneAfterPanic(t *testing.T) {
	store := &recorder{before: func(*series.Batch) (*series.Written, error) { panic("broken store") }}
	o := testOptions(store)
	o.OTLP.ConvertDelta = true
	h, r := testHandler(t, o), newOTLPRequest()
	addPoint(r.deltas("a"), 0, 5)
	func() {
		defer func() {
			if recover() == nil {
				t.Error("the write did not panic")
			}
		}()
		sendTo(h, otlpPath, mediaType, "", marshalOTLP(t, r.Metrics, mediaType))
	}()
	store.before = nil
	export(t, h, r.Metrics, 0, "") // The retry is not a duplicate.
}
