package pipeline

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/aggregate"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// batchAt returns a batch with one entry of the metric m for each list of timestamps.
func batchAt(lists ...[]int64) *series.Batch {
	b := &series.Batch{}
	for _, times := range lists {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKeyLabel(nil, metricName, "m"), Samples: int32(len(times))})
		for _, t := range times {
			b.Samples = append(b.Samples, series.Sample{T: t, V: 1})
		}
	}
	return b
}

// importAt imports timestamps of the metric m in one batch. It returns how many were skipped, and how many rejected.
func (s *overlapStore) importAt(overlap Overlap, lists ...[]int64) (skipped, rejected int) {
	s.t.Helper()
	b := batchAt(lists...)
	b.Origin = series.OriginImport
	written, err := s.pipeline.Write(s.t.Context(), Write{Tenant: series.DefaultTenant, Batch: b, Overlap: overlap})
	if err != nil {
		s.t.Fatal(err)
	}
	for _, r := range written.Rejected {
		if rejected += r.Count; !strings.Contains(OneLine(r.Example), "--keep-overlap") {
			s.t.Errorf("the rejection names no remedy: %s", r.Example)
		}
	}
	if written.Samples+written.Skipped.Samples+rejected != len(b.Samples) {
		s.t.Errorf("the counts do not add up: %+v", written)
	}
	return written.Skipped.Samples, rejected
}

// era is a period in which an HA pair has one scrape interval.
type era struct{ from, to, interval int64 }

// randomEras returns up to three eras, with intervals from a second to a day.
func randomEras(r *rand.Rand) (eras []era) {
	intervals := []int64{1000, 15_000, 60_000, 4 * 60_000, 10 * 60_000, 3_600_000, 6 * 3_600_000, 24 * 3_600_000}
	from, near := overlapStart, r.IntN(len(intervals)-1)
	for range 1 + r.IntN(3) {
		interval := intervals[near+r.IntN(2)]
		eras = append(eras, era{from, from + interval*int64(20+r.IntN(60)), interval})
		from = eras[len(eras)-1].to
	}
	return eras
}

// scrapesOf returns the scrapes of one replica, which has a phase of its own in each era.
func scrapesOf(r *rand.Rand, eras []era) (times []int64) {
	for _, e := range eras {
		jitter := min(e.interval/100, 5000)
		times = append(times, scrapeTimes(r, 0, int((e.to-e.from)/e.interval), e.interval, e.from+r.Int64N(e.interval-jitter), r.Int64N(jitter))...)
	}
	return times
}

// blocksOf cuts timestamps at random points, so that some blocks have only one or two.
func blocksOf(r *rand.Rand, times []int64) (blocks [][]int64) {
	most := []int{1, 3, 30, 300}[r.IntN(4)]
	for len(times) > 0 {
		n := min(len(times), 1+r.IntN(most))
		blocks, times = append(blocks, times[:n]), times[n:]
	}
	return blocks
}

// touchesChange reports whether a block is within three of the slower scrapes of the start of a later era.
func touchesChange(eras []era, block []int64) bool {
	for i, e := range eras[1:] {
		reach := 3 * max(e.interval, eras[i].interval)
		if block[0] < e.from+reach && block[len(block)-1] > e.from-reach {
			return true
		}
	}
	return false
}

// In an era that one replica has scraped completely, the other adds nothing, however its import is divided. The exception is a
// sample where a long interval changes, among the first or last two of a block: its stored neighbours are beyond the margin.
func TestImportsInterleaveNoPair(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	for range tier.Size(300, 2000, 30_000) {
		eras := randomEras(r)
		live, standby := scrapesOf(r, eras), scrapesOf(r, eras)
		s, overlap := newOverlapStore(t), []Overlap{OverlapSkip, OverlapReject}[r.IntN(2)]
		s.importAt(OverlapIgnore, live)
		blocks := blocksOf(r, standby)
		for _, block := range blocks {
			if skipped, _ := s.importAt(overlap, block); skipped > 0 && overlap == OverlapReject {
				t.Fatalf("%d samples were skipped instead of rejected", skipped)
			}
		}
		for _, e := range eras {
			isException := func(t int64) bool {
				isNearEnd := func(b []int64) bool {
					i := slices.Index(b, t)
					return i >= 0 && (i < 2 || i >= len(b)-2)
				}
				return 2*e.interval > OverlapMargin && touchesChange(eras, []int64{t}) && slices.ContainsFunc(blocks, isNearEnd)
			}
			added := slices.DeleteFunc(without(s.read("m").Times, live), isException)
			own := live[firstFrom(live, e.from):firstFrom(live, e.to)]
			if from, to := series.Between(added, own[0], own[len(own)-1]); from < to {
				at := firstFrom(live, added[from])
				block := slices.IndexFunc(blocks, func(b []int64) bool { return slices.Contains(b, added[from]) })
				t.Fatalf("overlap %d, %+v: added %v to %v from %v", overlap, e, added[from:to], live[max(0, at-4):min(at+4, len(live))], blocks[block])
			}
		}
	}
}

func firstFrom(times []int64, t int64) int {
	i, _ := slices.BinarySearch(times, t)
	return i
}

// The blocks of one server can be imported beside its live samples, and again. Only where the interval changes can a tiny block
// look like another replica's.
func TestImportsLoseNothingOfOneServer(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	for range tier.Size(100, 1000, 10_000) {
		eras := randomEras(r)
		all, reported := scrapesOf(r, eras), 0
		s, overlap := newOverlapStore(t), []Overlap{OverlapSkip, OverlapReject}[r.IntN(2)]
		s.importAt(OverlapIgnore, all[len(all)-1-r.IntN(20):])
		for range 2 {
			for _, block := range blocksOf(r, all) {
				skipped, rejected := s.importAt(overlap, block)
				isAmbiguous := len(block) < minForAlternation && touchesChange(eras, block)
				if reported += skipped + rejected; skipped+rejected > 0 && !isAmbiguous {
					t.Fatalf("overlap %d: %d skipped and %d rejected in %v\nof %v", overlap, skipped, rejected, block, all)
				}
			}
		}
		if lost := without(all, s.read("m").Times); len(lost) > reported {
			t.Fatalf("lost %v, and reported %d", lost, reported)
		}
	}
}

// A short series can alternate by chance. It is then rejected, never skipped.
func TestImportsSkipNothingOfASplitSeries(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	for range tier.Size(500, 2000, 30_000) {
		interval := []int64{15_000, 60_000, 3_600_000}[r.IntN(3)]
		all := withMissedScrapes(r, scrapeTimes(r, 0, 4+r.IntN(60), interval, overlapStart, r.Int64N(interval/10)))
		first, second := splitAtRandom(r, all, 0.9*r.Float64(), 0)
		if len(first) == 0 || len(second) == 0 {
			continue
		}
		s := newOverlapStore(t)
		s.importAt(OverlapIgnore, first)
		if skipped, _ := s.importAt(OverlapSkip, second); skipped > 0 {
			t.Fatalf("skipped %d of %v\nbeside %v", skipped, second, first)
		}
	}
}

func TestImportSkipsOnlyProvenReplicas(t *testing.T) {
	t.Parallel()
	every := func(interval, phase int64, n int) []int64 { return scrapeTimes(seed.Rand(t), 0, n, interval, phase, 0) }
	for name, c := range map[string]struct {
		stored, imported  []int64
		skipped, rejected int
	}{
		"a short pair":               {every(1000, 0, 6), every(1000, 300, 5), 5, 0},
		"a long pair, midway":        {every(1000, 0, 21), every(1000, 500, 20), 20, 0},
		"a short pair or one source": {every(1000, 0, 6), every(1000, 500, 5), 0, 5},
		"two samples prove nothing":  {every(1000, 0, 6), every(1000, 300, 2), 0, 2},
		"irregular events":           {[]int64{0, 100, 500, 1400, 1600, 2900}, []int64{40, 460, 1350, 1550, 2800}, 0, 5},
		"two late scrapes":           {[]int64{0, 100, 200, 400, 600, 700, 800}, []int64{300, 500}, 0, 0},
	} {
		s := newOverlapStore(t)
		s.importAt(OverlapIgnore, c.stored)
		if skipped, rejected := s.importAt(OverlapSkip, c.imported); skipped != c.skipped || rejected != c.rejected {
			t.Errorf("%s: %d skipped, %d rejected", name, skipped, rejected)
		}
	}
}

func TestImportFillsTheGapsOfASlowPair(t *testing.T) {
	t.Parallel()
	const hour = 3_600_000
	at := func(phase int64, hours ...int64) (times []int64) {
		for _, h := range hours {
			times = append(times, overlapStart+h*hour+phase)
		}
		return times
	}
	s := newOverlapStore(t)
	s.importAt(OverlapIgnore, at(0, 0, 1, 2, 4, 5, 6, 10, 11, 12))
	if skipped, rejected := s.importAt(OverlapSkip, at(60_000, 3)); skipped+rejected > 0 {
		t.Errorf("a lone sample in a gap: %d skipped, %d rejected", skipped, rejected)
	}
	if skipped, rejected := s.importAt(OverlapSkip, at(60_000, 1)); skipped != 0 || rejected != 1 {
		t.Errorf("a lone sample without a gap: %d skipped, %d rejected", skipped, rejected)
	}
	if skipped, rejected := s.importAt(OverlapSkip, at(60_000, 5, 6, 7, 8, 9, 10, 11)); skipped != 4 || rejected != 0 {
		t.Errorf("a block: %d skipped, %d rejected", skipped, rejected)
	}
}

func TestImportRejectsReplicasInOneBatch(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	a, b := scrapeTimes(r, 0, 10, overlapScrape, overlapStart, 0), scrapeTimes(r, 0, 10, overlapScrape, overlapStart+70, 0)
	for name, c := range map[string]struct {
		overlap  Overlap
		lists    [][]int64
		rejected int
	}{
		"blocks":                {OverlapSkip, [][]int64{a, b}, 20},
		"JSON lines":            {OverlapReject, [][]int64{a[:5], a[5:], b[:3], b[3:]}, 20},
		"both are wanted":       {OverlapUnround, [][]int64{a, b}, 0},
		"one after the other":   {OverlapReject, [][]int64{b[5:], a[:5]}, 0},
		"a repeated part":       {OverlapReject, [][]int64{a, a[2:7]}, 0},
		"unordered single ones": {OverlapReject, [][]int64{a[:1], a[4:5], a[2:3], b[:1], a[1:2]}, 0},
	} {
		if skipped, rejected := newOverlapStore(t).importAt(c.overlap, c.lists...); skipped > 0 || rejected != c.rejected {
			t.Errorf("%s: %d skipped, %d rejected", name, skipped, rejected)
		}
	}
}

// failingSource returns sets that end with an error before their first series.
type failingSource struct{ series.Source }

type failingSet struct{ series.Set }

func (failingSource) Select(context.Context, series.Tenant, series.Query) (series.Set, error) {
	return failingSet{}, nil
}
func (failingSet) Next() bool   { return false }
func (failingSet) Err() error   { return &budget.TooLargeError{} }
func (failingSet) Close() error { return nil }

// droppedInterval is the source, set and series of one downsampled interval of the metric m.
type droppedInterval struct{ calls int }

func (*droppedInterval) Resolutions(context.Context, series.Tenant, series.Query) ([]aggregate.Resolution, error) {
	return []aggregate.Resolution{{Millis: 60_000, SamplesDropped: true}}, nil
}

func (d *droppedInterval) SelectAggregates(context.Context, series.Tenant, aggregate.Query) (aggregate.Set, error) {
	return d, nil
}

func (d *droppedInterval) Next() bool {
	d.calls++
	return d.calls == 1
}
func (d *droppedInterval) At() aggregate.Series { return d }
func (*droppedInterval) Err() error             { return nil }
func (*droppedInterval) Close() error           { return nil }
func (*droppedInterval) Labels() labels.Labels  { return labels.FromStrings(metricName, "m") }

func (*droppedInterval) Read(_ *series.Samples, b *aggregate.Buckets) error {
	b.Ends, b.FirstTimes, b.Firsts, b.Counts = []int64{overlapStart}, []int64{overlapStart}, []float64{1}, append(b.Counts[:0], 1)
	return nil
}

func TestFailedReadDeliversNoPartialSeries(t *testing.T) {
	t.Parallel()
	all, times := groupSeries(batchAt([]int64{overlapStart}))
	r := storedReader{Samples: failingSource{}, Downsampled: &droppedInterval{}}
	err := r.read(t.Context(), selectionOf(all), times, func(*importedSeries, *series.Samples) error {
		t.Error("a series was delivered without its raw samples")
		return nil
	})
	if err == nil {
		t.Error("the read succeeded")
	}
}

// Every real pair has pods that live too briefly to prove anything.
func TestProvenReplicaDecidesItsShortSeries(t *testing.T) {
	t.Parallel()
	for _, withSteady := range []bool{false, true} {
		s := newOverlapStore(t)
		replica := func(offset int64) *series.Batch {
			b := addScrapes(&series.Batch{}, "brief", overlapStart+offset, 8, 1)
			if withSteady {
				addScrapes(b, "steady", overlapStart+offset, 40, 1)
			}
			return b
		}
		s.write(OverlapIgnore, replica(0))
		b := replica(overlapScrape / 2)
		b.Origin = series.OriginImport
		written, err := s.pipeline.Write(t.Context(), Write{Tenant: series.DefaultTenant, Batch: b, Overlap: OverlapSkip})
		if err != nil || written.Partial() == withSteady || written.StoredAny() {
			t.Errorf("with a steady series %t: %+v, %v", withSteady, written, err)
		}
	}
}

func TestProvenReplicaKeepsItsOwnEvents(t *testing.T) {
	t.Parallel()
	const hour = 3_600_000
	s := newOverlapStore(t)
	s.write(OverlapIgnore, addScrapes(batchAt([]int64{overlapStart, overlapStart + 10*hour, overlapStart + 22*hour}), "steady", overlapStart, 40, 1))
	b := addScrapes(batchAt([]int64{overlapStart + 16*hour}), "steady", overlapStart+overlapScrape/2, 40, 1)
	b.Origin = series.OriginImport
	written, err := s.pipeline.Write(t.Context(), Write{Tenant: series.DefaultTenant, Batch: b, Overlap: OverlapSkip})
	if err != nil || written.Skipped.Samples != 40 || written.RejectedOf["m"] != 1 {
		t.Errorf("%+v, %v", written, err)
	}
}
