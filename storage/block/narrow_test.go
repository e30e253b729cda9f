package block

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// scrapedSeries returns the series of targets that are scraped with jitter. Odd metrics are counters, and the others constant.
func scrapedSeries(rnd *rand.Rand, targets, metrics, scrapes int) (all []one) {
	for target := range targets {
		times := make([]int64, scrapes)
		for i := range times {
			times[i] = start + int64(target*20+i*15_000+rnd.IntN(8))
		}
		for metric := range metrics {
			s := &series.Samples{Times: times, Values: make([]float64, scrapes)}
			for i := 1; i < scrapes; i++ {
				s.Values[i] = s.Values[i-1] + float64(metric%2*rnd.IntN(1e6))
			}
			all = append(all, one{labels.FromStrings("__name__", fmt.Sprint("m", metric), "instance", fmt.Sprint(target)), s})
		}
	}
	return sorted(all)
}

// Reads that decode only part of a page return the same samples as reads that decode all of it.
func TestPartialReads(t *testing.T) {
	rnd := seed.Rand(t)
	inputs := [][]one{scrapedSeries(rnd, 1, 40, 170), scrapedSeries(rnd, 20, 2, 170), oddSeries(rnd, 60)}
	for i, all := range slices.Concat(inputs, inputs) {
		f := write(t, Options{PageRows: 500 + rnd.IntN(3000)}, all)
		other := write(t, Options{PageRows: 500 + rnd.IntN(3000), Iceberg: i%2 == 0}, all)
		whole, partial, cache := f.open(t), other.open(t), NewCache(1<<30)
		partial.file.Cache = cache
		otherRefs := allRefs(&partial.File)
		for _, ref := range allRefs(&whole.File) { // Both files have the same rows.
			times := all[ref.Number].s.Times
			a, b := times[rnd.IntN(len(times))], times[rnd.IntN(len(times))]
			withStarts := rnd.IntN(4) == 0
			var got [2]series.Samples
			for i, r := range []*Reader{whole, partial} {
				if withStarts {
					got[i].AppendFloat(minTime, 1, 1)
				}
				s := r.Scan(min(a, b), max(a, b))
				if err := s.Read([]Ref{ref, otherRefs[ref.Number]}[i], &got[i]); err != nil {
					t.Fatal(err)
				}
				s.Close()
			}
			if d := diffSamples(&got[0], &got[1]); d != "" {
				t.Fatalf("%v: %s", ref.Labels(), d)
			}
		}
		if cache.partial.bytes == 0 {
			t.Error("no read was partial")
		}
	}
}

// Series of one target share large pages, which store their timestamps about once. Series of many targets get small pages.
func TestPagesFollowScrapeTargets(t *testing.T) {
	const scrapes = 220
	rnd, o := seed.Rand(t), LevelOptions(0)
	all := scrapedSeries(rnd, 1, 100, scrapes)
	f := write(t, o, all)
	checkAll(t, f, all)
	groups := f.open(t).own.whole.Groups
	if size := int(groups[0].Pages[pageTime].Size); groups[0].Rows != o.PageRows || size > o.PageRows/10 {
		t.Errorf("one target: the first page has %d rows, and %d bytes of timestamps", groups[0].Rows, size)
	}
	if small := write(t, o.ForSeries(len(all)), all); small.meta.Size >= f.meta.Size {
		t.Errorf("the options for few series give %d bytes instead of %d", small.meta.Size, f.meta.Size)
	}
	groups = write(t, o, scrapedSeries(rnd, 100, 1, scrapes)).open(t).own.whole.Groups
	if i := slices.IndexFunc(groups, func(g Group) bool { return g.Rows >= o.MinPageRows+scrapes }); i >= 0 {
		t.Errorf("many targets: page %d has %d rows", i, groups[i].Rows)
	}
}
