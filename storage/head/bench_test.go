package head

import (
	"math"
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

// BenchmarkScrapes writes and reads 72 scrapes of 50,000 series. One scrape in ten is slightly late.
func BenchmarkScrapes(b *testing.B) {
	const count, scrapes, step = 50_000, 72, 15_000
	registry, rng := NewRegistry(series.Limits{}), rand.New(rand.NewPCG(1, 2))
	known := make([]*Series, count)
	for i := range known {
		known[i] = registry.EnsureTenant("a").Ensure(promlabels.FromStrings("__name__", "m", "i", strconv.Itoa(i)), NewScratch(), 0)
	}
	for name, next := range valueModels(rng) {
		write := func() (all []*Chunks, bytes int64) {
			m, values := NewGeneration(registry).EnsureTenant("a"), make([]float64, count)
			if err := m.Define(known); err != nil {
				b.Fatal(err)
			}
			for scrape := range int64(scrapes) {
				for i, s := range m.All() {
					values[i] = next(values[i])
					grown, _, _ := s.MergeFloats([]record.RefSample{{T: scrape*step + max(0, rng.Int64N(200)-180), V: values[i]}}, 0)
					bytes += grown
				}
			}
			return slices.Clone(m.All()), bytes
		}
		b.Run(name+"/write", func(b *testing.B) {
			for b.Loop() {
				_, bytes := write()
				b.ReportMetric(float64(bytes)/count/scrapes, "B/sample")
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*count*scrapes), "ns/sample")
		})
		for _, last := range []int64{20, scrapes} {
			b.Run(name+"/read "+strconv.Itoa(int(last)), func(b *testing.B) {
				all, _ := write()
				rng.Shuffle(count, func(i, j int) { all[i], all[j] = all[j], all[i] })
				var samples series.Samples
				for b.Loop() {
					for some := range slices.Chunk(all, PrefetchSeries) {
						Prefetch(some, (scrapes-last)*step)
						for _, s := range some {
							s.Read(&samples, (scrapes-last)*step, math.MaxInt64)
						}
					}
				}
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*count), "ns/series")
			})
		}
	}
}

// valueModels returns functions that compute the next value of a series.
func valueModels(rng *rand.Rand) map[string]func(previous float64) float64 {
	return map[string]func(float64) float64{
		"constant": func(float64) float64 { return 1 },
		"counter":  func(v float64) float64 { return v + float64(75+rng.IntN(150)) },
		"seconds":  func(v float64) float64 { return (math.Round(v*1000) + float64(rng.IntN(3000))) / 1000 },
		"random":   func(float64) float64 { return rng.NormFloat64() },
	}
}
