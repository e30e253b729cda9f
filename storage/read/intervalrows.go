package read

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// This file computes the rows of a period from its raw samples and from whichever stored rows are up to date.

// ErrHistograms means that a needed interval has a native histogram, which no row can represent.
var ErrHistograms = errors.New("native histograms cannot be grouped by interval")

// CoarserError means that the samples of a needed interval are left only in a row that also has samples of other intervals.
type CoarserError struct {
	Time       int64 // Of the first sample in that row.
	Resolution int64 // Intervals of this length contain such rows.
}

func (e *CoarserError) Error() string {
	return fmt.Sprintf("the samples at %d are left only in intervals of %d ms", e.Time, e.Resolution)
}

// Compute calls add with the rows that a period with some coverage lacks, in the order of series.Compare. The rows are valid until add
// returns. The memory that Compute reserves can be released when it returns.
//
// Errors: ErrHistograms, a *CoarserError, those of add, and those of reading.
func (in *Intervals) Compute(ctx context.Context, p *Period, c Coverage, add func(promlabels.Labels, *aggregate.Buckets) error) (err error) {
	s, err := in.find(ctx, p, p.Files, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if c != Outdated {
		s.omitStoredSeries()
	}
	if err := s.plan(ctx); err != nil {
		return err
	}
	var all, needed aggregate.Buckets
	for s.Next() {
		f := s.current()
		if err := s.readSeries(ctx, f, &all); err != nil {
			return err
		}
		needed.Reset()
		for _, t := range in.ranges {
			from, to := all.Range(t.MinT, t.MaxT)
			appendWithSamples(&needed, &all, from, to)
		}
		if needed.Len() == 0 {
			continue
		}
		if err := add(f.Labels(), &needed); err != nil {
			return err
		}
	}
	return nil
}

// omitStoredSeries removes the series that are in a stored file.
func (s *periodSet) omitStoredSeries() {
	left := s.hits[:0]
	for rest := s.hits; len(rest) > 0; {
		hits := sameSeries(rest)
		rest = rest[len(hits):]
		if !slices.ContainsFunc(hits, s.isStored) {
			left = append(left, hits...)
		}
	}
	s.hits = left
}

// appendWithSamples appends some rows of a, except those that have only a staleness marker.
func appendWithSamples(dst, a *aggregate.Buckets, from, to int) {
	for from < to {
		run := slices.Index(a.Counts[from:to], 0)
		if run < 0 {
			run = to - from
		}
		dst.AppendRange(a, from, from+run)
		from += run + 1
	}
}

// readSeries sets dst to the rows of a series. Only those of the needed intervals are complete.
func (s *periodSet) readSeries(ctx context.Context, f *foundAggregates, dst *aggregate.Buckets) error {
	if err := s.readRows(ctx, f); err != nil {
		return err
	}
	if err := f.readSamples(&s.samples); err != nil {
		return err
	}
	for i := range s.samples.Histograms {
		if t := s.samples.Times[i]; s.samples.IsHistogram(i) && !s.samples.IsStale(i) && s.in.needs(t, t) {
			return ErrHistograms
		}
	}
	if err := s.checkSamplesInFinerRows(f); err != nil {
		return err
	}
	dst.Reset()
	groupByInterval(dst, &s.rows, &s.samples, s.resolution)
	return s.reserve(ctx, dst.Len())
}

// checkSamplesInFinerRows fails if a needed raw sample lies inside a row that refine has chosen, but inside none of the rows that it
// stands for. A 15m row can span the gap between two 10m rows, where late samples are accepted. The row lacks such a sample, and
// cannot take it in, because the order of their values is unknown.
func (s *periodSet) checkSamplesInFinerRows(f *foundAggregates) error {
	if s.unrefined.Len() == 0 {
		return nil
	}
	common := s.resolution
	for _, c := range f.used {
		common = commonMultiple(common, s.buckets[f.hits[c.hit].order].resolution)
	}
	for i, t := range s.samples.Times {
		if !s.samples.IsStale(i) && s.in.needs(t, t) && isInsideRow(&s.rows, t) && !isInsideRow(&s.unrefined, t) {
			return &CoarserError{Time: t, Resolution: common}
		}
	}
	return nil
}

// isInsideRow reports whether t lies between the first and last time of one of some sorted rows.
func isInsideRow(rows *aggregate.Buckets, t int64) bool {
	i := sort.Search(rows.Len(), func(i int) bool {
		_, last := rows.Times(i)
		return last >= t
	})
	if i == rows.Len() {
		return false
	}
	first, _ := rows.Times(i)
	return first <= t
}

// reserve accounts for the scratch memory of the largest series so far, which is held in about three forms.
func (s *periodSet) reserve(ctx context.Context, rows int) error {
	const copies, sampleBytes, rowBytes = 3, 16, 88
	more := copies*int64(s.samples.Len()*sampleBytes+max(rows, s.rows.Len())*rowBytes) - s.reserved
	if more <= 0 {
		return nil
	}
	s.reserved += more
	return budget.Reserve(ctx, more)
}

// readRows sets s.rows to the stored rows that count for a series. Each lies in one of the selected intervals.
func (s *periodSet) readRows(ctx context.Context, f *foundAggregates) error {
	if err := cmp.Or(ctx.Err(), s.fetchPages(int(f.position))); err != nil {
		return err
	}
	hasCoarser := slices.ContainsFunc(f.hits, s.isCoarser)
	if hasCoarser {
		if err := s.readFiner(f); err != nil {
			return err
		}
	}
	s.rows.Reset()
	s.unrefined.Reset()
	for _, c := range f.used {
		h := f.hits[c.hit]
		if err := s.readRange(f, c); err != nil {
			return err
		}
		if hasCoarser {
			s.unrefined.AppendRange(&s.part, 0, s.part.Len())
		}
		if !s.isCoarser(h) {
			s.rows.AppendRange(&s.part, 0, s.part.Len())
		} else if err := s.refine(s.buckets[h.order].resolution); err != nil {
			return err
		}
	}
	return s.reserve(ctx, s.finer.Len())
}

// readRange sets s.part to the visible rows of a range, as they are stored.
func (s *periodSet) readRange(f *foundAggregates, c aggregateRange) error {
	s.part.Reset()
	return f.readBuckets(c, &joiner{dst: &s.part, samples: &series.Samples{}, resolution: s.buckets[f.hits[c.hit].order].resolution})
}

// isFiner reports whether a hit has rows of the selected resolution that were kept beside their originals.
func (s *periodSet) isFiner(h hit) bool { return s.isStored(h) && !s.aggregatesOf(h).SamplesDropped }

// readFiner sets s.finer to all such rows of a series that have samples, whether or not they are up to date.
func (s *periodSet) readFiner(f *foundAggregates) error {
	var all aggregateRanges
	for i, h := range f.hits {
		if s.isFiner(h) {
			all = append(all, aggregateRange{minT: h.ref().MinT, maxT: h.ref().MaxT, hit: i})
		}
	}
	slices.SortFunc(all, func(a, b aggregateRange) int { return cmp.Compare(a.minT, b.minT) })
	s.finer.Reset()
	for _, c := range all {
		if err := s.readRange(f, c); err != nil {
			return err
		}
		appendWithSamples(&s.finer, &s.part, 0, s.part.Len())
	}
	return nil
}

// refine appends the rows of s.finer to s.rows that take the place of the coarser rows in s.part.
//
// A rule for 5m beside one that drops samples for 1h leaves both kinds of row. Only the hourly ones receive late samples, and
// nothing in the catalog says whether they have. So the finer rows count only where they add up to the coarser ones.
func (s *periodSet) refine(stored int64) error {
	common := commonMultiple(stored, s.resolution)
	s.coarse.Reset()
	aggregate.Coarsen(&s.coarse, &s.part, common)
	for i, count := range s.coarse.Counts {
		if count == 0 {
			continue
		}
		first, last := s.coarse.FirstTimes[i], s.coarse.LastTimes[i]
		finer := s.finer.Slice(series.Between(s.finer.FirstTimes, first, last))
		s.sum.Reset()
		aggregate.Coarsen(&s.sum, &finer, common)
		if s.sum.Len() == 1 && sameRow(&s.sum, 0, &s.coarse, i) {
			s.rows.AppendRange(&finer, 0, finer.Len())
		} else if s.in.needs(first, last) {
			return &CoarserError{Time: first, Resolution: common}
		}
	}
	return nil
}

// sameRow reports whether two rows describe the same samples. Their sums may have been added up in a different order.
func sameRow(a *aggregate.Buckets, i int, b *aggregate.Buckets, j int) bool {
	same := func(x, y float64) bool { return x == y || math.IsNaN(x) && math.IsNaN(y) }
	rounding := 1e-12 * float64(a.Counts[i]) * max(math.Abs(a.Mins[i]), math.Abs(a.Maxs[i]))
	sameTimes := a.Counts[i] == b.Counts[j] && a.FirstTimes[i] == b.FirstTimes[j] && a.LastTimes[i] == b.LastTimes[j]
	sameEnds := same(a.Firsts[i], b.Firsts[j]) && same(a.Lasts[i], b.Lasts[j])
	sameExtremes := same(a.Mins[i], b.Mins[j]) && same(a.Maxs[i], b.Maxs[j])
	sameSum := same(a.Sums[i], b.Sums[j]) || math.Abs(a.Sums[i]-b.Sums[j]) <= rounding
	return sameTimes && sameEnds && sameExtremes && sameSum
}

// planPages is planAggregates, and adds the pages that readFiner needs.
func (s *periodSet) planPages(p *block.PagePlan, position int, hits []hit) {
	s.planAggregates(p, position, hits)
	if !slices.ContainsFunc(hits, s.isCoarser) {
		return
	}
	for _, h := range hits {
		if s.isFiner(h) {
			p.AddAggregates(s.scans[h.order].open.Aggregates, h.ref(), s.columns, s.minT, s.maxT)
		}
	}
}

// groupByInterval adds rows and samples to dst in the order of time. As in joiner, a sample between the first and last time of a row
// is left out.
func groupByInterval(dst, rows *aggregate.Buckets, samples *series.Samples, resolution int64) {
	next := 0
	for row := 0; row < rows.Len() || next < samples.Len(); {
		from, end := row, samples.Len()
		for ; row < rows.Len(); row++ {
			first, last := rows.Times(row)
			if next < samples.Len() && samples.Times[next] < first {
				end, _ = slices.BinarySearch(samples.Times, first)
				break
			}
			for next < samples.Len() && samples.Times[next] <= last {
				next++
			}
		}
		run := rows.Slice(from, row)
		aggregate.Coarsen(dst, &run, resolution)
		aggregate.Append(dst, &series.Samples{Times: samples.Times[next:end], Values: samples.Values[next:end]}, resolution)
		next = end
	}
	if rows.TellsResets() {
		return
	}
	for i, end := range rows.Ends { // The increase of an interval is unknown if that of a part is.
		if row := rows.Slice(i, i+1); !row.TellsResets() {
			at, _ := slices.BinarySearch(dst.Ends, end)
			dst.Increases[at] = math.NaN()
		}
	}
}
