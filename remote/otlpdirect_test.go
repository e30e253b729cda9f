package remote

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/otlptranslator"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/series"
)

// otlpOptionsOf derives every setting that affects the conversion from some bits.
func otlpOptionsOf(bits uint16) Options {
	next := func() bool {
		set := bits&1 != 0
		bits >>= 1
		return set
	}
	o := DefaultOptions()
	o.Now = func() time.Time { return now }
	c := &o.OTLP.Config
	c.TranslationStrategy = []otlptranslator.TranslationStrategyOption{
		otlptranslator.UnderscoreEscapingWithSuffixes, otlptranslator.UnderscoreEscapingWithoutSuffixes,
		otlptranslator.NoUTF8EscapingWithSuffixes, otlptranslator.NoTranslation,
	}[bits>>14]
	for _, setting := range []*bool{
		&c.PromoteAllResourceAttributes, &c.KeepIdentifyingResourceAttributes, &c.PromoteScopeMetadata, &c.ConvertHistogramsToNHCB,
		&c.LabelNameUnderscoreSanitization, &c.LabelNamePreserveMultipleUnderscores, &o.TypeAndUnitLabels, &o.OTLP.ConvertDelta,
	} {
		*setting = next()
	}
	o.OTLP.NativeDelta = next() && !o.OTLP.ConvertDelta
	if listed := []string{"region", "service.name", "x.y", "le", "_"}; c.PromoteAllResourceAttributes {
		c.IgnoreResourceAttributes = listed
	} else if next() {
		c.PromoteResourceAttributes = listed
	}
	return o
}

func testConversion(o Options) *otlpConversion {
	h, d := &handler{opts: o, deltas: newDeltaSums(o)}, &decoder{}
	d.reset(bounds{}, now.UnixMilli(), o.FutureLimit, 0, func(int64) error { return nil })
	return h.newOTLPConversion(d, series.DefaultTenant)
}

// conversionResult lists everything that a conversion passes on.
func conversionResult(c *otlpConversion) (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	b := &c.decoder.batch
	for _, e := range b.Entries {
		add("series %q %d %d %d, point %d", e.Key, e.Samples, e.Histograms, e.Exemplars, e.CheckedPoint)
	}
	for i, s := range b.Samples {
		add("sample %d %d %x from %v", s.Start, s.T, math.Float64bits(s.V), c.sampleSources[i])
	}
	for i, h := range b.Histograms {
		add("histogram %d %d %v from %v", h.Start, h.T, h.H, c.histogramSources[i])
	}
	for _, e := range b.Exemplars {
		add("exemplar %v %d %v", e.Labels, e.T, e.V)
	}
	for _, m := range b.Metadata {
		add("metadata %+v", m)
	}
	for _, r := range c.decoder.setAside.Rejected {
		add("rejected %v %d", r.Reason, r.Count)
	}
	add("%d rejected data points", c.rejectedPoints())
	return lines
}

// compareWithConverter converts a protobuf request as usual, and with pdata and Prometheus' converter alone.
func compareWithConverter(t *testing.T, body []byte, settings uint16) {
	t.Helper()
	buffer := bytes.Clone(body)
	metrics, plain, err := unmarshalOTLP(buffer, mediaType)
	whole := pmetricotlp.NewExportRequest()
	if wantErr := whole.UnmarshalProto(body); (err == nil) != (wantErr == nil) {
		t.Fatalf("request %q: error %v, but %v from pdata", body, err, wantErr)
	}
	if err != nil {
		return
	}
	direct, oracle := testConversion(otlpOptionsOf(settings)), testConversion(otlpOptionsOf(settings))
	oracle.convertsAll = true
	if err := errors.Join(direct.convert(t.Context(), metrics, plain), oracle.convert(t.Context(), whole.Metrics(), nil)); err != nil {
		t.Fatal(err)
	}
	clear(buffer) // The next request reuses it.
	if got, want := conversionResult(direct), conversionResult(oracle); !slices.Equal(got, want) {
		t.Fatalf("settings %016b, request %q\n(-converter +direct):\n%s", settings, body, cmp.Diff(want, got))
	}
}

// otlpGenerator makes requests that exercise every label rule.
type otlpGenerator struct {
	*rand.Rand
	unusualEvery int // One in so many attribute maps has names that are reserved, invalid or likely to collide.
}

func (g otlpGenerator) text(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g otlpGenerator) float() float64 {
	choices := []float64{0, math.Copysign(0, -1), 0.005, 1, 2, 2.5, -3, 1e21, math.Inf(1), math.NaN()}
	return choices[g.IntN(len(choices))]
}

func (g otlpGenerator) attributes(to pcommon.Map, names ...string) {
	if g.IntN(g.unusualEvery) == 0 {
		for range 3 {
			names = append(names, g.text("x.y", "x_y", "x..y", "x#y", "job", "instance", "le", "region", "name", "trace_id", "service#name", "in#tance",
				"__name__", "__type__", "__unit__", "otel.scope.name", "otel_scope_version", "", "_", "\xffa"))
		}
	}
	if g.IntN(4) == 0 {
		g.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	}
	for _, name := range names {
		switch g.IntN(13) {
		case 0, 1:
		case 2:
			to.PutInt(name, g.Int64N(1000)-500)
		case 3:
			to.PutDouble(name, g.float())
		case 4:
			to.PutEmptySlice(name).AppendEmpty().SetBool(true)
		case 5:
			to.PutEmpty(name)
		case 6:
			to.PutBool(name, g.IntN(2) == 0)
		default:
			to.PutStr(name, g.text("a", "b", "", strings.Repeat("ü", 60+g.IntN(8))))
		}
	}
}

func (g otlpGenerator) exemplars(to pmetric.ExemplarSlice) {
	for range g.IntN(6) - 2 {
		e := to.AppendEmpty()
		e.SetTimestamp(fromNow(-time.Duration(g.IntN(1e9))))
		e.SetTraceID(pcommon.TraceID{byte(g.IntN(3))})
		e.SetSpanID(pcommon.SpanID{byte(g.IntN(3))})
		e.SetDoubleValue(g.float())
		if g.IntN(2) == 0 {
			e.SetIntValue(g.Int64N(3))
		}
		g.attributes(e.FilteredAttributes(), "u.v")
	}
}

func (g otlpGenerator) point(p startedPoint, names []string) {
	p.SetTimestamp(fromNow(-time.Duration(g.Int64N(int64(10 * time.Minute)))))
	p.SetStartTimestamp([]pcommon.Timestamp{0, fromNow(-time.Hour), math.MaxUint64 - 1e9}[g.IntN(3)])
	p.SetFlags(pmetric.DefaultDataPointFlags.WithNoRecordedValue(g.IntN(8) == 0))
	if g.IntN(20) == 0 {
		p.SetTimestamp(0)
	}
	g.attributes(p.Attributes(), slices.Clone(names)...)
	switch p := p.(type) {
	case pmetric.NumberDataPoint:
		p.SetDoubleValue(g.float())
		if g.IntN(2) == 0 {
			p.SetIntValue(g.Int64())
		}
		g.exemplars(p.Exemplars())
	case pmetric.HistogramDataPoint:
		for range g.IntN(3) {
			p.ExplicitBounds().Append(g.float())
		}
		for range g.IntN(3) {
			p.BucketCounts().Append(g.Uint64N(3))
		}
		g.exemplars(p.Exemplars())
	}
}

func randomOTLPBody(t testing.TB, rng *rand.Rand) []byte {
	g := otlpGenerator{Rand: rng, unusualEvery: 1 << rng.IntN(5)}
	md := pmetric.NewMetrics()
	pointNames := []string{"x.y", "Upper", "_under", "instance", "9lives", "k__k", "job"}[:g.IntN(8)]
	for range 1 + g.IntN(2) {
		rm := md.ResourceMetrics().AppendEmpty()
		g.attributes(rm.Resource().Attributes(), []string{"service.name", "service.instance.id", "service.namespace", "region", "os.type"}[:g.IntN(6)]...)
		for range 1 + g.IntN(2) {
			sm := rm.ScopeMetrics().AppendEmpty()
			sm.Scope().SetName(g.text("", "http", "rpc"))
			sm.Scope().SetVersion(g.text("", "1.0"))
			sm.SetSchemaUrl(g.text("", "schema"))
			g.attributes(sm.Scope().Attributes(), "a.b")
			for range g.IntN(5) {
				m := sm.Metrics().AppendEmpty()
				m.SetName(g.text("a.b", "a.b", "target_info", "d_total", "1 ü", "_", ""))
				m.SetUnit(g.text("", "s", "1", "By/s", "{item}", "µ s"))
				m.SetDescription(g.text("", "Help.", "\xff"))
				nextPoint := randomMetric(rng, m)
				if m.Type() == pmetric.MetricTypeSum {
					m.Sum().SetIsMonotonic(g.IntN(2) == 0)
				}
				for range g.IntN(4) {
					g.point(nextPoint().(startedPoint), pointNames)
				}
			}
		}
	}
	// Senders can repeat an attribute name, but the API of pdata cannot.
	body := bytes.ReplaceAll(marshalOTLP(t, md, mediaType), []byte("\x03x#y"), []byte("\x03x.y"))
	body = bytes.ReplaceAll(body, []byte("in#tance"), []byte("instance"))
	return bytes.ReplaceAll(body, []byte("service#name"), []byte("service.name"))
}

// silenceConverter discards the line that the converter logs for each overwritten label. The test must not be parallel.
func silenceConverter(t testing.TB) {
	previous := log.Writer()
	log.SetOutput(io.Discard)
	t.Cleanup(func() { log.SetOutput(previous) })
}

func TestOTLPDirectMatchesConverter(t *testing.T) {
	silenceConverter(t)
	rng := seed.Rand(t)
	for range tier.Size(500, 3000, 50_000) {
		body := randomOTLPBody(t, rng)
		if _, _, err := unmarshalOTLP(bytes.Clone(body), mediaType); err != nil {
			t.Fatal(err)
		}
		compareWithConverter(t, body, uint16(rng.Uint32()))
	}
}

func TestOTLPDirectExceedsItsCaches(t *testing.T) {
	t.Parallel()
	r := newOTLPRequest()
	for i := range maxCachedNames + 2 {
		addPoint(r.gauge(fmt.Sprint("g.", i)), 0, 1).Attributes().PutStr(fmt.Sprint("a.", i), "v")
	}
	p := serviceMetric(r.metric("h"), pmetric.MetricTypeHistogram)().(pmetric.HistogramDataPoint)
	p.SetTimestamp(fromNow(0))
	for i := range len(otlpKeys{}.bounds) {
		p.ExplicitBounds().Append(float64(100 + i))
		p.BucketCounts().Append(0)
	}
	compareWithConverter(t, marshalOTLP(t, r.Metrics, mediaType), 0)
}

func FuzzOTLPDirect(f *testing.F) {
	silenceConverter(f)
	rng := rand.New(rand.NewPCG(1, 2))
	for range 20 {
		f.Add(randomOTLPBody(f, rng), uint16(rng.Uint32()))
	}
	f.Fuzz(func(t *testing.T, body []byte, settings uint16) {
		if _, err := scanOTLP(body, mediaType, 1<<20); err == nil {
			compareWithConverter(t, body, settings)
		}
	})
}

// countingAppender counts the samples that come from Prometheus' converter.
type countingAppender struct {
	storage.AppenderV2
	samples int
}

func (a *countingAppender) Append(ref storage.SeriesRef, ls labels.Labels, start, t int64, v float64, h *histogram.Histogram, fh *histogram.FloatHistogram, o storage.AppendV2Options) (storage.SeriesRef, error) {
	a.samples++
	return a.AppenderV2.Append(ref, ls, start, t, v, h, fh, o)
}

func TestOTLPCommonTypesBypassConverter(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	metricsOf := func(md pmetric.Metrics) pmetric.MetricSlice {
		return md.ResourceMetrics().At(0).ScopeMetrics().At(0).Metrics()
	}
	for range 20 {
		md := serviceMetrics(pmetric.MetricTypeGauge, 1, 2, 2)
		for _, kind := range []pmetric.MetricType{pmetric.MetricTypeExponentialHistogram, pmetric.MetricTypeSum, pmetric.MetricTypeHistogram} {
			metricsOf(serviceMetrics(kind, 1, 2, 2)).MoveAndAppendTo(metricsOf(md))
		}
		c := testConversion(otlpOptionsOf(uint16(rng.Uint32())))
		converted := &countingAppender{AppenderV2: c}
		c.converter.Reset(converted)
		if err := c.convert(t.Context(), md, nil); err != nil {
			t.Fatal(err)
		}
		if b := &c.decoder.batch; converted.samples != len(b.Histograms) || len(b.Samples) == 0 {
			t.Fatalf("the converter made %d samples, want the %d native histograms and none of the %d floats", converted.samples, len(b.Histograms), len(b.Samples))
		}
	}
}
