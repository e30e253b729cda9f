package compactor

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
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
	// Under a size limit that is full (see retention.Quotas.IsFull), a file of any size is rewritten when one in displacingShare of its rows has expired and
	// still counts towards the limit.
	displacingShare = 10
	// expiryChecksPerPlan bounds how much the search delays a plan.
	expiryChecksPerPlan = 8
	// urgentChecksPerPlan applies instead while a size cutoff may be waiting for the results.
	urgentChecksPerPlan = 64
)

// expiredCount is the number of expired rows in a file.
type expiredCount struct {
	all int64
	// selective are those of cutoffs that apply only to some series. The catalog cannot tell their size, so they count towards size
	// limits. The others displace nothing, and rewriting early for them would copy every file of a full store about ten times.
	selective int64
}

func (n expiredCount) worthRewriting(f *manifest.File) bool {
	return n.all >= max(minExpiredRows, f.Rows/expiredShare)
}

func (n expiredCount) displaces(f *manifest.File) bool {
	return n.selective*displacingShare >= max(f.Rows, 1)
}

// expiryChecks returns the files whose expired rows are counted, and those among them whose expired rows may displace history.
// Retention rules select series, so only a file's index can tell. It is read again only when a cutoff advances within or just past
// the file's time range.
func expiryChecks(s *manifest.Snapshot, limits retention.Quotas) (all, urgent []fileCheck) {
	for f := range s.All() {
		isFull, isLarge := limits.IsFull(f.Tenant), f.Rows >= minExpiredRows
		if !hasIndex(f) || !isFull && !isLarge {
			continue
		}
		rules := overdueRules(s, f)
		check := fileCheck{f, f.ID}
		for _, t := range rules {
			check.key += fmt.Sprintf(" %q %v %d", t.Rule, t.Except, min(overdue(t), f.MaxT))
		}
		switch {
		case isFull && slices.ContainsFunc(rules, retention.IsSelective):
			all, urgent = append(all, check), append(urgent, check)
		case isLarge && len(rules) > 0:
			all = append(all, check)
		}
	}
	return all, urgent
}

// describeExpired tells the planner which files to rewrite without their expired rows.
func (c *Compactor) describeExpired(ctx context.Context, s *manifest.Snapshot, limits retention.Quotas, state *plan.State) {
	checks, urgent := expiryChecks(s, limits)
	isUnread := func(f fileCheck) bool { return c.expired.cached(f).unread() }
	cutoffMayWait := slices.ContainsFunc(urgent, isUnread) // See mayDisplace.
	limit := expiryChecksPerPlan
	if cutoffMayWait {
		limit = urgentChecksPerPlan
	}
	counts, err := c.expired.update(ctx, checks, limit, func(f *manifest.File) (expiredCount, error) {
		return c.expiredRows(ctx, f, overdueRules(s, f))
	})
	switch {
	case err != nil:
		c.opts.log().Warn("could not count the expired rows of a file, will retry", "err", err)
	case slices.ContainsFunc(urgent, isUnread):
		c.countedExpired.Store(true)
		c.Poke()
	case cutoffMayWait:
		c.countedExpired.Store(true)
		c.retention.RequestRun()
	}
	var liveBytes int64
	for f := range s.All() {
		liveBytes += f.Size
	}
	if c.addRewritten(retention.WholeStore, 0) > max(liveBytes/garbageShare, minGarbageBytes) { // A new rule must not fill the disk.
		return
	}
	for _, f := range checks {
		if counts[f.ID].worthRewriting(f.File) {
			state.Expired[f.ID] = true
		}
	}
	state.Displacing = map[string]bool{}
	for _, f := range urgent {
		state.Displacing[f.ID] = counts[f.ID].displaces(f.File)
	}
}

// mayDisplace returns plan.State.Displacing without reading an object. It includes the files that the planner has yet to read,
// because a size cutoff that does not wait for them cannot be undone.
func (c *Compactor) mayDisplace(s *manifest.Snapshot, limits retention.Quotas) map[string]bool {
	_, urgent := expiryChecks(s, limits)
	files := map[string]bool{}
	for _, f := range urgent {
		fact := c.expired.cached(f)
		files[f.ID] = fact.unread() || fact.value.displaces(f.File)
	}
	return files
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
func (c *Compactor) expiredRows(ctx context.Context, f *manifest.File, mask manifest.Mask) (count expiredCount, err error) {
	index, closeIndex, err := openIndex(ctx, c.opts.Bucket, f)
	if err != nil {
		return count, err
	}
	defer closeIndex()
	slices.SortFunc(mask, func(a, b *manifest.Tombstone) int { return cmp.Compare(b.MaxT, a.MaxT) })
	for i, t := range mask {
		var rows int64
		err := index.Match(ctx, &series.Query{Matchers: t.Matchers, MinT: math.MinInt64, MaxT: overdue(t)}, func(e block.Entry) bool {
			if ref, ls := e.Ref(), e.TemporaryLabels(); t.HidesSeries(ls) && len(mask[:i].Of(ls)) == 0 { // The latest cutoff counts.
				first := float64(ref.MinT) - 1
				rows += int64(float64(ref.Rows) * (float64(min(t.MaxT, ref.MaxT)) - first) / max(float64(ref.MaxT)-first, 1))
			}
			return true
		})
		if err != nil {
			return count, err
		}
		count.all += rows
		if retention.IsSelective(t) {
			count.selective += rows
		}
	}
	return count, nil
}
