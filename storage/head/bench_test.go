package head

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/series"
)

// arrivalOrders returns the timestamps of n samples of a series, by order of arrival.
func arrivalOrders(n int) map[string][]int64 {
	const step = 15_000
	run := func(first, count int, offset int64) (times []int64) {
		for i := range count {
			times = append(times, int64(first+i)*step+offset)
		}
		return times
	}
	reversed, random, swapped := run(0, n, 0), run(0, n, 0), run(0, n, 0)
	slices.Reverse(reversed)
	rand.New(rand.NewPCG(1, 2)).Shuffle(n, func(i, j int) { random[i], random[j] = random[j], random[i] })
	for i := 1; i < n; i += 3 {
		swapped[i-1], swapped[i] = swapped[i], swapped[i-1]
	}
	return map[string][]int64{
		"in order":      run(0, n, 0),
		"slightly late": swapped,
		"one retry":     slices.Concat(run(0, n/2, 0), run(n/2-1, n/2, 0)),
		"all twice":     slices.Concat(run(0, n/2, 0), run(0, n/2, 0)),
		"backfill":      slices.Concat(run(n/2, n/2, 0), run(0, n/2, 0)),
		"interleaved":   slices.Concat(run(0, n/2, 0), run(0, n/2, 4321)),
		"reversed":      reversed,
		"random":        random,
	}
}

// BenchmarkMergeFloats writes a million samples, one per series at a time, in different orders of arrival.
func BenchmarkMergeFloats(b *testing.B) {
	const total = 1 << 20
	for _, perSeries := range []int{256, total} {
		registry := NewRegistry(series.Limits{})
		var known []*Series
		for i := range total / perSeries {
			known = append(known, registry.EnsureTenant("a").Ensure(promlabels.FromStrings("__name__", "m", "i", strconv.Itoa(i)), NewScratch(), 0))
		}
		for name, times := range arrivalOrders(perSeries) {
			b.Run(strconv.Itoa(perSeries)+"/"+name, func(b *testing.B) {
				var bytes int64
				for b.Loop() {
					m := NewGeneration(registry).EnsureTenant("a")
					if err := m.Define(known); err != nil {
						b.Fatal(err)
					}
					for _, t := range times {
						for _, s := range m.All() {
							grown, _, _ := s.MergeFloats([]record.RefSample{{T: t, V: float64(t)}}, 0)
							bytes += grown
						}
					}
				}
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*total), "ns/sample")
				b.ReportMetric(float64(bytes)/float64(b.N*total), "B/sample")
			})
		}
	}
}
