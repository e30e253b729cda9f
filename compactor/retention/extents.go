package retention

import (
	"math"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file measures data from the catalog alone. It assumes that the bytes of a file are spread evenly over its time range.

// extent is a file, and the time from which its rows have not expired for all series.
type extent struct {
	file *manifest.File
	from int64
}

func extentOf(s *manifest.Snapshot, f *manifest.File) extent {
	e := extent{file: f, from: f.MinT}
	for _, t := range s.Mask(f) {
		if t.Cause == manifest.Expired && !IsSelective(t) {
			e.from = max(e.from, t.MaxT+1)
		}
	}
	return e
}

// IsSelective reports whether a tombstone may leave out some series.
func IsSelective(t *manifest.Tombstone) bool {
	return len(t.Except) > 0 || !plan.Selector(t.Matchers).MatchesAll()
}

// bytesAfter returns the bytes of the unexpired rows that are later than a cutoff.
func (e extent) bytesAfter(cutoff int64) int64 {
	return plan.BytesAfter(e.file, max(cutoff, e.from-1))
}

// extents has one extent for each live file of a scope.
type extents []extent

func extentsOf(s *manifest.Snapshot, scope series.Tenant) (all extents) {
	for _, f := range plan.FilesOf(s, tenantsOf(s, scope)...) {
		all = append(all, extentOf(s, f))
	}
	return all
}

func tenantsOf(s *manifest.Snapshot, scope series.Tenant) []series.Tenant {
	if scope == WholeStore {
		return s.Tenants()
	}
	return []series.Tenant{scope}
}

func (all extents) bytesAfter(cutoff int64) (bytes int64) {
	for _, e := range all {
		bytes += e.bytesAfter(cutoff)
	}
	return bytes
}

// retained returns the bytes of the unexpired rows.
func (all extents) retained() int64 { return all.bytesAfter(math.MinInt64) }

// oldest returns the earliest time that may have an unexpired row, or math.MaxInt64 if there is none.
func (all extents) oldest() int64 {
	oldest := int64(math.MaxInt64)
	for _, e := range all {
		if e.from <= e.file.MaxT {
			oldest = min(oldest, e.from)
		}
	}
	return oldest
}

// cutoff returns the earliest time after which the rows fit in a budget, or math.MinInt64 if all of them fit.
func (all extents) cutoff(budget int64) int64 {
	if all.retained() <= budget {
		return math.MinInt64
	}
	tooEarly := all.oldest() - 1
	fits := tooEarly
	for _, e := range all {
		fits = max(fits, e.file.MaxT)
	}
	for tooEarly+1 < fits {
		middle := tooEarly + int64(uint64(fits-tooEarly)/2)
		if all.bytesAfter(middle) <= budget {
			fits = middle
		} else {
			tooEarly = middle
		}
	}
	return fits
}

func totalSize(files []*manifest.File) (bytes int64) {
	for _, f := range files {
		bytes += f.Size
	}
	return bytes
}
