package read

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file decides whether the stored rows of a period can be read instead of computing them.

// Coverage says of which selected series Period.Stored has exactly the right rows, once tombstones are applied to them.
type Coverage int

// The coverages.
const (
	Outdated   Coverage = iota // The stored rows of some series are wrong or incomplete, so none may be used.
	SomeSeries                 // They are right, but there are series without any.
	AllSeries
)

// Coverage examines a period. It reads only indexes, unless coarser rows have replaced the samples. The memory that it reserves
// can be released when it returns.
func (in *Intervals) Coverage(ctx context.Context, p *Period) (Coverage, error) {
	if p.unflushed || len(p.Stored) == 0 {
		return Outdated, nil
	}
	files := slices.DeleteFunc(slices.Clone(p.Files), func(f *manifest.File) bool {
		isOriginal := f.Kind == manifest.Samples || f.SamplesDropped
		return !isOriginal && !in.isStored(f)
	})
	key := in.coverageKey(p, files)
	if c, ok := in.reader.coverages.get(key); ok {
		return c, nil
	}
	s, err := in.find(ctx, p, files, false)
	if err != nil {
		return Outdated, fmt.Errorf("check downsampled data: %w", err)
	}
	c, err := s.coverage(ctx)
	if err = errors.Join(err, s.Close()); err != nil {
		return Outdated, fmt.Errorf("check downsampled data: %w", err)
	}
	in.reader.coverages.put(key, c)
	return c, nil
}

func (s *periodSet) coverage(ctx context.Context) (Coverage, error) {
	if err := s.plan(ctx); err != nil {
		return Outdated, err
	}
	c := AllSeries
	for s.Next() {
		if !slices.ContainsFunc(s.cur.hits, s.isStored) {
			c = SomeSeries
		} else if right, err := s.storedRowsAreRight(ctx, s.current()); err != nil || !right {
			return Outdated, err
		}
	}
	return c, nil
}

func (s *periodSet) storedRowsAreRight(ctx context.Context, f *foundAggregates) (bool, error) {
	if s.storedFilesOverlap(f.hits) {
		return false, nil
	}
	if slices.ContainsFunc(f.hits, s.isCoarser) {
		return s.storedRowsMatchCoarser(ctx, f)
	}
	for i, h := range f.hits {
		if !s.isStored(h) {
			if ref := h.ref(); !f.used.cover(s.within(ref.MinT, ref.MaxT)) {
				return false, nil
			}
			continue
		}
		file := s.aggregatesOf(h)
		begin := max(file.Day*series.DayMillis, s.minT)
		usedWhole := slices.ContainsFunc(f.used, func(c aggregateRange) bool { return c.hit == i && c.minT == begin })
		if !file.SamplesDropped && !usedWhole {
			return false, nil
		}
	}
	return true, nil
}

// storedFilesOverlap reports whether a series is in two stored files of one day, which could both have a row of an interval.
func (s *periodSet) storedFilesOverlap(hits []hit) bool {
	var seen []*manifest.File
	for _, h := range hits {
		if !s.isStored(h) {
			continue
		}
		f := s.aggregatesOf(h)
		if slices.ContainsFunc(seen, func(o *manifest.File) bool { return o.Day < f.Day+int64(f.Days) && f.Day < o.Day+int64(o.Days) }) {
			return true
		}
		seen = append(seen, f)
	}
	return false
}

// storedRowsMatchCoarser reports whether a series has only coarser rows, and stored rows that all add up to them.
func (s *periodSet) storedRowsMatchCoarser(ctx context.Context, f *foundAggregates) (bool, error) {
	if slices.ContainsFunc(f.hits, func(h hit) bool { return !s.isCoarser(h) && !s.isFiner(h) }) {
		return false, nil
	}
	err := s.readRows(ctx, f)
	if _, ok := errors.AsType[*CoarserError](err); ok {
		return false, nil
	}
	return s.rows.Len() == s.finer.Len(), err
}

// coverageKey identifies everything that a coverage depends on. Files never change, so an entry cannot become outdated.
func (in *Intervals) coverageKey(p *Period, files []*manifest.File) (key [sha256.Size]byte) {
	q := in.query
	text := fmt.Appendf(nil, "%d %q %q %v", q.Resolution, q.Matchers, q.Filter.String(), in.rangesIn(p))
	for _, f := range files {
		text = fmt.Appendf(text, "\n%s", f.ID)
		for _, t := range in.snapshot.Mask(f) {
			text = fmt.Appendf(text, " %d %d %q %q", t.MinT, t.MaxT, t.Matchers, t.Except)
		}
	}
	return sha256.Sum256(text)
}

// maxCoverages bounds a coverageCache to a few megabytes.
const maxCoverages = 50_000

// coverageCache saves a repeated statement from examining the same history again. The zero value is empty.
type coverageCache struct {
	mu    sync.Mutex
	known map[[sha256.Size]byte]Coverage
}

func (c *coverageCache) get(key [sha256.Size]byte) (Coverage, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	coverage, ok := c.known[key]
	return coverage, ok
}

func (c *coverageCache) put(key [sha256.Size]byte, coverage Coverage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known == nil || len(c.known) >= maxCoverages {
		c.known = map[[sha256.Size]byte]Coverage{}
	}
	c.known[key] = coverage
}
