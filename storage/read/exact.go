package read

import (
	"cmp"
	"context"
	"math"
	"slices"

	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file implements series.Query.Exact for files. An index has only the first and the last time of a series, and a file can span
// a year. Each file is judged alone: a later write replaces a sample but never removes one, and the file's mask has the deletes.

// findExactly is block.File.Find without the series that have no visible row in the query's range.
func (s *seriesSet) findExactly(ctx context.Context, open *OpenFile, mask manifest.Mask, pool *block.LabelPool) ([]block.Entry, error) {
	q := s.query
	search := gapSearch{open: open, mask: mask, query: &s.query, resolution: open.Entry.Kind.Resolution(), reads: s.trace.Reads(), empty: map[int32]bool{}}
	if surroundsRange := open.Entry.MinT < q.MinT && open.Entry.MaxT > q.MaxT; surroundsRange || len(mask) > 0 {
		if err := search.run(ctx); err != nil {
			return nil, s.files.reportCorrupt(err)
		}
	}
	if q.Limit > 0 { // Find then stops among the series that the search has judged.
		q.Limit += min(len(search.empty), math.MaxInt-q.Limit)
	}
	found, err := open.WithMask(mask).Find(ctx, &q, pool)
	return slices.DeleteFunc(found, func(e block.Entry) bool { return search.empty[e.Number()] }), err
}

// gapSearch finds the matching series of a file that have no visible row in the query's range.
type gapSearch struct {
	open       *OpenFile
	mask       manifest.Mask
	query      *series.Query
	resolution int64 // 0 for raw samples.
	reads      *series.Reads
	empty      map[int32]bool // By block.Entry.Number.

	// The series that are read next, and their pages.
	pending []block.Ref
	pages   block.PagePlan
}

// run stops early once the query's limit of series are known to have rows.
func (g *gapSearch) run(ctx context.Context) error {
	var readErr error
	matched := 0
	err := g.open.WithMask(g.mask).Match(ctx, g.query, func(e block.Entry) bool {
		matched++
		mask := g.mask
		if mask != nil {
			mask = mask.Of(e.TemporaryLabels())
		}
		if ref := e.Ref(); !g.indexProves(&ref, mask) {
			g.add(ref)
		}
		if g.isFull() {
			readErr = g.readPending(ctx)
		}
		isEnough := g.query.Limit > 0 && matched-len(g.empty)-len(g.pending) >= g.query.Limit
		return !isEnough && readErr == nil && ctx.Err() == nil
	})
	if err = cmp.Or(err, readErr, ctx.Err()); err != nil {
		return err
	}
	return g.readPending(ctx)
}

// indexProves reports whether the index shows a visible row of a series in the range. The mask is of that series.
func (g *gapSearch) indexProves(ref *block.Ref, mask manifest.Mask) bool {
	minT, maxT := g.query.MinT, g.query.MaxT
	// A tombstone hides an aggregate if it meets any of its samples.
	counts := func(t int64) bool { return minT <= t && t <= maxT && !mask.Meets(t-g.resolution, t+g.resolution) }
	if counts(ref.MinT) || counts(ref.MaxT) {
		return true
	}
	// Without a tombstone, both ends are outside the range here. No gap may be long enough to cover it.
	if g.resolution == 0 && !mask.Meets(minT, maxT) && ref.Presence.Continuous(maxT-minT+1) {
		return true
	}
	for t := range ref.PageBounds(minT, maxT) { // The time of an aggregate is the end of its interval.
		if counts(t) && t-g.resolution >= minT {
			return true
		}
	}
	return false
}

// lastEnd returns a time that the interval around the end of the range does not exceed.
func (g *gapSearch) lastEnd() int64 {
	return min(g.query.MaxT, math.MaxInt64-g.resolution) + g.resolution
}

func (g *gapSearch) add(ref block.Ref) {
	g.pending = append(g.pending, ref)
	if g.resolution == 0 {
		g.pages.AddSamples(g.open.Reader, ref, g.query.MinT, g.query.MaxT)
	} else {
		g.pages.AddAggregates(g.open.Aggregates, ref, aggregate.First, g.query.MinT, g.lastEnd())
	}
}

func (g *gapSearch) isFull() bool {
	return len(g.pending) >= maxPending || g.pages.Bytes() >= block.LookupFetchBytes
}

func (g *gapSearch) readPending(ctx context.Context) error {
	pending, pages := g.pending, g.pages
	g.pending, g.pages = nil, block.PagePlan{}
	if err := pages.Fetch(ctx, g.reads); err != nil || len(pending) == 0 {
		return err
	}
	var holds func(block.Ref, manifest.Mask) (bool, error)
	if g.resolution == 0 {
		scan := g.open.Reader.Scan(g.query.MinT, g.query.MaxT)
		defer scan.Close()
		scan.Count(g.reads)
		holds = scan.Holds
	} else {
		scan := g.open.Aggregates.Scan(aggregate.First, g.query.MinT, g.lastEnd())
		defer scan.Close()
		scan.Count(g.reads)
		holds = func(ref block.Ref, mask manifest.Mask) (bool, error) { return holdsAggregate(scan, ref, mask, g.query) }
	}
	for _, ref := range pending {
		found, err := holds(ref, g.mask.Of(ref.Labels()))
		if err != nil {
			return err
		}
		if !found {
			g.empty[ref.Number] = true
		}
	}
	return nil
}

// holdsAggregate reports whether the times of a visible aggregate of a series meet the query's range. The mask is of that series.
func holdsAggregate(scan *block.AggregateScan, ref block.Ref, mask manifest.Mask, q *series.Query) (found bool, err error) {
	err = scan.Read(ref, func(a *aggregate.Buckets) {
		for i := range a.Len() {
			first, last := a.Times(i)
			isInRange := first <= q.MaxT && last >= q.MinT
			found = found || isInRange && !mask.Meets(first, last)
		}
	})
	return found, err
}
