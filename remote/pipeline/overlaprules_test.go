package pipeline

import (
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/series"
)

// afterImport returns the timestamps that are stored after importing some in batches of a size.
func afterImport(stored, imported []int64, size int) []int64 {
	for batch := range slices.Chunk(imported, size) {
		covered := Covered(stored, batch)
		stored = slices.Clone(stored)
		for i, t := range batch {
			if covered == nil || !covered[i] {
				stored = append(stored, t)
			}
		}
		slices.Sort(stored)
		stored = slices.Compact(stored)
	}
	return stored
}

// without returns the elements of a that b lacks. b is sorted.
func without(a, b []int64) []int64 {
	return slices.DeleteFunc(slices.Clone(a), func(t int64) bool {
		_, found := slices.BinarySearch(b, t)
		return found
	})
}

// scrapeTimes returns the timestamps of scrapes from to to-1, each up to jitter late.
func scrapeTimes(r *rand.Rand, from, to int, interval, phase, jitter int64) []int64 {
	var times []int64
	for k := from; k < to; k++ {
		times = append(times, int64(k)*interval+phase+r.Int64N(jitter+1))
	}
	return times
}

func TestCoveredMergesTwoReplicas(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	for range tier.Size(500, 2000, 50_000) {
		interval := []int64{1000, 15_000, 60_000}[r.IntN(3)]
		jitter := r.Int64N(2) * r.Int64N(interval/20)
		// One replica starts late, ends early and has a gap. The other has every scrape.
		partial := scrapeTimes(r, 20+r.IntN(20), 100+r.IntN(20), interval, r.Int64N(interval), jitter)
		gap := 10 + r.IntN(20)
		partial = slices.Delete(partial, gap, gap+r.IntN(20))
		complete := scrapeTimes(r, 0, 140, interval, r.Int64N(interval), jitter)
		for _, order := range [][2][]int64{{partial, complete}, {complete, partial}} {
			stored, imported := order[0], order[1]
			got := afterImport(stored, imported, len(imported))
			if lost := without(stored, got); len(lost) > 0 {
				t.Fatalf("stored samples are gone: %v", lost)
			}
			for i := 1; i < len(got); i++ {
				// A longer distance would leave room for a scrape that is 3/4 of an interval from both sides.
				if d := got[i] - got[i-1]; 4*d < 3*(interval-jitter) || 2*d > 5*(interval+jitter) {
					t.Fatalf("interval %d, jitter %d: samples at %d and %d\nstored %v\nimported %v", interval, jitter, got[i-1], got[i], stored, imported)
				}
			}
			if got[0] > complete[0] || got[len(got)-1] < complete[len(complete)-1] {
				t.Fatalf("the result covers only %d to %d", got[0], got[len(got)-1])
			}
			// Jitter lets the first import change the median, and with it the fate of a sample at the threshold.
			if again := afterImport(got, imported, len(imported)); jitter == 0 && !slices.Equal(again, got) {
				t.Fatalf("a repeated import added %v", without(again, got))
			}
		}
	}
}

// splitAtRandom gives each timestamp to the second list with a probability, and otherwise to the first. Both get a shared fraction.
func splitAtRandom(r *rand.Rand, all []int64, late, shared float64) (first, second []int64) {
	for _, at := range all {
		isLate, isShared := r.Float64() < late, r.Float64() < shared
		if !isLate || isShared {
			first = append(first, at)
		}
		if isLate || isShared {
			second = append(second, at)
		}
	}
	return first, second
}

// withMissedScrapes removes up to a twentieth of the timestamps.
func withMissedScrapes(r *rand.Rand, times []int64) []int64 {
	missed := r.Float64() / 20
	return slices.DeleteFunc(times, func(int64) bool { return r.Float64() < missed })
}

// Out-of-order blocks, and receivers that each lack some samples, have parts of one scraped series.
func TestCoveredLosesNothingOfOneSource(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	for range tier.Size(500, 2000, 50_000) {
		all := scrapeTimes(r, 0, 480, 15_000, r.Int64N(15_000), r.Int64N(1500))
		if r.IntN(2) == 0 { // The interval and the phase change.
			all = append(all, scrapeTimes(r, 0, 120, 60_000, all[len(all)-1]+1+r.Int64N(60_000), r.Int64N(1500))...)
		}
		all = withMissedScrapes(r, all)
		first, second := splitAtRandom(r, all, 0.05+0.85*r.Float64(), float64(r.IntN(2))*r.Float64()/2)
		for _, got := range [][]int64{afterImport(first, second, len(all)), afterImport(second, first, len(all))} {
			if lost := without(all, got); len(lost) > 0 {
				t.Fatalf("lost %v\nof %v\nand %v", lost, first, second)
			}
		}
	}
}

func TestCoveredKeepsIrregularSeries(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	for range tier.Size(200, 1000, 20_000) {
		all := make([]int64, 100)
		for i := 1; i < len(all); i++ {
			all[i] = all[i-1] + 1 + r.Int64N(1<<r.IntN(20))
		}
		got := afterImport(nil, all, 1+r.IntN(len(all)))
		if got = afterImport(got, all, 1+r.IntN(len(all))); !slices.Equal(got, all) {
			t.Fatalf("lost %v of %v", without(all, got), all)
		}
	}
}

func TestCoveredKeepsConsecutiveBlocksInAnyOrder(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	for range tier.Size(200, 1000, 20_000) {
		all := make([]int64, 100)
		for i := 1; i < len(all); i++ {
			all[i] = all[i-1] + 1 + r.Int64N(60_000)
		}
		size := []int{2, 5, 20, 50}[r.IntN(4)]
		blocks := slices.Collect(slices.Chunk(all, size))
		got := all[len(all)-r.IntN(40):] // From dual writing.
		for _, n := range r.Perm(len(blocks)) {
			got = afterImport(got, blocks[n], size)
		}
		if !slices.Equal(got, all) {
			t.Fatalf("lost %v of %v", without(all, got), all)
		}
	}
}

func TestCoveredCases(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ stored, imported, want []int64 }{
		"a gap of one scrape is filled":          {[]int64{0, 100, 300, 400}, []int64{1, 101, 201, 301}, []int64{0, 100, 201, 300, 400}},
		"three quarters of a step is far enough": {[]int64{0, 100, 200}, []int64{75, 175, 275}, []int64{0, 100, 200, 275}},
		"slightly less is not":                   {[]int64{0, 100, 200}, []int64{74, 174, 274}, []int64{0, 100, 200}},
		"the shorter interval is the step":       {[]int64{0, 400, 800}, []int64{10, 110, 210, 310, 410}, []int64{0, 110, 210, 310, 400, 800}},
		"a coarser import adds nothing":          {[]int64{0, 100, 200, 300, 400, 500}, []int64{50, 250, 450}, []int64{0, 100, 200, 300, 400, 500}},
		"two imported samples are covered":       {[]int64{0, 100, 200}, []int64{1, 101}, []int64{0, 100, 200}},
		"one imported sample is covered":         {[]int64{0, 100, 200}, []int64{1}, []int64{0, 100, 200}},
		"one imported sample fills a gap":        {[]int64{0, 100, 300}, []int64{201}, []int64{0, 100, 201, 300}},
		"two stored samples cover two":           {[]int64{0, 100}, []int64{1, 101, 201}, []int64{0, 100, 201}},
		"one stored sample covers one":           {[]int64{100}, []int64{1, 101, 201}, []int64{1, 100, 201}},
		"the interval gets shorter":              {[]int64{8, 68, 128, 188, 203, 218, 233, 248}, []int64{34, 94, 154, 184, 199, 214, 229, 244}, []int64{8, 68, 128, 188, 203, 218, 233, 248}},
	} {
		if got := afterImport(c.stored, c.imported, len(c.imported)); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
	if covered := Covered([]int64{0, 100, 101, 200, 300}, []int64{1, 101, 201, 301}); !slices.Equal(covered, []bool{true, false, true, true}) {
		t.Errorf("a stored timestamp must not be covered: %v", covered)
	}
}

// rounded keeps 12 significant digits.
func rounded(t *testing.T, v float64) float64 {
	t.Helper()
	v, err := strconv.ParseFloat(strconv.FormatFloat(v, 'e', 11, 64), 64)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestUnroundedLeavesOnlyRealResets(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	for range tier.Size(500, 2000, 50_000) {
		exact, stored := make([]float64, 60), &series.Samples{}
		v, dual := 1+r.Float64()*math.Pow(10, float64(r.IntN(8))), r.IntN(len(exact))
		for i := range exact {
			switch r.IntN(20) {
			case 0:
				v = 1 + r.Float64()*v/2
			case 1, 2, 3:
				v += 1 + r.Float64()
			}
			exact[i] = v
			if i >= dual && r.IntN(3) > 0 {
				stored.AppendFloat(int64(i), v, 0)
			}
		}
		previous := 0.0
		for i, want := range exact {
			got := unrounded(stored, int64(i), rounded(t, want))
			if got != want && (got != rounded(t, want) || slices.Contains(stored.Times, int64(i))) {
				t.Fatalf("sample %d is %v instead of %v", i, got, want)
			}
			if isReset := i > 0 && want < exact[i-1]; got < previous != isReset {
				t.Fatalf("sample %d is %v after %v, but the exact values are %v", i, got, previous, exact[i-1:i+1])
			}
			previous = got
		}
	}
}

func TestUnroundedKeepsRealDifferences(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]float64{{1e15, 1e15 + 1}, {1.5, 1.5000000001}, {5, math.Inf(1)}, {math.Inf(-1), math.Inf(1)}, {0, 1e-300}, {math.NaN(), 1}} {
		stored := &series.Samples{Times: []int64{0}, Values: c[:1]}
		if got := unrounded(stored, 0, c[1]); got != c[1] {
			t.Errorf("%v became %v next to %v", c[1], got, c[0])
		}
	}
}
