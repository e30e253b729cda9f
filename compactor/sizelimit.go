package compactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"herringbone/compactor/plan"
	"herringbone/internal/human"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file keeps the store and its tenants within their size limits.
//
// Expiry frees nothing until the grace period is over, so it cannot wait for the limit to be reached. It keeps the retained rows
// and the WAL within 80% of the limit. The rest is four margins of 5%, for:
//
//   - expired, deleted and repeated rows in live files. Beyond the margin, those files are rewritten.
//   - files that await deletion. Beyond the margin, compaction waits if space is short.
//   - the output of a running job. Windows, days and longer units that exceed the margin are not merged.
//   - the data that arrives during one grace period.

// WholeStore is the key of the store's limit in Options.SizeLimits.
const WholeStore series.Tenant = ""

// quota is one size limit and what counts towards it.
type quota struct {
	*survey
	limit, budget, garbage, wal int64
	rewritten                   int64 // By recent jobs that free space.
	partitions                  int
	applied                     *appliedRetention // The record that has the limit.
}

func tenantsOf(s *manifest.Snapshot, scope series.Tenant) []series.Tenant {
	if scope == WholeStore {
		return s.Tenants()
	}
	return []series.Tenant{scope}
}

func (q *quota) margin() int64 { return q.limit / 20 }

func (q *quota) used() int64 { return q.live + q.garbage + q.wal }

// budget returns the bytes that retained rows may use under a limit, where 0 means none.
func budget(scope series.Tenant, limit, wal int64) int64 {
	if limit == 0 {
		return math.MaxInt64
	} else if scope != WholeStore {
		wal = 0
	}
	return limit - limit/5 - min(wal, limit/4) // A larger WAL predates the limit, and is about to be flushed.
}

func (c *Compactor) walBytes() int64 {
	if c.opts.WALBytes == nil {
		return 0
	}
	return c.opts.WALBytes()
}

// lowered compares two limits, where 0 means none.
func lowered(previous, limit int64) bool { return limit != 0 && (previous == 0 || limit < previous) }

// garbageFiles are the files that await deletion.
type garbageFiles map[series.Tenant][]*manifest.File

func (c *Compactor) garbage(ctx context.Context) (garbageFiles, error) {
	files, err := c.opts.Catalog.Deleted(ctx, c.now().Add(plan.WholeDay), math.MaxInt32)
	garbage := garbageFiles{}
	for i := range files {
		garbage[files[i].Tenant] = append(garbage[files[i].Tenant], &files[i].File)
	}
	return garbage, err
}

// measure returns the quota of a tenant or of WholeStore. It surveys the files only if they exceed the budget, or have repeats left
// from when they did.
func (c *Compactor) measure(s *manifest.Snapshot, scope series.Tenant, limit int64, garbage garbageFiles, surveyOf func([]*manifest.File) *survey) *quota {
	q, files := &quota{limit: limit, garbage: totalSize(garbage[scope]), rewritten: c.addRewritten(scope, 0)}, plan.FilesOf(s, tenantsOf(s, scope)...)
	if scope == WholeStore {
		for _, files := range garbage {
			q.garbage += totalSize(files)
		}
		q.wal = c.walBytes()
	}
	partitions := map[[3]string]bool{}
	for _, f := range files {
		partitions[[3]string{string(f.Tenant), string(f.Kind), f.Partition}] = true
	}
	q.survey, q.budget, q.partitions = &survey{live: totalSize(files)}, budget(scope, limit, q.wal), len(partitions)
	if q.live > q.budget || limit > 0 && slices.ContainsFunc(files, c.probes.repeated) {
		q.survey = surveyOf(files)
	}
	return q
}

func totalSize(files []*manifest.File) (bytes int64) {
	for _, f := range files {
		bytes += f.Size
	}
	return bytes
}

func scopeName(scope series.Tenant) string {
	if scope == WholeStore {
		return "the store"
	}
	return "tenant " + string(scope)
}

// expireBySize applies the tenants' limits, and then the store's limit to what is left. Rows that only a refused change keeps do not
// count, so that they cannot displace rows that the accepted settings keep.
func (c *Compactor) expireBySize(ctx context.Context, tuned *tunable, applied appliedRetention, now time.Time, early bool) error {
	limits, accepted := applied.Sizes, map[series.Tenant]manifest.Mask{}
	c.warnIfDiskIsSmaller(limits[WholeStore])
	for t, r := range applied.Refused {
		if len(r.Longer) > 0 {
			accepted[t] = tombstonesOf(applied.of(t).policy(tuned.Rules).Horizons(t, now), t)
		}
	}
	garbage, err := c.garbage(ctx)
	if err != nil {
		return fmt.Errorf("apply size limits: %w", err)
	}
	quarantined, err := c.scrubber.Quarantined(ctx)
	if err != nil {
		return fmt.Errorf("apply size limits: %w", err)
	}
	c.probes.sweep(c.opts.Catalog.Snapshot())
	maps.DeleteFunc(c.replaced, func(scope series.Tenant, _ *fileFacts[float64]) bool { return limits[scope] == 0 })
	// A quarantined file only delays the downsampling of its unit, so the state omits the quarantine.
	state := plan.State{NoOps: c.noOps.set(), Now: now.UnixMilli(), Levels: tuned.Levels, Rules: applied.rules()}
	var errs []error
	var keepFree int64
	for _, scope := range append(c.opts.Catalog.Snapshot().Tenants(), WholeStore) {
		if scope != WholeStore && limits[scope] == 0 { // The store's pass also ends the tombstones of removed limits.
			continue
		}
		if scope == WholeStore && errors.Join(errs...) != nil { // Other tenants would lose what a failed one should have freed.
			errs = append(errs, errors.New("the size limit of the store, if any, waits for the next run"))
			break
		}
		s := c.opts.Catalog.Snapshot()
		by := c.surveyor(s)
		by.periods[underOld], by.quarantined = accepted, quarantined
		var err error
		var due awaiting
		q := c.measure(s, scope, limits[scope], nil, func(files []*manifest.File) *survey {
			err, due = by.findRepeats(ctx, files), c.findAwaiting(ctx, by, scope, files, state)
			by.freed = due.shares
			return by.survey(ctx, files, allReads)
		})
		if err != nil {
			if unreadable := (fileError{}); !early && errors.As(err, &unreadable) && errors.Is(err, syscall.EIO) { // It must not hold up the limit forever.
				err = c.scrubber.Unreadable(ctx, unreadable.file, err)
			}
			errs = append(errs, fmt.Errorf("apply the size limit of %s: %w", scopeName(scope), err))
			continue
		}
		q.keepHidden(nil)
		if q.unreadable > 0 && ctx.Err() == nil {
			c.opts.log().Warn("unreadable files with deleted or expired rows do not count towards the size limit of "+scopeName(scope), "err", cmp.Or(q.err, series.ErrCorrupt))
		}
		doubt := min(float64(q.margin())-q.sampling-q.unproven, 0) - q.changed // Doubt beyond a margin waits for rewrites.
		cutoff, free, err := c.cutoffAfterDownsampling(ctx, scope, q, limits[WholeStore], due, doubt, now)
		keepFree, errs = max(keepFree, free), append(errs, err)
		for _, t := range tenantsOf(s, scope) {
			err := c.applyExpiry(ctx, s, t, human.Bytes(q.limit)+" for "+scopeName(scope), func(s *manifest.Snapshot) plan.Expiry {
				e := tuned.policy.SizeExpiry(s, t, cutoff, garbage[t], now)
				garbage[t] = append(garbage[t], e.Remove...)
				return e
			})
			errs = append(errs, err)
		}
	}
	c.keepFree.Store(keepFree)
	_, _, err = c.measureQuotas(ctx) // For the status.
	return errors.Join(append(errs, err)...)
}

// quotas are all size limits in force, by tenant or WholeStore.
type quotas map[series.Tenant]*quota

// SizeRecord is a size limit and its usage.
type SizeRecord struct {
	Tenant       string `json:"tenant"` // "" for the store.
	LimitBytes   int64  `json:"limit_bytes"`
	UsedBytes    int64  `json:"used_bytes"` // Live files, and the two below.
	GarbageBytes int64  `json:"garbage_bytes"`
	WALBytes     int64  `json:"wal_bytes"`
}

// sizeStatus keeps the measurement that started last, because the planner and retention measure concurrently.
type sizeStatus struct {
	started atomic.Int64
	mu      sync.Mutex
	number  int64
	records []SizeRecord // Sorted by tenant.
}

func (s *sizeStatus) store(number int64, records []SizeRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if number > s.number {
		s.number, s.records = number, records
	}
}

func (s *sizeStatus) load() []SizeRecord {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]SizeRecord{}, s.records...)
}

// measureQuotas measures the limits that the last retention run accepted, on whichever node, in the snapshot that it returns.
func (c *Compactor) measureQuotas(ctx context.Context) (quotas, *manifest.Snapshot, error) {
	number := c.sizes.started.Add(1)
	s := c.opts.Catalog.Snapshot()
	c.groups.sweep(time.Minute + 2*c.opts.RetentionInterval)
	all, records := quotas{}, []SizeRecord{}
	if len(c.tuned().SizeLimits) > 0 {
		applied, _, err := c.readApplied(ctx)
		if err != nil {
			return nil, nil, err
		}
		garbage, err := c.garbage(ctx)
		if err != nil {
			return nil, nil, err
		}
		by := c.surveyor(s)
		by.repeats = c.probes.repeats()
		for _, scope := range slices.Sorted(maps.Keys(applied.Sizes)) {
			q := c.measure(s, scope, applied.Sizes[scope], garbage, func(files []*manifest.File) *survey { return by.survey(ctx, files, expiryChecksPerPlan) })
			q.applied = &applied
			all[scope], records = q, append(records, SizeRecord{string(scope), q.limit, q.used(), q.garbage, q.wal})
		}
	}
	c.sizes.store(number, records)
	return all, s, nil
}

// StoreSize returns the store's size limit and its last measured usage, or zeros if it has no limit.
func (c *Compactor) StoreSize() SizeRecord {
	if records := c.sizes.load(); len(records) > 0 && records[0].Tenant == string(WholeStore) {
		return records[0]
	}
	return SizeRecord{}
}

func (all quotas) of(t series.Tenant) []*quota {
	return slices.DeleteFunc([]*quota{all[t], all[WholeStore]}, func(q *quota) bool { return q == nil })
}

// constrain tells the planner how large units may be, which rules apply, and which files to rewrite: those that may shrink the most.
func (all quotas) constrain(state *plan.State) {
	if len(all) == 0 {
		return
	}
	state.MaxUnitBytes = func(t series.Tenant, partitionBytes int64) int64 {
		bytes := int64(math.MaxInt64)
		for _, q := range all.of(t) { // A unit expires in all partitions at once, so they share the margin.
			share := max(float64(partitionBytes)/float64(max(q.live, 1)), 1/float64(max(q.partitions, 1)))
			bytes = min(bytes, int64(share*float64(q.margin())))
		}
		return bytes
	}
	slices.Collect(maps.Values(all))[0].applied.restrict(state)
	rewrite := map[string]bool{}
	maps.Copy(rewrite, state.Expired)
	state.Expired, state.Duplicates = rewrite, map[string]plan.Duplicate{}
	for _, q := range all {
		excess := float64(q.live-q.margin()) + q.unproven + q.changed - q.unreadable - retained(q.extents, current, math.MinInt64)
		for _, f := range slices.SortedFunc(maps.Keys(q.hidden), func(a, b *manifest.File) int {
			return cmp.Or(cmp.Compare(q.hidden[b], q.hidden[a]), cmp.Compare(a.ID, b.ID))
		}) {
			if excess <= 0 || state.Quarantined[f.ID] {
				continue
			}
			if excess -= q.hidden[f] * float64(f.Size); q.repeats[f.ID] != nil {
				for id, d := range q.repeats[f.ID].rewrite {
					state.Duplicates[id] = state.Duplicates[id].And(d)
				}
			} else {
				rewrite[f.ID] = true
			}
		}
	}
}

// admit reports whether a job may start, and if so counts its inputs as garbage. A job waits only for space that garbage
// collection is going to free, so it cannot wait forever. Jobs that shrink their inputs are held back only by their recent outputs.
func (all quotas) admit(j plan.Job, flushesUrgent bool) bool {
	bytes := totalSize(j.FilesRead())
	full := func(q *quota) bool {
		return q.garbage > q.margin() && q.used()+bytes > q.limit-2*q.margin() && (!j.Shrinks || q.rewritten > q.margin())
	}
	urgent := flushesUrgent && slices.ContainsFunc(j.FilesRead(), (*manifest.File).Flushed)
	if !urgent && slices.ContainsFunc(all.of(j.Tenant), full) {
		return false
	}
	for _, q := range all.of(j.Tenant) {
		q.garbage, q.rewritten = q.garbage+bytes, q.rewritten+bytes
	}
	return true
}

// expiredBySize reports whether a size limit accounts for the removal of f.
func expiredBySize(s *manifest.Snapshot, f *manifest.File) bool {
	return slices.ContainsFunc(s.Mask(f), plan.IsSizeTombstone)
}
