package block

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/series"
)

// checkPresence compares what a file says of each series with its samples. known is
// whether the file has a presence index.
func checkPresence(t *testing.T, f written, all []one, known bool) {
	t.Helper()
	refs := allRefs(&f.open(t).File)
	if len(refs) != len(all) {
		t.Fatalf("%d series, want %d", len(refs), len(all))
	}
	said := 0
	for i, r := range refs {
		s := all[i].s
		stale, ok := r.Presence.EndsStale()
		if ok != (known && s.Histograms == nil) {
			t.Fatalf("%v: whether its end is known: %v", r.Labels(), ok)
		}
		if ok && stale != s.IsStale(s.Len()-1) {
			t.Errorf("%v: it ends stale: %v", r.Labels(), stale)
		}
		for current := int64(1); current < 1<<40; current *= 3 {
			if r.Presence.Continuous(current) {
				said++
				if at, gap := gapIn(s, current); gap {
					t.Errorf("%v is said to be continuous for %d ms; at %d it is not", r.Labels(), current, at)
				}
			}
		}
	}
	if known && said == 0 {
		t.Error("no series is said to be continuous")
	}
}

// gapIn finds a time before the last sample without a current one.
func gapIn(s *series.Samples, current int64) (at int64, found bool) {
	for i := range s.Len() - 1 {
		if s.IsStale(i) || s.Times[i+1]-s.Times[i] > current {
			return s.Times[i], true
		}
	}
	return 0, false
}

// Long series come in parts: what is between them counts as well.
func TestPresenceOfParts(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	o := Options{Labels: []string{"id"}, PageRows: 10}
	for range 300 {
		s, at := &series.Samples{}, int64(1000)
		for range 1 + rng.IntN(12) {
			v := 1.0
			if rng.IntN(12) == 0 {
				v = math.Float64frombits(value.StaleNaN)
			}
			s.AppendFloat(at, v, 0)
			at += 1 + rng.Int64N(15_000)
			if rng.IntN(20) == 0 {
				at += 1_000_000
			}
		}
		ls := labels.FromStrings("__name__", "x", "id", "1")
		var parts []one
		for from := 0; from < s.Len(); {
			part, to := &series.Samples{}, from+1+rng.IntN(s.Len()-from)
			part.AppendRange(s, from, to)
			parts, from = append(parts, one{ls, part}), to
		}
		f, whole := write(t, o, parts), write(t, o, []one{{ls, s}})
		got, want := allRefs(&f.open(t).File)[0].Presence, allRefs(&whole.open(t).File)[0].Presence
		if got != want {
			t.Fatalf("times %v: in %d parts %08b, whole %08b", s.Times, len(parts), got, want)
		}
		if at, gap := gapIn(s, 16_384); gap == got.Continuous(16_384) {
			t.Errorf("times %v, gap %v at %d: %08b", s.Times, gap, at, got)
		}
	}
}
