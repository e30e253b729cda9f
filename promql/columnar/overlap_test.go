package columnar

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// irregular returns an hour of one series x with gaps, and its samples.
func (g *generator) irregular(value func() float64) (*seriestest.Memory, *series.Samples) {
	m, b, samples := &seriestest.Memory{}, &series.Batch{}, &series.Samples{}
	for at := g.Int64N(900_000); at < 3600_000; at += 1 + g.Int64N(5000) {
		v := value()
		b.Samples = append(b.Samples, series.Sample{T: at, V: v})
		samples.AppendFloat(at, v, 0)
		if g.IntN(500) == 0 {
			at += g.Int64N(900_000)
		}
	}
	g.append(m, b, series.Entry{Key: series.AppendKey(nil, labels.FromStrings("__name__", "x")), Samples: int32(len(b.Samples))})
	return m, samples
}

func TestOverlappingWindowsAgreeWithPrometheus(t *testing.T) {
	t.Parallel()
	g := &generator{Rand: seed.Rand(t)}
	rarely := func(rare func() float64) func() float64 {
		return func() float64 {
			if g.IntN(200) == 0 {
				return rare()
			}
			return g.NormFloat64()
		}
	}
	sums, deviations := []string{"sum_over_time(", "avg_over_time("}, []string{"stddev_over_time(", "stdvar_over_time("}
	both := slices.Concat(sums, deviations)
	functions := slices.Concat(both, []string{"min_over_time(", "max_over_time(", "quantile_over_time(time() % 11 / 10, ", "quantile_over_time(2, "})
	kinds := []struct {
		name    string
		value   func() float64
		rounded []string
	}{
		{"small integers", func() float64 { return float64(g.IntN(9) - 3) }, deviations},
		{"a constant", func() float64 { return 0.1 }, sums},
		{"noise on a large value", func() float64 { return 1e12 + g.Float64() }, both},
		{"spikes", rarely(func() float64 { return 1e40 * g.NormFloat64() }), both},
		{"special values", rarely(g.odd), both},
		{"a rare NaN", rarely(math.NaN), both},
		{"mostly NaN", func() float64 { return math.Sqrt(g.NormFloat64() - 2.5) }, both},
		{"infinities", rarely(func() float64 { return math.Inf(g.IntN(2) - 1) }), both},
		{"zeros of both signs", func() float64 { return math.Copysign(0, g.NormFloat64()+2.8) }, nil},
	}
	for _, kind := range slices.Repeat(kinds, tier.Size(1, 10, 200)) {
		m, samples := g.irregular(kind.value)
		j := newJudge(t, m, 1_000_000, false)
		for _, function := range functions {
			q := question{text: function + "x[10m])", start: time.Unix(300, 0), end: time.Unix(3600, 0), step: time.Duration(4+g.IntN(100)) * time.Second}
			value, err := runSteps(t.Context(), t, m, q.text, 1, q.step)
			reference, parseErr := j.query(q)
			if err != nil || parseErr != nil {
				t.Fatal(err, parseErr)
			}
			got, want := value.(prom.Matrix)[0].Floats, reference.Exec(t.Context()).Value.(prom.Matrix)[0].Floats
			agree := func(a, b prom.FPoint) bool {
				from, to := samples.Range(b.T-599_999, b.T)
				magnitude := max(maxOf(samples.Values[from:to]), -minOf(samples.Values[from:to]))
				if function == "stdvar_over_time(" {
					magnitude *= math.Sqrt(b.F)
				}
				mayRound := slices.Contains(kind.rounded, function) && !math.IsInf(b.F, 0)
				return a.T == b.T && (same(a.F, b.F) || mayRound && math.Abs(a.F-b.F) <= 1e-12*magnitude)
			}
			if !slices.EqualFunc(got, want, agree) {
				t.Fatalf("%s, %v:\ngot  %v\nwant %v", kind.name, q, got, want)
			}
		}
	}
}

// A range of a day at steps of ten minutes, over a week of one sample per minute.
func TestOverlappingWindowsShareTheirWork(t *testing.T) {
	const minute, day = 60_000, 1440
	var samples series.Samples
	for i := range int64(8 * day) {
		samples.AppendFloat((i+1)*minute, 0.1, 0)
	}
	compute := func(f windowFunction) []float64 {
		p := Places{Steps: 7 * day / 10, Step: 10 * minute, Length: day * minute}
		var r Row
		if err := computeRow(newWindowReader(p, f, func() error { return nil }), &r, &samples, make([]float64, p.Steps)); err != nil {
			t.Fatal(err)
		}
		return slices.Compact(r.Values)
	}
	noResult := func(*Windows, labels.Labels, []float64) error { return nil }
	for name, want := range map[string]float64{"sum": 144, "avg": 0.1, "min": 0.1, "max": 0.1, "stddev": 0, "stdvar": 0, "quantile": 0.1} {
		if got := compute(withSharing(name+"_over_time", [][]float64{make([]float64, day)}, noResult)); !slices.Equal(got, []float64{want}) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	visited := 0
	compute(combining(func(values []float64) float64 { visited += len(values); return 0 }, math.Max, math.Abs))
	if visited > 2*samples.Len() {
		t.Errorf("%d samples were visited %d times", samples.Len(), visited)
	}
}

func TestOneOddValueKeepsWindowsShared(t *testing.T) {
	places := Places{Steps: 900, Step: 10, Length: 1000} // Each sample is in 100 windows.
	for _, c := range []struct {
		odd      float64
		separate int
	}{{math.NaN(), 0}, {math.Inf(1), 0}, {math.Inf(-1), 0}, {1e300, 100}, {math.Copysign(0, -1), 100}} {
		var samples series.Samples
		for at := range int64(10_000) {
			samples.AppendFloat(at, 0.1, 0)
		}
		samples.Values[5000] = c.odd
		for _, name := range []string{"sum", "avg", "min", "max", "stddev", "stdvar", "quantile"} {
			separate := 0
			count := overTime(func([]float64) float64 { separate++; return 0 })(nil)
			f := withSharing(name+"_over_time", [][]float64{make([]float64, places.Steps)}, count)
			if err := computeRow(newWindowReader(places, f, t.Context().Err), &Row{}, &samples, make([]float64, places.Steps)); err != nil {
				t.Fatal(err)
			}
			if separate != c.separate {
				t.Errorf("%s with one %v: %d windows were computed separately, want %d", name, c.odd, separate, c.separate)
			}
		}
	}
}
