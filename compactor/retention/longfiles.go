package retention

import (
	"fmt"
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

// denseAt returns the extents of the dense long files that a cutoff would divide.
func (all extents) denseAt(cutoff, sparseRows int64) extents {
	files := make([]*manifest.File, len(all))
	for i, e := range all {
		files[i] = e.file
	}
	dense := plan.DenseLongFiles(files, sparseRows)
	return slices.DeleteFunc(slices.Clone(all), func(e extent) bool {
		return !dense[e.file.ID] || cutoff < e.from || cutoff >= e.file.MaxT
	})
}

// needsMeasuring reports whether a dense long file is rewritten before a cutoff advances in it.
func (e extent) needsMeasuring() bool {
	lostFirstMonth := e.from > endOfMonth(e.file.MinT)
	return e.file.Kind == manifest.Samples || lostFirstMonth
}

// checkMeasurable returns an error if an estimated cutoff waits for a rewrite, but no job is due.
func (d storedData) checkMeasurable(estimate int64, jobsAreDue bool) error {
	for _, e := range d.extents.denseAt(estimate, d.sparseRows) {
		if e.needsMeasuring() && !jobsAreDue {
			return fmt.Errorf("no more samples expire until %s has been rewritten, but no job can do that; check whether it is quarantined", e.file.Name)
		}
	}
	return nil
}

// endOfMonth returns the midnight that ends the month of a timestamp. Downsampling intervals end there too.
func endOfMonth(t int64) int64 { return series.UnitOf(series.UnitMonth, series.Day(t)).End() }

// cautiousCutoff returns how far a size limit may advance towards an estimated cutoff.
func (d storedData) cautiousCutoff(estimate int64) int64 {
	cutoff := estimate
	for _, e := range d.extents.denseAt(estimate, d.sparseRows) {
		if e.needsMeasuring() {
			cutoff = min(cutoff, e.from-1)
		} else {
			cutoff = min(cutoff, endOfMonth(e.file.MinT))
		}
	}
	return cutoff
}

// bytesAtRisk returns what expires if a cutoff advances from one time to another. A dense long file counts as a whole.
func (d storedData) bytesAtRisk(from, to int64) int64 {
	if to <= from {
		return 0
	}
	return d.extents.bytesAfter(from) - d.extents.bytesAfter(to) + d.extents.denseAt(to, d.sparseRows).bytesAfter(to)
}
