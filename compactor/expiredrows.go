package compactor

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const (
	// A file is rewritten when one in expiredShare of its rows has expired. Each rewrite then shrinks it by a third, so all of them
	// together write at most twice its size.
	expiredShare = 3
	// minExpiredRows is the number of rows from which a rewrite is worthwhile.
	minExpiredRows = 50_000
	// expiryChecksPerPlan bounds how much the search delays a plan.
	expiryChecksPerPlan = 8
)

// expiredFiles returns the files that should be rewritten without their expired rows. Retention rules select series, so only a
// file's index can tell. It is read again only when a cutoff advances within or just past the file's time range.
func (c *Compactor) expiredFiles(ctx context.Context, s *manifest.Snapshot) map[string]bool {
	var checks []fileCheck
	var liveBytes int64
	for f := range s.All() {
		liveBytes += f.Size
		if !hasIndex(f) || f.Rows < minExpiredRows {
			continue
		}
		key := f.ID
		for _, t := range overdueRules(s, f) {
			key += fmt.Sprintf(" %q %v %d", t.Rule, t.Except, min(overdue(t), f.MaxT))
		}
		if key != f.ID {
			checks = append(checks, fileCheck{f, key})
		}
	}
	found, err := c.expired.update(ctx, checks, expiryChecksPerPlan, func(f *manifest.File) (bool, error) {
		rows, err := c.expiredRows(ctx, f, overdueRules(s, f))
		return rows >= max(minExpiredRows, f.Rows/expiredShare), err
	})
	if err != nil {
		c.opts.log().Warn("could not count the expired rows of a file, will retry", "err", err)
	}
	if c.addRewritten(WholeStore, 0) > max(liveBytes/garbageShare, minGarbageBytes) { // A new rule must not fill the disk.
		return nil
	}
	return found
}

// overdue returns the time up to which expired rows can cause a rewrite of their file. It is two steps behind the cutoff, so that
// even a short file is not rewritten at every step.
func overdue(t *manifest.Tombstone) int64 { return t.MaxT - (t.Created-t.MaxT)/50 }

// overdueRules returns the retention tombstones that may hide overdue rows of f, sorted by rule.
func overdueRules(s *manifest.Snapshot, f *manifest.File) manifest.Mask {
	mask := slices.DeleteFunc(slices.Clone(s.Mask(f)), func(t *manifest.Tombstone) bool { return t.Cause != manifest.Expired || overdue(t) < f.MinT })
	slices.SortFunc(mask, func(a, b *manifest.Tombstone) int { return cmp.Compare(a.Rule, b.Rule) })
	return mask
}

// expiredRows estimates how many rows the tombstones hide, assuming that each series has evenly spaced samples.
func (c *Compactor) expiredRows(ctx context.Context, f *manifest.File, mask manifest.Mask) (total int64, err error) {
	index, closeIndex, err := openIndex(ctx, c.opts.Bucket, f)
	if err != nil {
		return 0, err
	}
	defer closeIndex()
	slices.SortFunc(mask, func(a, b *manifest.Tombstone) int { return cmp.Compare(b.MaxT, a.MaxT) })
	for i, t := range mask {
		err := index.Match(ctx, &series.Query{Matchers: t.Matchers, MinT: math.MinInt64, MaxT: overdue(t)}, func(e block.Entry) bool {
			if ref, ls := e.Ref(), e.TemporaryLabels(); t.HidesSeries(ls) && len(mask[:i].Of(ls)) == 0 { // The latest cutoff counts.
				first := float64(ref.MinT) - 1
				total += int64(float64(ref.Rows) * (float64(min(t.MaxT, ref.MaxT)) - first) / max(float64(ref.MaxT)-first, 1))
			}
			return true
		})
		if err != nil {
			return 0, err
		}
	}
	return total, nil
}
