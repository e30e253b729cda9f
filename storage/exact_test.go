package storage

import (
	"fmt"
	"math"
	"slices"
	"testing"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

func exactNames(t *testing.T, source series.Source, minT, maxT int64, limit int) (names []string) {
	t.Helper()
	for _, ls := range selectLabels(t, source, series.Query{MinT: minT, MaxT: maxT, Limit: limit, NoSamples: true, Exact: true}) {
		names = append(names, ls.Get("__name__"))
	}
	return names
}

// Sparse series are in files and in the memory of two shards, and some of their samples are overwritten or deleted.
func TestExactLookupListsOnlySeriesWithSamples(t *testing.T) {
	t.Parallel()
	const times = 1000
	rng := seeded(t)
	stores := apart(t, newRig(t, func(o *Options) { o.BlockSeries = 4 }), 2)
	model := map[string][]int64{}
	for round := range 5 {
		for i := range 30 {
			name, written := fmt.Sprintf("m%02d", i), []int64{0, times} // So that the index shows each series at all times.
			for range rng.IntN(1 + i*i/4) {
				written = append(written, rng.Int64N(times))
			}
			slices.Sort(written)
			if _, err := stores[i%2].Append(t.Context(), tenant, floats(name, slices.Compact(slices.Clone(written))...)); err != nil {
				t.Fatal(err)
			}
			model[name] = append(model[name], written...)
		}
		var err error
		switch round {
		case 1, 3:
			err = stores[round/2].FlushLocal(t.Context())
		case 2, 4:
			name, from := fmt.Sprintf("m%02d", 20+round), rng.Int64N(times/2)
			_, err = stores[0].Delete(t.Context(), tenant, from, from+times/4, []*promlabels.Matcher{equal("__name__", name)})
			model[name] = slices.DeleteFunc(model[name], func(at int64) bool { return from <= at && at <= from+times/4 })
		}
		if err != nil {
			t.Fatal(err)
		}
		for range 100 {
			minT := rng.Int64N(times)
			maxT, limit := minT+rng.Int64N(1+rng.Int64N(times/5)), []int{0, 0, 1, 5}[rng.IntN(4)]
			var want []string
			for name, written := range model {
				if slices.ContainsFunc(written, func(at int64) bool { return minT <= at && at <= maxT }) {
					want = append(want, name)
				}
			}
			count := len(want)
			if limit > 0 {
				count = min(count, limit)
			}
			got := exactNames(t, stores[rng.IntN(len(stores))], minT, maxT, limit)
			if len(got) != count || slices.ContainsFunc(got, func(name string) bool { return !slices.Contains(want, name) }) {
				t.Fatalf("round %d, from %d to %d: got %q, want %d of %q", round, minT, maxT, got, count, want)
			}
		}
	}
}

func TestExactLookupOfDownsampledSeries(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	at := func(minutes int64) int64 { return aggOrigin + minutes*minute }
	r.append(floats("m", at(1), at(61), at(62), at(121), at(181)))
	r.flush()
	r.aggregate(firstDay, 1, 5*minute, true, func() {})
	r.delete(at(120), at(125), equal("__name__", "m"))
	for name, c := range map[string]struct {
		minT, maxT int64
		listed     bool
	}{
		"always":                     {math.MinInt64, math.MaxInt64, true},
		"in a gap":                   {at(2), at(60), false},
		"around an interval":         {at(30), at(90), true},
		"start of an interval":       {at(30), at(61), true},
		"empty rest of an interval":  {at(63), at(90), false},
		"around a deleted aggregate": {at(90), at(150), false},
	} {
		if got := exactNames(t, r.store, c.minT, c.maxT, 0); (len(got) > 0) != c.listed {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestExactLookupReadsOnlyWhatTheIndexCannotProve(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	var regular, withGap []int64
	for i := range int64(100_000) {
		regular, withGap = append(regular, i*100), append(withGap, i*100+i/99_000*5_000_000)
	}
	r.append(floats("regular", regular...))
	r.append(floats("with_gap", withGap...))
	r.flush()
	for name, c := range map[string]struct {
		metric        string
		minT, maxT    int64
		listed, reads bool
	}{
		"has the first sample":      {"with_gap", -5, 5, true, false},
		"is longer than all gaps":   {"regular", 5_001, 5_201, true, false},
		"has the bounds of a page":  {"with_gap", 3_000_000, 7_000_000, true, false},
		"is shorter than a gap":     {"regular", 5_050, 5_100, true, true},
		"is in the gap of a series": {"with_gap", 11_000_000, 12_000_000, false, true},
	} {
		trace := new(series.Trace)
		q := series.Query{Matchers: []*promlabels.Matcher{equal("__name__", c.metric)}, MinT: c.minT, MaxT: c.maxT, NoSamples: true, Exact: true}
		set, err := r.store.Select(series.WithTrace(t.Context(), trace), tenant, q)
		if err != nil {
			t.Fatal(err)
		}
		listed := set.Next()
		if err := set.Close(); err != nil {
			t.Fatal(err)
		}
		if f := trace.Figures(); listed != c.listed || (f.PagesRead+f.PagesCached > 0) != c.reads {
			t.Errorf("a range that %s: listed is %t, after %+v", name, listed, f)
		}
	}
}
