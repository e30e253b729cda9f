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
)

func TestSelectedQuantilesEqualThoseOfPrometheus(t *testing.T) {
	t.Parallel()
	g := &generator{Rand: seed.Rand(t)}
	n := 0.0
	for range tier.Size(1, 5, 100) {
		for name, value := range map[string]func() float64{
			"noise":               g.NormFloat64,
			"a constant":          func() float64 { return 0.1 },
			"a subnormal":         func() float64 { return math.SmallestNonzeroFloat64 },
			"small integers":      func() float64 { return float64(g.IntN(3) - 1) },
			"a counter":           func() float64 { n++; return n },
			"a sawtooth":          func() float64 { n++; return -math.Mod(n, 50) - 1 },
			"infinities":          func() float64 { return 1 / float64(g.IntN(4)) },
			"NaN":                 func() float64 { return math.Sqrt(g.NormFloat64() + 1) },
			"zeros of both signs": func() float64 { return math.Copysign(0, g.NormFloat64()) },
		} {
			m, _ := g.irregular(value)
			j := newJudge(t, m, 1_000_000, false)
			for _, window := range []string{"10s", "1m", "6m"} { // They overlap too little to share their work.
				q := question{
					text:  "quantile_over_time(time() % 11 / 10, x[" + window + "])",
					start: time.Unix(300, 0), end: time.Unix(3600, 0), step: 100 * time.Second,
				}
				result, err := runSteps(t.Context(), t, m, q.text, 1, q.step)
				reference, parseErr := j.query(q)
				if err != nil || parseErr != nil {
					t.Fatal(err, parseErr)
				}
				got, want := result.(prom.Matrix), reference.Exec(t.Context()).Value.(prom.Matrix)
				samePoint := func(a, b prom.FPoint) bool { return a.T == b.T && same(a.F, b.F) }
				if !slices.EqualFunc(got, want, func(a, b prom.Series) bool { return slices.EqualFunc(a.Floats, b.Floats, samePoint) }) {
					t.Fatalf("%s, %v:\ngot  %v\nwant %v", name, q, got, want)
				}
			}
		}
	}
}

func TestQuantilesOfOrdinaryValuesAreNotSorted(t *testing.T) {
	var samples series.Samples
	for at := range int64(101) {
		samples.AppendFloat(at+1, float64(at*37%101), 0)
	}
	sorting := func(*Windows, labels.Labels, []float64) error {
		t.Error("the window was sorted")
		return nil
	}
	reader := newWindowReader(Places{Steps: 1, Step: 1, Length: 101}, selectingQuantiles([]float64{0.75}, sorting), t.Context().Err)
	var r Row
	if err := computeRow(reader, &r, &samples, make([]float64, 1)); err != nil || !slices.Equal(r.Values, []float64{75}) {
		t.Errorf("got %v, %v, want 75", r.Values, err)
	}
}
