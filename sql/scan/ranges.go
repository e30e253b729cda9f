package scan

import (
	"slices"

	"herringbone/sql/syntax"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file applies the time ranges of a table. Skipping the gaps between them is only an optimisation, so it is also correct
// to work with everything from Table.minT to Table.maxT.

// sampleRanges returns the ranges of a filter, each widened as in Table.times.
func sampleRanges(f syntax.Filter, resolution int64) []series.TimeRange {
	ranges := make([]series.TimeRange, len(f.Ranges))
	for i, t := range f.Ranges {
		ranges[i].MinT, ranges[i].MaxT = widened(t.MinT, t.MaxT, resolution)
	}
	return series.Union(ranges)
}

// rangesIn returns the ranges of r in which a file may have samples.
func (r *Table) rangesIn(f *manifest.File) []series.TimeRange {
	return slices.DeleteFunc(slices.Clone(r.ranges), func(t series.TimeRange) bool { return t.MinT > f.MaxT || t.MaxT < f.MinT })
}

func (r *Table) skips(f *manifest.File) bool { return len(r.rangesIn(f)) == 0 }

// overlapping returns the number of ranges in which a series may have samples.
func overlapping(ref block.Ref, ranges []series.TimeRange) (n int) {
	for _, t := range ranges {
		if t.MinT <= ref.MaxT && t.MaxT >= ref.MinT {
			n++
		}
	}
	return n
}

// rowsIn estimates how many samples of a series are in the ranges.
func rowsIn(ref block.Ref, ranges []series.TimeRange) (rows int64) {
	for _, t := range ranges {
		if t.MinT <= ref.MaxT && t.MaxT >= ref.MinT {
			rows += share(ref, t.MinT, t.MaxT)
		}
	}
	return rows
}

// share estimates how many samples of a series lie in minT … maxT.
func share(ref block.Ref, minT, maxT int64) int64 {
	from, to := max(ref.MinT, minT), min(ref.MaxT, maxT)
	if from <= ref.MinT && to >= ref.MaxT {
		return ref.Rows
	}
	return 1 + int64(float64(ref.Rows)*float64(to-from)/float64(ref.MaxT-ref.MinT))
}
