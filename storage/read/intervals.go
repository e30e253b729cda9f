package read

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// This file selects all samples of some series, grouped by interval, as SQL shows them in a table such as "m@5m".
//
// Stored rows of that resolution are only a shortcut. Time is divided into periods that no file crosses. For each period, Coverage
// tells whether its stored rows are the answer, and Compute makes the rows otherwise. All periods come from one view of memory and
// one snapshot, so a concurrent compaction cannot move a sample from one into another.
//
// Like a file, a period has exactly the samples of its days. The interval that ends at midnight can therefore have a part in each of
// two periods, and the caller joins them.

// IntervalQuery selects the rows of a table of intervals.
type IntervalQuery struct {
	Matchers   []*promlabels.Matcher
	Filter     restrict.Filter
	Ends       []series.TimeRange // The intervals that end in these sorted, disjoint ranges are needed.
	Resolution int64              // In milliseconds. It divides a day.
}

// Intervals is the result of SelectIntervals. It holds no open file, and its methods may be called concurrently.
type Intervals struct {
	Periods []*Period // In the order of time.

	reader   *Reader
	query    IntervalQuery
	ranges   []series.TimeRange // Of the samples in the needed intervals.
	snapshot *manifest.Snapshot
	inMemory [][]hit
}

// Period is some whole days.
type Period struct {
	series.Unit
	Stored []*manifest.File // Its files of the selected resolution, in the order of writing.
	Files  []*manifest.File // All files that its rows can be made of, in that order.
	// Coarser says that some samples were replaced by rows that do not fit into the selected intervals, so Compute may fail.
	Coarser bool

	unflushed bool
}

// SelectIntervals finds the periods with selected samples, without opening a file.
func (r *Reader) SelectIntervals(ctx context.Context, t series.Tenant, q IntervalQuery) (*Intervals, error) {
	in := &Intervals{reader: r, query: q, ranges: samplesOfIntervals(q.Ends, q.Resolution)}
	if len(in.ranges) == 0 {
		return in, nil
	}
	minT, maxT := in.ranges[0].MinT, in.ranges[len(in.ranges)-1].MaxT
	if err := in.look(ctx, t, minT, maxT); err != nil {
		return nil, fmt.Errorf("select intervals: %w", err)
	}
	var parts []*Period
	for _, kind := range in.snapshot.Kinds(t) {
		if kind != manifest.Samples && kind.Resolution() == 0 {
			continue
		}
		for _, f := range in.snapshot.Files(t, kind, minT, maxT, q.Matchers...) {
			if f.SamplesDropped || in.fits(f) {
				parts = append(parts, &Period{Unit: series.Unit{Day: f.Day, Days: f.Days}, Files: []*manifest.File{f}})
			}
		}
	}
	for day := range in.unflushedDays(minT, maxT) {
		parts = append(parts, &Period{Unit: series.Unit{Day: day, Days: 1}, unflushed: true})
	}
	in.Periods = slices.DeleteFunc(joinPeriods(parts), func(p *Period) bool { return !in.needs(p.First(), p.End()-1) })
	for _, p := range in.Periods {
		p.Stored = slices.DeleteFunc(slices.Clone(p.Files), func(f *manifest.File) bool { return !in.isStored(f) })
		p.Coarser = slices.ContainsFunc(p.Files, func(f *manifest.File) bool { return !in.fits(f) })
	}
	return in, nil
}

// samplesOfIntervals returns the times of the samples in the intervals that end in some ranges.
func samplesOfIntervals(ends []series.TimeRange, resolution int64) (ranges []series.TimeRange) {
	for _, t := range ends {
		from := max(t.MinT, math.MinInt64+resolution) - resolution + 1
		if first, last := inner(from, t.MaxT, resolution); first <= last {
			ranges = append(ranges, series.TimeRange{MinT: first, MaxT: last})
		}
	}
	return ranges
}

// look finds the permitted series in memory, and takes the snapshot.
func (in *Intervals) look(ctx context.Context, t series.Tenant, minT, maxT int64) error {
	var queries []series.Query
	for _, matchers := range in.query.Filter.Apply(in.query.Matchers) {
		queries = append(queries, series.Query{Matchers: matchers, MinT: minT, MaxT: maxT})
	}
	remote := make([][][]MemorySeries, len(queries))
	view, snapshot, err := in.reader.from.View(ctx, t, head.NeedSamples(minT, maxT), func() (err error) {
		for i := 0; i < len(queries) && err == nil; i++ {
			remote[i], err = in.reader.from.Shards.Select(ctx, t, queries[i])
		}
		return err
	})
	if err != nil {
		return err
	}
	defer view.Close()
	in.snapshot = snapshot
	for i, q := range queries {
		lists, err := memoryHits(ctx, view, remote[i], t, q)
		if err != nil {
			return err
		}
		for _, list := range lists { // Several alternatives of the filter can select the same series.
			in.inMemory = append(in.inMemory, slices.DeleteFunc(list, func(h hit) bool { return i > 0 && selectedBy(queries[:i], h.labels()) }))
		}
	}
	return nil
}

func selectedBy(queries []series.Query, ls promlabels.Labels) bool {
	return slices.ContainsFunc(queries, func(q series.Query) bool { return series.Matches(ls, q.Matchers) })
}

// unflushedDays returns the days on which memory has a selected sample.
func (in *Intervals) unflushedDays(minT, maxT int64) map[int64]bool {
	days := map[int64]bool{}
	var samples series.Samples
	for _, list := range in.inMemory {
		for _, h := range list {
			if first, last, ok := h.memory.TimeRange(); ok && series.Day(first) == series.Day(last) {
				days[series.Day(first)] = true
				continue
			}
			h.memory.Read(&samples, minT, maxT)
			for i, t := range samples.Times {
				if i == 0 || series.Day(t) != series.Day(samples.Times[i-1]) {
					days[series.Day(t)] = true
				}
			}
		}
	}
	return days
}

// joinPeriods joins the periods that share a day.
func joinPeriods(parts []*Period) (joined []*Period) {
	slices.SortStableFunc(parts, func(a, b *Period) int { return cmp.Compare(a.Day, b.Day) })
	for _, p := range parts {
		if len(joined) == 0 || joined[len(joined)-1].End() <= p.First() {
			joined = append(joined, p)
			continue
		}
		last := joined[len(joined)-1]
		last.Days = max(last.Days, int(p.Day-last.Day)+p.Days)
		last.Files = append(last.Files, p.Files...)
		last.unflushed = last.unflushed || p.unflushed
	}
	for _, p := range joined {
		slices.SortFunc(p.Files, func(a, b *manifest.File) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.ID, b.ID)) })
	}
	return joined
}

// fits reports whether each row of a file lies in one of the selected intervals.
func (in *Intervals) fits(f *manifest.File) bool {
	return f.Kind == manifest.Samples || in.query.Resolution%f.Kind.Resolution() == 0
}

func (in *Intervals) isStored(f *manifest.File) bool {
	return f.Kind.Resolution() == in.query.Resolution
}

// needs reports whether some time in minT … maxT belongs to a needed interval.
func (in *Intervals) needs(minT, maxT int64) bool {
	return slices.ContainsFunc(in.ranges, func(t series.TimeRange) bool { return t.MinT <= maxT && t.MaxT >= minT })
}

// rangesIn returns the needed times of a period. There is at least one range.
func (in *Intervals) rangesIn(p *Period) (ranges []series.TimeRange) {
	for _, t := range in.ranges {
		if t.MinT, t.MaxT = max(t.MinT, p.First()), min(t.MaxT, p.End()-1); t.MinT <= t.MaxT {
			ranges = append(ranges, t)
		}
	}
	return ranges
}

// periodSet is the selected series of one period.
type periodSet struct {
	*aggregateSet
	in *Intervals

	// Scratch, for one series at a time. See intervalrows.go.
	samples                        series.Samples
	part, rows, finer, coarse, sum aggregate.Buckets
	unrefined                      aggregate.Buckets // The rows as they are stored, if some are coarser.
	reserved                       int64
}

// find selects the permitted series of a period from some of its files and from memory. The caller calls plan, and closes the set.
func (in *Intervals) find(ctx context.Context, p *Period, files []*manifest.File, sorted bool) (*periodSet, error) {
	whole := in.query.Resolution // Coarser rows can only be read whole, so the range is widened to their ends.
	for _, f := range p.Files {
		if !in.fits(f) {
			whole = commonMultiple(whole, f.Kind.Resolution())
		}
	}
	ranges := in.rangesIn(p)
	minT, maxT := ranges[0].MinT, ranges[len(ranges)-1].MaxT
	minT, maxT = max(minT-mod(minT-1, whole), p.First()), maxT+mod(-maxT, whole)
	q := series.Query{Matchers: in.query.Matchers, MinT: minT, MaxT: min(maxT, p.End()-1), Unsorted: !sorted, AnyOrder: !sorted}
	s := &periodSet{in: in, aggregateSet: &aggregateSet{
		seriesSet:  &seriesSet{files: in.reader.files, query: q},
		resolution: in.query.Resolution, columns: aggregate.AllColumns, minT: minT, maxT: maxT,
	}}
	lists, err := s.openFiles(ctx, in.snapshot, files)
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	if filter := in.query.Filter; filter.Restricts() {
		for i := range lists {
			lists[i] = slices.DeleteFunc(lists[i], func(h hit) bool { return !filter.Allows(h.entry.TemporaryLabels()) })
		}
	}
	var inMemory [][]hit
	for i := 0; p.unflushed && i < len(in.inMemory); i++ {
		inMemory = append(inMemory, slices.DeleteFunc(slices.Clone(in.inMemory[i]), func(h hit) bool { return !h.memory.Holds(q.MinT, q.MaxT) }))
	}
	if err := s.merge(ctx, lists, inMemory); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func commonMultiple(a, b int64) int64 {
	divisor, rest := a, b
	for rest != 0 {
		divisor, rest = rest, divisor%rest
	}
	return a / divisor * b
}

// plan decides which rows and samples of each series count, exactly as for PromQL.
func (s *periodSet) plan(ctx context.Context) error {
	s.buckets = make([]bucketScan, len(s.scans))
	for i, scan := range s.scans {
		s.buckets[i].resolution = scan.open.Entry.Kind.Resolution()
	}
	if err := s.choose(); err != nil {
		return err
	}
	s.prepareReads(ctx, s.planPages)
	return nil
}

// current returns the series at which Next has stopped.
func (s *periodSet) current() *foundAggregates {
	return &foundAggregates{foundSeries: s.cur, set: s.aggregateSet, used: s.used[s.count-1]}
}

// isStored reports whether a hit is in a file of the selected resolution.
func (s *periodSet) isStored(h hit) bool {
	f := s.aggregatesOf(h)
	return f != nil && s.in.isStored(f)
}

// isCoarser reports whether a hit has rows that replace samples, but do not fit into the selected intervals.
func (s *periodSet) isCoarser(h hit) bool {
	f := s.aggregatesOf(h)
	return f != nil && !s.in.fits(f)
}
