package read

import (
	"context"
	"slices"
	"sort"
	"sync"

	"herringbone/storage/block"
	"herringbone/storage/bucket"
)

// This file fetches the pages of a selection from an object store.
//
// A query reads one series from all its files before it reads the next, so it would wait for one request after another. Instead,
// the series are divided into batches, and the first read in a batch fetches the pages of all its series concurrently. They go to
// the local cache, so only the running requests take memory. Batches keep a large query from evicting its pages before it has
// read them, and from fetching much more than it reads if it ends early.

const (
	firstBatchBytes = 32 << 20
	maxBatchBytes   = 128 << 20
	// cacheShare is the fraction of the local cache that a batch aims for.
	cacheShare = 8
)

// pageFetcher fetches the pages of a seriesSet. It is safe for concurrent use.
type pageFetcher struct {
	ctx    context.Context
	remote bucket.Remote
	// planSeries adds the pages that are needed of a series, which has a position in the set.
	planSeries func(p *block.PagePlan, position int, hits []hit)

	planned sync.Once
	batches []*pageBatch
}

type pageBatch struct {
	first int // The position of its first series.
	plan  block.PagePlan

	fetched sync.Once
	err     error
}

// fetchPages returns when the pages of the series at a position are in the local cache.
func (s *seriesSet) fetchPages(position int) error {
	f := s.fetcher
	if f == nil {
		return nil
	}
	f.planned.Do(func() { f.plan(s.hits, s.query.Limit) })
	b := f.batches[sort.Search(len(f.batches), func(i int) bool { return f.batches[i].first > position })-1]
	b.fetched.Do(func() {
		b.err = s.files.reportCorrupt(b.plan.Fetch(f.ctx, s.trace.Reads()))
		b.plan = block.PagePlan{}
	})
	return b.err
}

// plan divides the first limit series into batches, or all if limit is 0.
func (f *pageFetcher) plan(hits []hit, limit int) {
	cache := f.remote.CacheBytes()
	var current *pageBatch
	for position, size := 0, int64(firstBatchBytes); len(hits) > 0 && (limit == 0 || position < limit); position++ {
		if current == nil || current.plan.Bytes() > min(size, cache/cacheShare) {
			if current != nil {
				size = maxBatchBytes
			}
			current = &pageBatch{first: position, plan: block.PagePlan{MaxBytes: max(cache/2, 1)}} // One series can exceed a batch.
			f.batches = append(f.batches, current)
		}
		same := sameSeries(hits)
		f.planSeries(&current.plan, position, same)
		hits = hits[len(same):]
	}
}

// planSamples adds the pages that foundSeries.Read is expected to need.
func (s *seriesSet) planSamples(p *block.PagePlan, _ int, hits []hit) {
	needsSamples := func(h hit) bool {
		if h.memory != nil {
			return false
		}
		ref := h.ref()
		return !s.proves(s.scans[h.order], h.entry, &ref)
	}
	if s.query.Presence > 0 && !slices.ContainsFunc(hits, needsSamples) {
		return
	}
	if s.query.Newest {
		hits = hits[len(hits)-1:]
	}
	for _, h := range hits {
		s.planHit(p, h)
	}
}

func (s *seriesSet) planHit(p *block.PagePlan, h hit) {
	if h.memory == nil && s.scans[h.order].open.Reader != nil {
		minT, maxT := s.rangeIn(s.scans[h.order])
		p.AddSamples(s.scans[h.order].open.Reader, h.ref(), minT, maxT)
	}
}

// planAggregates adds the pages that foundAggregates.Read needs.
func (s *aggregateSet) planAggregates(p *block.PagePlan, position int, hits []hit) {
	var used aggregateRanges
	if s.used != nil {
		used = s.used[position]
	}
	for _, h := range hits {
		if !s.skips(h, used) {
			s.planHit(p, h)
		}
	}
	for _, c := range used {
		h := hits[c.hit]
		p.AddAggregates(s.scans[h.order].open.Aggregates, h.ref(), s.columnsOf(h), s.minT, s.maxT)
	}
}
