package promql

import (
	"bytes"
	"math"
	"testing"

	jsoniter "github.com/json-iterator/go"
	"github.com/prometheus/prometheus/model/exemplar"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"

	"herringbone/internal/seed"
)

// TestStreamedStrings compares the short ways of writing strings and label sets with what
// the encoder of Prometheus' API writes.
func TestStreamedStrings(t *testing.T) {
	rng := seed.Rand(t)
	pieces := []string{"a", "job", " ", "~", "\x7f", "\n", `"`, `\`, "<", ">", "&", "ü", "\u2028", "\xff", "\x00", "http://x/y?z=1"}
	random := func() (text string) {
		for range rng.IntN(5) {
			text += pieces[rng.IntN(len(pieces))]
		}
		return text
	}
	for range 5_000 {
		text, ls := random(), labels.FromStrings(random(), random(), random(), random())
		if got, want := written(func(s jsonStream) { s.data([]string{text}) }), written(func(s jsonStream) { s.WriteVal([]string{text}) }); got != want {
			t.Fatalf("%q is written %s, not %s", text, got, want)
		}
		if got, want := written(func(s jsonStream) { s.labels(&ls) }), written(func(s jsonStream) { s.WriteVal(ls) }); got != want {
			t.Fatalf("%v are written %s, not %s", ls, got, want)
		}
	}
}

func written(write func(jsonStream)) string {
	var b bytes.Buffer
	s := jsonStream{jsoniter.NewStream(jsoniter.ConfigCompatibleWithStandardLibrary, &b, 64)}
	write(s)
	_ = s.Flush() // Into memory.
	return b.String()
}

// TestStreamedSeries compares the text of a series with what the encoder of Prometheus' API writes.
func TestStreamedSeries(t *testing.T) {
	rng := seed.Rand(t)
	edges := []float64{0, 0.5, 1, 1e-6, 1e15, 1 << 53, 1 << 63, 1e21, math.MaxFloat64, math.SmallestNonzeroFloat64, math.Inf(1), math.NaN()}
	for range 500 {
		one := prom.Series{Metric: labels.FromStrings("job", "a")}
		var v float64
		for range rng.IntN(40) {
			switch edge := edges[rng.IntN(len(edges))]; rng.IntN(7) {
			case 0:
				v = edge
			case 1:
				v = math.Nextafter(edge, math.Inf(rng.IntN(2)-1))
			case 2:
				v = math.Float64frombits(rng.Uint64())
			case 3:
				v = float64(rng.Int64() >> rng.IntN(64))
			case 4:
				v = -v
			} // Otherwise the value repeats.
			times := []int64{rng.Int64N(4e9) * 1000, rng.Int64() >> rng.IntN(64), -rng.Int64N(5000), 1.8e12 + rng.Int64N(2e7), 1e12 - rng.Int64N(2), 1e13 - rng.Int64N(2)}
			one.Floats = append(one.Floats, prom.FPoint{T: times[rng.IntN(len(times))], F: v})
		}
		if got, want := written(func(s jsonStream) { s.series(&one) }), written(func(s jsonStream) { s.WriteVal(one) }); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
}

// TestStreamedExemplars compares the text of exemplars with what the encoder of Prometheus' API writes.
func TestStreamedExemplars(t *testing.T) {
	found := []exemplar.QueryResult{
		{SeriesLabels: labels.FromStrings("__name__", "a", "path", "<\"ü\">"), Exemplars: []exemplar.Exemplar{
			{Labels: labels.FromStrings("trace_id", "a&b"), Value: 0.25, Ts: 1_700_000_000_001, HasTs: true},
			{Value: math.Inf(-1), Ts: -1500, HasTs: true},
		}},
		{SeriesLabels: labels.FromStrings("__name__", "b"), Exemplars: []exemplar.Exemplar{{Value: math.NaN(), HasTs: true}}},
	}
	if !streamable(found) {
		t.Error("exemplars are encoded in memory")
	}
	if got, want := written(func(s jsonStream) { s.data(found) }), written(func(s jsonStream) { s.WriteVal(found) }); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
