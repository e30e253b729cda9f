package retention

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file measures the usage of size limits, and keeps compaction within them.

// quota is one size limit and what counts towards it.
type quota struct {
	extents                   extents
	limit, live, garbage, wal int64
	full                      bool  // The unexpired bytes exceed fullPercent.
	needsSpace                bool  // The unexpired bytes exceed retainedPercent.
	rewritten                 int64 // By recent jobs that shrink their inputs.
	partitions                int
}

func (q *quota) margin() int64 { return percentOf(q.limit, marginPercent) }

func (q *quota) used() int64 { return q.live + q.garbage + q.wal }

func (m *Manager) walBytes() int64 {
	if m.opts.WALBytes == nil {
		return 0
	}
	return m.opts.WALBytes()
}

// garbageBytes returns the size of the files that await deletion, by scope.
func garbageBytes(ctx context.Context, c RemovedFileReader, now time.Time) (map[series.Tenant]int64, error) {
	files, err := c.Deleted(ctx, now.Add(plan.WholeDay), math.MaxInt32)
	garbage := map[series.Tenant]int64{}
	for i := range files {
		garbage[files[i].Tenant] += files[i].Size
		garbage[WholeStore] += files[i].Size
	}
	return garbage, err
}

func (m *Manager) measure(s *manifest.Snapshot, scope series.Tenant, limit, garbage int64) *quota {
	q := &quota{extents: extentsOf(s, scope), limit: limit, garbage: garbage}
	if scope == WholeStore {
		q.wal = m.walBytes()
	}
	partitions := map[[3]string]bool{}
	for _, e := range q.extents {
		q.live += e.file.Size
		partitions[[3]string{string(e.file.Tenant), string(e.file.Kind), e.file.Partition}] = true
	}
	q.partitions = len(partitions)
	retained := q.extents.retained()
	q.full = retained > percentOf(limit, fullPercent)
	q.needsSpace = retained > percentOf(limit, retainedPercent)
	return q
}

// Quotas are all size limits in force, by scope.
type Quotas map[series.Tenant]*quota

// SizeRecord is a size limit and its usage.
type SizeRecord struct {
	Tenant       string `json:"tenant"` // "" for the store.
	LimitBytes   int64  `json:"limit_bytes"`
	UsedBytes    int64  `json:"used_bytes"` // Live files, and the two below.
	GarbageBytes int64  `json:"garbage_bytes"`
	WALBytes     int64  `json:"wal_bytes"`
	// WaitsUntil is when the limit starts to expire samples after an upgrade or a restore.
	WaitsUntil *time.Time `json:"waits_until,omitempty"`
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

// measureQuotas measures some limits, and updates the status.
func (m *Manager) measureQuotas(ctx context.Context, s *manifest.Snapshot, limits map[series.Tenant]int64) (Quotas, error) {
	number := m.sizes.started.Add(1)
	all, records := Quotas{}, []SizeRecord{}
	if len(limits) > 0 {
		garbage, err := garbageBytes(ctx, m.opts.Catalog, m.now())
		if err != nil {
			return nil, err
		}
		for _, scope := range slices.Sorted(maps.Keys(limits)) {
			q := m.measure(s, scope, limits[scope], garbage[scope])
			all[scope] = q
			records = append(records, SizeRecord{Tenant: string(scope), LimitBytes: q.limit, UsedBytes: q.used(), GarbageBytes: q.garbage, WALBytes: q.wal})
		}
	}
	m.sizes.store(number, records)
	return all, nil
}

// StoreSize returns the store's size limit and its last measured usage, or zeros if it has no limit.
func (m *Manager) StoreSize() SizeRecord {
	if records := m.sizes.load(); len(records) > 0 && records[0].Tenant == string(WholeStore) {
		return records[0]
	}
	return SizeRecord{}
}

func (all Quotas) of(t series.Tenant) []*quota {
	return slices.DeleteFunc([]*quota{all[t], all[WholeStore]}, func(q *quota) bool { return q == nil })
}

// IsFull reports whether a tenant or the store retains more than fullPercent of its limit.
func (all Quotas) IsFull(t series.Tenant) bool {
	return len(all) > 0 && slices.ContainsFunc(all.of(t), func(q *quota) bool { return q.full })
}

// needsSpace reports whether a tenant or the store retains more than retainedPercent of its limit.
func (all Quotas) needsSpace(t series.Tenant) bool {
	return slices.ContainsFunc(all.of(t), func(q *quota) bool { return q.needsSpace })
}

// constrain tells the planner how large units may be, who needs space, and which files to rewrite without their expired rows.
func (all Quotas) constrain(state *plan.State) {
	if len(all) == 0 {
		return
	}
	state.MaxUnitBytes = func(t series.Tenant, partitionBytes int64) int64 {
		bytes := int64(math.MaxInt64)
		for _, q := range all.of(t) { // A unit expires in all partitions at once, so they share the bound.
			share := max(float64(partitionBytes)/float64(max(q.live, 1)), 1/float64(max(q.partitions, 1)))
			bytes = min(bytes, int64(share*float64(percentOf(q.limit, unitPercent))))
		}
		return bytes
	}
	state.NeedsSpace = all.needsSpace
	for _, q := range all {
		q.chooseRewrites(state)
	}
}

// chooseRewrites adds the files with the largest share of expired rows to state.Expired, until the other expired rows are within
// the margin.
func (q *quota) chooseRewrites(state *plan.State) {
	expired := func(e extent) int64 { return e.file.Size - e.bytesAfter(math.MinInt64) }
	share := func(e extent) float64 { return float64(expired(e)) / float64(e.file.Size) }
	candidates := slices.DeleteFunc(slices.Clone(q.extents), func(e extent) bool { return expired(e) == 0 || state.Quarantined[e.file.ID] })
	slices.SortFunc(candidates, func(a, b extent) int {
		return cmp.Or(cmp.Compare(share(b), share(a)), cmp.Compare(a.file.ID, b.file.ID))
	})
	excess := q.live - q.extents.retained() - q.margin()
	for _, e := range candidates {
		if excess <= 0 {
			return
		}
		state.Expired[e.file.ID] = true
		excess -= expired(e)
	}
}

// SetRewritten tells Admit how many bytes the recent jobs that shrink their inputs have written in a scope that has a limit.
func (all Quotas) SetRewritten(scope series.Tenant, bytes int64) { all[scope].rewritten = bytes }

// GoesFirst reports whether a job runs ahead of the others that share the limit of a scope. Where the files exceed forcedPercent of a limit,
// the working space suffices for about one job per grace period. If merges of new data kept taking it, expired rows would fill the disk.
// So the jobs that free space go first there, and with them the urgent merges, without which writes would stall.
func (all Quotas) GoesFirst(scope series.Tenant, j plan.Job, flushesUrgent bool) bool {
	q := all[scope]
	isOverfull := q != nil && q.live > percentOf(q.limit, forcedPercent)
	return isOverfull && (j.Shrinks || j.FreesSpace || isUrgent(j, flushesUrgent))
}

func isUrgent(j plan.Job, flushesUrgent bool) bool {
	return flushesUrgent && slices.ContainsFunc(j.FilesRead(), (*manifest.File).Flushed)
}

// Admit reports whether a job may start, and if so counts its inputs as garbage. A job waits only for space that garbage
// collection is going to free, so it cannot wait forever. Jobs that shrink their inputs are held back only by their recent outputs.
func (all Quotas) Admit(j plan.Job, flushesUrgent bool) bool {
	bytes := totalSize(j.FilesRead())
	full := func(q *quota) bool {
		collectionHelps := q.garbage > q.margin()
		lacksSpace := q.used()+bytes > q.limit-2*q.margin()
		mayWait := !j.Shrinks || q.rewritten > q.margin()
		return collectionHelps && lacksSpace && mayWait
	}
	if !isUrgent(j, flushesUrgent) && slices.ContainsFunc(all.of(j.Tenant), full) {
		return false
	}
	all.Reserve(j)
	return true
}

// Reserve counts the inputs of a job that was admitted as garbage.
func (all Quotas) Reserve(j plan.Job) {
	bytes := totalSize(j.FilesRead())
	for _, q := range all.of(j.Tenant) {
		q.garbage, q.rewritten = q.garbage+bytes, q.rewritten+bytes
	}
}
