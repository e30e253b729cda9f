package pipeline

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"herringbone/storage/series"
)

// This file finds and removes the samples of an import that would interleave two HA replicas.

// markCovered marks the samples that Covered reports, as undecided unless two replicas are proven. own is sorted by time.
func (c *overlapCheck) markCovered(own []item, stored *series.Samples) {
	times := timesOf(own)
	covered, isProven := cover(stored.Times, times)
	if covered == nil {
		return
	}
	i := 0
	for _, it := range own {
		if it.t != times[i] {
			i++
		}
		switch {
		case covered[i] && isProven:
			c.covered.add(c.w.batch, it)
		case covered[i]:
			c.addUndecided(it, stored)
		}
	}
}

func (c *overlapCheck) addUndecided(it item, stored *series.Samples) {
	c.undecided.add(c.w.batch, it)
	if from, to := stored.Range(it.t-OverlapMargin, it.t+OverlapMargin); from == to {
		c.distant.add(c.w.batch, it)
	}
}

// timesOf returns the distinct timestamps of sorted items.
func timesOf(sorted []item) []int64 {
	times := make([]int64, len(sorted))
	for i, it := range sorted {
		times[i] = it.t
	}
	return slices.Compact(times)
}

// hasContext reports whether the stored samples near an imported one suffice for mayBeCovered. That spares frequent series its wide read.
func hasContext(stored *series.Samples, t int64) bool {
	from, to := stored.Range(t-OverlapMargin, t+OverlapMargin)
	at, isStored := slices.BinarySearch(stored.Times, t)
	fewer, more := min(at-from, to-at), max(at-from, to-at)
	isBesideGap := fewer == 0 && more >= minForInterval
	return isStored || fewer >= 2 || isBesideGap
}

// markUndecided applies mayBeCovered to a sparse series.
func (c *overlapCheck) markUndecided(s *importedSeries, stored *series.Samples) error {
	for _, it := range c.sortedItems(s.entries...) {
		if mayBeCovered(stored.Times, it.t) {
			c.addUndecided(it, stored)
		}
	}
	return nil
}

// markMerged marks a series if the batch itself has two replicas of it, because their label was removed. Neither is stored yet, so
// no read would find that. A single sample is no evidence: a file can have one in each line, in any order.
func (c *overlapCheck) markMerged(s *importedSeries) {
	if len(s.entries) == 1 {
		return
	}
	var floats, histograms [][]int64 // One replica sends these in two entries, which alternate if its series changes type.
	for _, e := range s.entries {
		switch {
		case !e.isList:
		case e.samples < e.sampleEnd:
			floats = append(floats, timesOf(c.sortedItems(e)))
		default:
			histograms = append(histograms, timesOf(c.sortedItems(e)))
		}
	}
	if anyInterleave(floats) || anyInterleave(histograms) {
		for _, it := range c.sortedItems(s.entries...) {
			c.merged.add(c.w.batch, it)
		}
	}
}

// anyInterleave compares each list of timestamps with the earlier one that ends last.
func anyInterleave(lists [][]int64) bool {
	slices.SortFunc(lists, func(a, b []int64) int { return cmp.Compare(a[0], b[0]) })
	var latest []int64
	for _, list := range lists {
		if Covered(latest, list) != nil {
			return true
		}
		if latest == nil || list[len(list)-1] > latest[len(latest)-1] {
			latest = list
		}
	}
	return false
}

// removeMarked skips the samples that are known to be duplicates, and rejects those that may be.
func (c *overlapCheck) removeMarked() error {
	if c.covered.isEmpty() && c.undecided.isEmpty() && c.merged.isEmpty() {
		return nil
	}
	w := c.w
	reject := func(e *series.Entry, it item, cause, remedy string) fate {
		return w.reject(e, series.ReasonUntranslated, 1, func() string {
			return fmt.Sprintf("%s at %s. %s, pass --keep-overlap (X-Herringbone-Overlap: keep): %s",
				cause, time.UnixMilli(it.t).UTC().Format(time.RFC3339), remedy, Describe(e.Key))
		})
	}
	// A batch of blocks is from one server. If most of its overlap proves that to be another replica, so is the rest, including
	// short-lived series. But a sample far from all stored ones may have been pushed to this replica alone.
	isOtherReplica := c.covered.count() >= c.undecided.count()
	return w.filter(nil, func(e *series.Entry, it item) fate {
		isDuplicate := c.covered.has(it) || isOtherReplica && !c.distant.has(it)
		switch {
		case c.merged.has(it):
			return reject(e, it, "two series get the same labels, and their samples interleave", "If they are not HA replicas")
		case !c.covered.has(it) && !c.undecided.has(it):
			return kept
		case !isDuplicate || w.Overlap == OverlapReject:
			return reject(e, it, "imported and stored samples would interleave", "A second HA replica needs no action. Otherwise")
		case it.kind == kindSample:
			w.result.Skipped.Samples++
		default:
			w.result.Skipped.Histograms++
		}
		return dropped
	})
}
