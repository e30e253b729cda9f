package engine

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	prom "github.com/prometheus/prometheus/promql"

	"herringbone/internal/seed"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// patchyMatrix has stretches of gaps, histograms, and constant and changing floats.
func patchyMatrix(rng *rand.Rand, steps stepRange, step int64) (m prom.Matrix) {
	values := []float64{0, math.Copysign(0, -1), math.NaN(), math.Float64frombits(value.StaleNaN), math.Inf(1), 0.1}
	for i := range 6 {
		s := prom.Series{Metric: labels.FromStrings("i", fmt.Sprint(i)), DropName: i%2 == 0}
		kind, v, stretch := "gap", 0.0, 1+rng.IntN(30)
		for t := steps.first; t <= steps.last; t += step {
			if rng.IntN(stretch) == 0 {
				kind = []string{"gap", "histogram", "constant", "changing"}[rng.IntN(4)]
			}
			switch kind {
			case "histogram":
				s.Histograms = append(s.Histograms, prom.HPoint{T: t, H: &histogram.FloatHistogram{Sum: rng.Float64()}})
			case "changing":
				v = values[rng.IntN(len(values))]
				fallthrough
			case "constant":
				s.Floats = append(s.Floats, prom.FPoint{T: t, F: v})
			}
		}
		m = append(m, s)
	}
	return cutMatrix(m, steps)
}

func cutMatrix(m prom.Matrix, steps stepRange) (out prom.Matrix) {
	for _, s := range m {
		s.Floats, s.Histograms = pointsWithin(s.Floats, steps, floatTime), pointsWithin(s.Histograms, steps, histogramTime)
		if len(s.Floats)+len(s.Histograms) > 0 {
			out = append(out, s)
		}
	}
	return out
}

func exactText(m prom.Matrix) (lines []string) {
	for _, s := range m {
		lines = append(lines, fmt.Sprint(s.Metric, s.DropName, s.Histograms))
		for _, p := range s.Floats {
			lines = append(lines, fmt.Sprint(p.T, math.Float64bits(p.F)))
		}
	}
	return lines
}

func TestCompactResultsKeepEveryBit(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	for range 300 {
		step, start := 1+rng.Int64N(60_000), rng.Int64N(4e12)-2e12
		whole := stepRange{start, start + rng.Int64N(60)*step}
		old, current := patchyMatrix(rng, whole, step), patchyMatrix(rng, whole, step)
		var reused []stepRange
		var all, fresh []prom.Matrix
		for at := start; at <= whole.last; {
			steps := stepRange{at, at + rng.Int64N(25)*step}
			switch rng.IntN(4) {
			case 0: // Not requested.
			case 1:
				fresh, all = append(fresh, cutMatrix(current, steps)), append(all, cutMatrix(current, steps))
			default:
				reused, all = append(reused, steps), append(all, cutMatrix(old, steps))
			}
			at = steps.last + step
		}
		cached := compact(old, step)
		e, want := newExpansion(cached, reused, join(fresh)), join(all)
		if got := exactText(e.matrix()); !slices.Equal(got, exactText(want)) {
			t.Fatal(cmp.Diff(exactText(want), got))
		}
		if e.samples != want.TotalSamples() || e.bytes < sizeOf(want) {
			t.Fatalf("predicted %d samples and %d bytes, got %d and %d", e.samples, e.bytes, want.TotalSamples(), sizeOf(want))
		}
	}
}

func TestCompactResultSize(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		changeEvery, distance, maxBytes int64
	}{
		"constant":        {changeEvery: 1000, distance: 1, maxBytes: 128},
		"one change":      {changeEvery: 500, distance: 1, maxBytes: 128},
		"always changing": {changeEvery: 1, distance: 1, maxBytes: 8_500},
		"isolated points": {changeEvery: 1, distance: 2, maxBytes: 13_000},
	} {
		const step = 15_000
		var s prom.Series
		for i := range int64(1000) {
			s.Floats = append(s.Floats, prom.FPoint{T: i * c.distance * step, F: float64(i / c.changeEvery)})
		}
		if compact(prom.Matrix{s}, step).bytes > c.maxBytes {
			t.Errorf("%s: 1000 points need more than %d bytes", name, c.maxBytes)
		}
	}
}

func longCacheQuery(t *testing.T, expr string) *cacheQuery {
	return &cacheQuery{Tenants: series.TenantSet{"t"}, Expr: parse(t, expr), End: 100_000, Step: 10, Lookback: time.Minute, MaxSamples: 1e6}
}

func TestCachedResultReservesItsExpandedSize(t *testing.T) {
	t.Parallel()
	s, q := &script{}, longCacheQuery(t, "up")
	c := NewResults(s, 1<<20, nil)
	evaluate := s.answers(new([]string), nil)
	first, _, err := c.Answer(t.Context(), q, evaluate)
	if err != nil {
		t.Fatal(err)
	}
	memoryBudget, err := budget.NewBudget(budget.BudgetOptions{Size: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	size := sizeOf(first.Matrix)
	for limit, want := range map[int64]error{size: nil, size - 1: series.ErrLimit} {
		memory := memoryBudget.Open()
		memory.SetLimit(limit, func(int64) error { return series.ErrLimit })
		if _, _, err := c.Answer(budget.WithReservation(t.Context(), memory), q, evaluate); !errors.Is(err, want) {
			t.Errorf("%d bytes with a limit of %d: got %v, want %v", size, limit, err, want)
		}
		memory.Close()
	}
}

func TestLargeConstantResultIsNotCached(t *testing.T) {
	t.Parallel()
	s := &script{}
	_, report, err := NewResults(s, 4000, nil).Answer(t.Context(), longCacheQuery(t, "up"), s.answers(new([]string), nil))
	if err != nil || !errors.Is(report.NotStored, errTooLarge) {
		t.Errorf("got %+v and %v, want a result that is too large for the cache", report, err)
	}
}

func TestIdleResultsAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &script{}
		c := NewResults(s, 1<<20, nil)
		isCached := func(expr string) bool {
			_, report, err := c.Answer(t.Context(), longCacheQuery(t, expr), s.answers(new([]string), nil))
			if err != nil {
				t.Fatal(err)
			}
			return report.Kept > 0
		}
		isCached("refreshed")
		isCached("idle")
		time.Sleep(time.Minute)
		isCached("refreshed")
		c.DropIdle(time.Now())
		if !isCached("refreshed") || isCached("idle") {
			t.Error("want only the refreshed result to stay")
		}
		c.DropIdle(time.Now().Add(time.Second))
		if entries, bytes := c.use(); entries != 0 || bytes != 0 {
			t.Errorf("%d entries with %d bytes are left", entries, bytes)
		}
	})
}
