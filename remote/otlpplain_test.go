package remote

import (
	"bytes"
	"slices"
	"testing"

	"go.opentelemetry.io/collector/pdata/pmetric"
	"google.golang.org/protobuf/encoding/protowire"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

// plainBody returns a request with plain gauges, sums and explicit histograms around an exponential histogram, in each of two resources.
func plainBody(t *testing.T) []byte {
	md := serviceMetrics(pmetric.MetricTypeGauge, 2, 1, 2)
	for _, rm := range md.ResourceMetrics().All() {
		for _, kind := range []pmetric.MetricType{pmetric.MetricTypeExponentialHistogram, pmetric.MetricTypeSum, pmetric.MetricTypeHistogram} {
			serviceMetrics(kind, 1, 1, 2).ResourceMetrics().At(0).ScopeMetrics().MoveAndAppendTo(rm.ScopeMetrics())
		}
	}
	return marshalOTLP(t, md, mediaType)
}

func TestOTLPPlainMetricsBypassPdata(t *testing.T) {
	t.Parallel()
	metrics, plain, err := unmarshalOTLP(plainBody(t), mediaType)
	if err != nil || len(plain) != 2 || metrics.MetricCount() != 8 || metrics.DataPointCount() != 4 {
		t.Fatalf("pdata has %d data points, want only the 4 exponential histograms: %v", metrics.DataPointCount(), err)
	}
	for _, q := range plain {
		if len(q) != 4 || len(q[0].points) != 2 || q[1] != nil || len(q[2].points) != 2 || len(q[3].points) != 2 {
			t.Errorf("plain metrics: %v", q)
		}
	}
}

// One changed byte gives other field numbers, wire types, lengths and names. The result or the error must be that of pdata.
func TestOTLPPlainMetricsWithChangedByte(t *testing.T) {
	silenceConverter(t)
	rng, original := seed.Rand(t), plainBody(t)
	for range tier.Size(300, 3000, 100_000) {
		body := bytes.Clone(original)
		body[rng.IntN(len(body))] = byte(rng.IntN(1 << (1 + rng.IntN(8))))
		if _, err := scanOTLP(body, mediaType, 1<<20); err == nil {
			compareWithConverter(t, body, uint16(rng.Uint32()))
		}
	}
}

// pdata's API cannot produce these encodings.
func TestOTLPPlainMetricsInUnusualEncodings(t *testing.T) {
	t.Parallel()
	number := func(field byte, v uint64) []byte {
		return protowire.AppendFixed64([]byte{field}, v)
	}
	attribute := func(name string, value ...[]byte) []byte {
		return nest(slices.Concat(nest([]byte(name), 1), nest(slices.Concat(value...), 2)), 7)
	}
	text := nest([]byte("v"), 1)
	point := func(fields ...[]byte) []byte {
		return nest(slices.Concat(number(tagPointTime, uint64(fromNow(0))), number(tagPointInt, 1), slices.Concat(fields...)), 1)
	}
	metric := func(data ...[]byte) []byte {
		return nest(slices.Concat(nest([]byte("m"), 1), slices.Concat(data...)), 2)
	}
	gauge := func(points ...[]byte) []byte { return nest(slices.Concat(points...), fieldGauge) }
	scope := func(data ...[]byte) []byte { return nest(metric(data...), 2) }
	histogram := func(points ...[]byte) []byte {
		return scope(nest(slices.Concat([]byte{tagTemporality, 2}, slices.Concat(points...)), fieldHistogram))
	}
	buckets := func(fields ...[]byte) []byte {
		return nest(slices.Concat(number(tagPointTime, uint64(fromNow(0))), number(tagHistogramCount, 9), slices.Concat(fields...)), 1)
	}
	counts, bounds := nest(protowire.AppendFixed64(nil, 3), 6), nest(protowire.AppendFixed64(nil, 1<<62), 7)
	ordinary := scope(gauge(point(attribute("ordinary", text))))
	for name, resource := range map[string][]byte{
		"two gauges":            scope(gauge(point(attribute("a", text))), gauge(point())),
		"a summary follows":     scope(gauge(point()), nest(nil, fieldSummary)),
		"two values":            scope(gauge(point(number(tagPointDouble, 2)))),
		"two attribute values":  scope(gauge(point(attribute("a", text, []byte{tagIntValue, 1})))),
		"a repeated attribute":  scope(gauge(point(attribute("a", text), attribute("a", text)))),
		"names collide midway":  slices.Concat(scope(gauge(point(), point(attribute("a.b", text), attribute("a_b", text)), point())), ordinary),
		"lists in parts":        histogram(buckets(counts, bounds, counts, bounds)),
		"an unpacked count":     histogram(buckets(number(6<<3|fixed64, 3), bounds)),
		"fewer fields follow":   histogram(buckets(counts, bounds, number(tagHistogramSum, 1), number(tagHistogramMax, 2)), buckets()),
		"a long tag":            scope(gauge(point(), slices.Concat([]byte{tagDataPoint | 0x80, 0}, point(attribute("a", text))[1:]))),
		"only a former scope":   nest(metric(gauge(point())), 1000),
		"a former scope before": slices.Concat(nest(metric(gauge(point())), 1000), ordinary),
	} {
		t.Run(name, func(t *testing.T) {
			body := slices.Concat(nest(resource, 1), nest(ordinary, 1))
			if _, _, err := unmarshalOTLP(bytes.Clone(body), mediaType); err != nil {
				t.Fatal(err)
			}
			compareWithConverter(t, body, 0)
		})
	}
}

// With its value first, an attribute takes the general path of the scan.
func TestOTLPScanOfStringAttributes(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	for range 200 {
		name, value := nest(make([]byte, rng.IntN(70)), 1), nest(make([]byte, rng.IntN(70)), 1, 2)
		usual, err := scanOTLP(nest(slices.Concat(name, value), 1, 1, 1), mediaType, 1<<20)
		general, generalErr := scanOTLP(nest(slices.Concat(value, name), 1, 1, 1), mediaType, 1<<20)
		if usual != general || err != nil || generalErr != nil {
			t.Fatalf("%q %q: estimated %d bytes (%v), want %d (%v)", name, value, usual, err, general, generalErr)
		}
	}
}

// The next request reuses the body, and the translations.
func TestOTLPTranslationsOutliveTheBody(t *testing.T) {
	t.Parallel()
	body := plainBody(t)
	metrics, plain, err := unmarshalOTLP(body, mediaType)
	if err != nil {
		t.Fatal(err)
	}
	c := testConversion(otlpOptionsOf(3 << 14)) // Without translation, a label name is the attribute's own string.
	if err := c.convert(t.Context(), metrics, plain); err != nil {
		t.Fatal(err)
	}
	clear(body)
	if got := c.keys.translations.labels["http.route"]; got != "http.route" {
		t.Errorf("the cached name is %q", got)
	}
}
