package remote

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"

	"herringbone/storage/seed"
)

// randomPoints are metrics whose names and attributes come again in other requests.
func randomPoints(rng *rand.Rand) pmetric.Metrics {
	md := pmetric.NewMetrics()
	attributes := func(to pcommon.Map, names ...string) {
		for _, name := range names {
			switch rng.IntN(6) {
			case 0:
				to.PutInt(name, int64(rng.IntN(2)))
			case 1, 2:
				to.PutStr(name, fmt.Sprint("v", rng.IntN(2)))
			}
		}
	}
	for range 1 + rng.IntN(3) {
		rm := md.ResourceMetrics().AppendEmpty()
		attributes(rm.Resource().Attributes(), "service.name", "service.instance.id", "os.type", "region")
		for range rng.IntN(3) {
			sm := rm.ScopeMetrics().AppendEmpty()
			sm.Scope().SetName(fmt.Sprint("scope", rng.IntN(2)))
			for range rng.IntN(5) {
				m := sm.Metrics().AppendEmpty()
				m.SetName([]string{"a.b", "c", "d_total", "1 ü", ""}[rng.IntN(5)])
				m.SetUnit([]string{"", "s", "1"}[rng.IntN(3)])
				var points pmetric.NumberDataPointSlice
				switch rng.IntN(6) {
				case 0:
					h := m.SetEmptyHistogram()
					h.SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
					p := h.DataPoints().AppendEmpty()
					p.SetTimestamp(pcommon.NewTimestampFromTime(now))
					p.SetCount(3)
					p.BucketCounts().FromRaw([]uint64{1, 2})
					p.ExplicitBounds().FromRaw([]float64{1})
					continue
				case 1, 2:
					s := m.SetEmptySum()
					s.SetIsMonotonic(rng.IntN(2) == 0)
					s.SetAggregationTemporality(pmetric.AggregationTemporality(rng.IntN(3)))
					points = s.DataPoints()
				default:
					points = m.SetEmptyGauge().DataPoints()
				}
				for range rng.IntN(5) {
					p := points.AppendEmpty()
					p.SetTimestamp(pcommon.NewTimestampFromTime(now.Add(time.Duration(rng.IntN(3)-3) * time.Minute)))
					if rng.IntN(2) == 0 {
						p.SetStartTimestamp(pcommon.NewTimestampFromTime(now.Add(-time.Hour)))
					}
					attributes(p.Attributes(), "x.y", "x_y", "le", "service.name")
					switch rng.IntN(8) {
					case 0:
						p.SetFlags(pmetric.DefaultDataPointFlags.WithNoRecordedValue(true))
					case 1:
						p.Exemplars().AppendEmpty().SetIntValue(1)
					case 2: // No value.
					case 3, 4:
						p.SetIntValue(int64(rng.IntN(100)))
					default:
						p.SetDoubleValue(rng.Float64())
					}
				}
			}
		}
	}
	return md
}

// TestKnownPoints: what is remembered of points never changes what is stored, or answered.
func TestKnownPoints(t *testing.T) {
	rng := seed.Rand(t)
	fast, slow := &recorder{}, &recorder{}
	o := testOptions(fast)
	o.OTLP.Config.PromoteResourceAttributes = []string{"region"}
	h := testHandler(t, o)
	o.Pipeline = testPipeline(slow)
	plain := testHandler(t, o)
	plain.points = nil
	stored := func(r *recorder) (all content) {
		for _, b := range r.batches {
			all.Series, all.Metadata = append(all.Series, b.Series...), append(all.Metadata, b.Metadata...)
		}
		r.batches = nil
		slices.Sort(all.Series)
		slices.Sort(all.Metadata)
		all.Metadata = slices.Compact(all.Metadata)
		return all
	}
	known := 0
	for range 3000 {
		body, err := pmetricotlp.NewExportRequestFromMetrics(randomPoints(rng)).MarshalProto()
		if err != nil {
			t.Fatal(err)
		}
		if rng.IntN(20) == 0 { // Damaged.
			body = body[:rng.IntN(len(body)+1)]
		}
		got, want := sendTo(h, "/v1/metrics", mediaType, "", body), sendTo(plain, "/v1/metrics", mediaType, "", body)
		if got.Code != want.Code || got.Body.String() != want.Body.String() {
			t.Fatalf("%x: status %d %q, want %d %q", body, got.Code, got.Body, want.Code, want.Body)
		}
		gotContent, wantContent := stored(fast), stored(slow)
		if diff := cmp.Diff(wantContent, gotContent); diff != "" {
			t.Fatalf("%x (-translated +known):\n%s", body, diff)
		}
		known += len(gotContent.Series)
	}
	if len(h.points.of) < 100 || known < 2*len(h.points.of) {
		t.Errorf("%d series are known after %d samples", len(h.points.of), known)
	}
}

// FuzzOTLP: whatever comes after points that are known, it is answered as without them, and without a 5xx.
func FuzzOTLP(f *testing.F) {
	rng := rand.New(rand.NewPCG(1, 2))
	var seeds [][]byte
	for range 10 {
		body, err := pmetricotlp.NewExportRequestFromMetrics(randomPoints(rng)).MarshalProto()
		if err != nil {
			f.Fatal(err)
		}
		seeds = append(seeds, body)
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		h, plain := testHandler(t, testOptions(&recorder{})), testHandler(t, testOptions(&recorder{}))
		plain.points = nil
		for _, known := range seeds[:3] {
			sendTo(h, "/v1/metrics", mediaType, "", known)
		}
		got, want := sendTo(h, "/v1/metrics", mediaType, "", body), sendTo(plain, "/v1/metrics", mediaType, "", body)
		if got.Code != want.Code || got.Code >= 500 {
			t.Errorf("status %d %q, want %d %q", got.Code, got.Body, want.Code, want.Body)
		}
	})
}
