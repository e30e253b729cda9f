package retention

import (
	"slices"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file keeps estimates from deciding about a dense file of a year or more. Most of its bytes can be in a few months, so a
// cutoff that assumes an even spread could expire several times too much. If the estimated cutoff of a size limit falls in one:
//
//	The file                                         The cutoff
//	has raw samples                                  waits until the file is split into months
//	has aggregates, which cannot be split            advances to the end of the file's first month at most
//	has aggregates, and has lost its first month     waits until the file is rewritten, which measures the rest
//
// Free disk space has no say in this: it changes with every job and garbage collection, whereas expiry cannot be undone. A job
// that lacks room fails and is retried like any other. The wait also ends once the cutoff is beyond the file, and needs no estimate.

// dense returns the extents of the dense long files.
func (all extents) dense(sparseRows int64) extents {
	files := make([]*manifest.File, len(all))
	for i, e := range all {
		files[i] = e.file
	}
	dense := plan.DenseLongFiles(files, sparseRows)
	return slices.DeleteFunc(slices.Clone(all), func(e extent) bool { return !dense[e.file.ID] })
}

// denseAt returns the extents of the dense long files that a cutoff would divide.
func (all extents) denseAt(cutoff, sparseRows int64) extents {
	return slices.DeleteFunc(all.dense(sparseRows), func(e extent) bool { return cutoff < e.from || cutoff >= e.file.MaxT })
}

// needsMeasuring reports whether a dense long file is rewritten before a cutoff advances in it.
func (e extent) needsMeasuring() bool {
	lostFirstMonth := e.from > endOfMonth(e.file.MinT)
	return e.file.Kind == manifest.Samples || lostFirstMonth
}

// endOfMonth returns the midnight that ends the month of a timestamp. Downsampling intervals end there too.
func endOfMonth(t int64) int64 { return series.UnitOf(series.UnitMonth, series.Day(t)).End() }

// cautiousCutoff returns how far a size limit may advance towards an estimated cutoff, and a file that holds it back, if any.
func (d storedData) cautiousCutoff(estimate int64) (cutoff int64, waitsFor *manifest.File) {
	cutoff = estimate
	for _, e := range d.extents.denseAt(estimate, d.sparseRows) {
		furthest := endOfMonth(e.file.MinT)
		if e.needsMeasuring() {
			furthest = e.from - 1
		}
		if furthest < cutoff {
			cutoff, waitsFor = furthest, e.file
		}
	}
	return cutoff, waitsFor
}

// withoutExcess returns the data as if some tenants' cutoffs had not been held back. The store's limit uses it, so that other
// tenants do not lose samples in their place. A wrong estimate cannot expire more than the real sizes would.
func (d storedData) withoutExcess(heldBack map[series.Tenant]int64) storedData {
	d.extents = slices.Clone(d.extents)
	for i, e := range d.extents {
		if cutoff, ok := heldBack[e.file.Tenant]; ok {
			d.extents[i].from = max(e.from, cutoff+1)
		}
	}
	return d
}

// bytesAtRisk returns what expires if a cutoff advances from one time to another. A dense long file counts as a whole.
func (d storedData) bytesAtRisk(from, to int64) int64 {
	if to <= from {
		return 0
	}
	return d.extents.bytesAfter(from) - d.extents.bytesAfter(to) + d.extents.denseAt(to, d.sparseRows).bytesAfter(to)
}
