package retention

import (
	"fmt"
	"slices"

	"herringbone/compactor/plan"
	"herringbone/internal/human"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file keeps estimates from deciding about a dense file of a year or more. Most of its bytes can be in a few months, so a
// cutoff that assumes an even spread could expire several times too much. If the estimated cutoff of a size limit falls in one:
//
//	The file                                                  The cutoff
//	has raw samples, and a copy fits beside the reserve       waits until the file is split into months
//	has lost its first month                                  waits until the file is rewritten, which measures the rest
//	is in neither state, or no job can run                    advances to the end of the file's first month at most
//
// If the rewrite is impossible, every retention run fails and names the file, until the cutoff is beyond its end and needs no estimate.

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
func (e extent) needsMeasuring(spareBytes int64) bool {
	canSplit := e.file.Kind == manifest.Samples && e.file.Size <= spareBytes
	return canSplit || e.lostFirstMonth()
}

func (e extent) lostFirstMonth() bool { return e.from > endOfMonth(e.file.MinT) }

// checkMeasurable returns an error if an estimated cutoff waits for a rewrite that cannot happen.
func (d storedData) checkMeasurable(estimate, freeBytes int64, jobsAreDue bool) error {
	for _, e := range d.extents.denseAt(estimate, d.sparseRows) {
		const waits = "no more samples expire until %s has been rewritten, "
		switch rest := e.bytesAfter(noCutoff); {
		case !e.lostFirstMonth():
		case !jobsAreDue:
			return fmt.Errorf(waits+"but no job can do that; check whether it is quarantined", e.file.Name)
		case rest > freeBytes:
			return fmt.Errorf(waits+"which needs about %s of free disk space", e.file.Name, human.Bytes(rest))
		}
	}
	return nil
}

// endOfMonth returns the midnight that ends the month of a timestamp. Downsampling intervals end there too.
func endOfMonth(t int64) int64 { return series.UnitOf(series.UnitMonth, series.Day(t)).End() }

// cautiousCutoff returns how far a size limit may advance towards an estimated cutoff.
func (d storedData) cautiousCutoff(estimate int64, spareBytes int64, jobsAreDue bool) int64 {
	cutoff := estimate
	for _, e := range d.extents.denseAt(estimate, d.sparseRows) {
		if jobsAreDue && e.needsMeasuring(spareBytes) {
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
