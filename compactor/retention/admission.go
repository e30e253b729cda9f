package retention

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/compactor/plan"
	"herringbone/internal/human"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Admission applies retention to writes. It needs only the catalog, so it works on nodes that do not compact. It is safe for
// concurrent use.
type Admission struct {
	opts Options // Only Catalog, Now, Lateness, Grace and IcebergHold are used.

	view     atomic.Pointer[admissionView]
	building sync.Mutex // Held while a view is built.

	accepted   atomic.Pointer[acceptedPeriods] // nil until Refresh has found any.
	clock      atomic.Pointer[clockRecord]     // nil until Refresh has read it.
	refreshing sync.Mutex

	configuredDrops atomic.Pointer[dropAges] // nil until SetRules.

	importing sync.Mutex // Guards pauses.
	pauses    map[series.Tenant]importPause
}

// NewAdmission returns the admission for the catalog in o.
func NewAdmission(o Options) *Admission {
	return &Admission{opts: o, pauses: map[series.Tenant]importPause{}}
}

// admissionView is what writes need to know about one snapshot. It is never modified.
type admissionView struct {
	snapshot *manifest.Snapshot
	hasFiles map[series.Tenant]bool
	limits   map[series.Tenant]limitUsage
	// importLimits has a waiting limit instead of the accepted one if it is lower. An import would otherwise fill the store while
	// that limit waits, and the limit would then expire the history before downsampling could shrink it. A held limit may be a
	// typo, and never applies by itself.
	importLimits map[series.Tenant]limitUsage

	lastDropped  map[series.Tenant]int64 // See manifest.Snapshot.LastDropped.
	pendingDrops dropAges
}

type limitUsage struct {
	limit, retained int64
	oldestAllowed   int64
	pending         bool
}

// current returns the view of the latest snapshot.
func (a *Admission) current() *admissionView {
	s := a.opts.Catalog.Snapshot()
	if v := a.view.Load(); v != nil && v.snapshot == s {
		return v
	}
	a.building.Lock()
	defer a.building.Unlock()
	s = a.opts.Catalog.Snapshot()
	v := a.view.Load()
	if v == nil || v.snapshot != s {
		v = a.newView(s)
		a.view.Store(v)
	}
	return v
}

func (a *Admission) newView(s *manifest.Snapshot) *admissionView {
	v := &admissionView{snapshot: s, hasFiles: map[series.Tenant]bool{}, limits: map[series.Tenant]limitUsage{}}
	for _, t := range s.Tenants() {
		v.hasFiles[t] = true
	}
	state, _ := retentionStateOf(s) // Retention runs report the error.
	for scope, l := range state.Limits {
		extents := extentsOf(s, scope)
		u := limitUsage{limit: l.Bytes, retained: extents.retained(), oldestAllowed: math.MinInt64}
		switch {
		case l.Cutoff != noCutoff:
			u.oldestAllowed = l.Cutoff + 1
		case u.retained > percentOf(l.Bytes, fullPercent):
			u.oldestAllowed = min(extents.oldest(), a.opts.now().Add(-a.opts.Lateness).UnixMilli())
		}
		v.limits[scope] = u
	}
	v.importLimits = maps.Clone(v.limits)
	v.lastDropped, v.pendingDrops = s.LastDropped(), dropAges{}
	for scope, c := range state.Changes {
		v.pendingDrops.add(c.To.Rules)
		if c.State == stateWaiting && lowered(v.limits[scope].limit, c.To.Size) {
			v.importLimits[scope] = limitUsage{limit: c.To.Size, retained: extentsOf(s, scope).retained(), pending: true}
		}
	}
	return v
}

// Bounds returns how old a tenant's samples may be. period is the configured maximum age, or the accepted one if that is longer;
// 0 is any. oldest is the earliest time that the size limits have room for, or math.MinInt64.
func (a *Admission) Bounds(t series.Tenant, configured time.Duration) (period time.Duration, oldest int64) {
	period, oldest = configured, math.MinInt64
	v, accepted := a.current(), a.accepted.Load()
	if accepted != nil && v.hasFiles[t] { // The settings of a tenant without data are accepted at once.
		period = larger(period, accepted.of(t))
	}
	for _, scope := range [...]series.Tenant{t, WholeStore} {
		if u, limited := v.limits[scope]; limited {
			oldest = max(oldest, u.oldestAllowed)
		}
	}
	return period, oldest
}

// minImportPatience is longer than the pause between the retries of an import.
const minImportPatience = time.Minute

// importPause is a period in which imports wait for space in a scope.
type importPause struct {
	retained, garbage int64
	checked           time.Time
	progressed        time.Time // When the pause began, either size last fell, or a clock wait was last seen.
}

// MayImport returns an error while a size limit has no room for a tenant's imports. It wraps series.ErrBackfillPaused while
// compaction and garbage collection are making room, and series.ErrInvalid once they have freed nothing for two grace periods.
// The wait after a clock jump does not count, because it holds expiry by age.
func (a *Admission) MayImport(ctx context.Context, t series.Tenant) error {
	v := a.current()
	if v.importLimits[t].limit+v.importLimits[WholeStore].limit == 0 {
		return nil
	}
	garbage, err := garbageBytes(ctx, a.opts.Catalog, a.opts.now())
	if err != nil {
		return nil // Writes continue while the catalog is unavailable.
	}
	for _, scope := range [...]series.Tenant{t, WholeStore} {
		if u, limited := v.importLimits[scope]; limited {
			if err := a.checkRoom(ctx, v.snapshot, scope, u, garbage[scope]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (a *Admission) checkRoom(ctx context.Context, s *manifest.Snapshot, scope series.Tenant, u limitUsage, garbage int64) error {
	hasRoom := u.retained+garbage <= percentOf(u.limit, importPercent)
	clockWaits := !hasRoom && a.clockWaits(ctx)
	a.importing.Lock()
	defer a.importing.Unlock()
	if hasRoom {
		delete(a.pauses, scope)
		return nil
	}
	now, p, patience := a.opts.now(), a.pauses[scope], max(2*a.garbageLifetime(s, scope), minImportPatience)
	isNew := now.Sub(p.checked) > patience
	freedSpace := u.retained < p.retained || garbage < p.garbage
	if isNew || freedSpace || clockWaits {
		p.progressed = now
	}
	p.retained, p.garbage, p.checked = u.retained, garbage, now
	a.pauses[scope] = p
	full := fmt.Sprintf("%s uses more than %d%% of its size limit", scopeName(scope), importPercent)
	if scope != WholeStore { // The store's size is not for tenants to know.
		full += " of " + human.Bytes(u.limit)
	}
	outlook := "compaction and garbage collection are freeing space"
	switch {
	case clockWaits:
		outlook = "expiry by age waits for up to a day after a clock jump or a long stop (see herringbone retention status)"
	case u.pending:
		outlook = "that limit is a waiting change, which an administrator can confirm or undo (see herringbone retention status)"
	}
	if now.Sub(p.progressed) > patience {
		return series.Errorf(series.ErrInvalid, "cannot import: %s, and no space has been freed since %s; raise the limit or delete data, unless herringbone retention status shows work that waits", full, p.progressed.UTC().Format(time.RFC3339))
	}
	return fmt.Errorf("%w while %s; %s", series.ErrBackfillPaused, full, outlook)
}

// clockWaits reports whether the wait after a clock jump has begun and is not over. A clock that is ahead is not enough, because that
// lasts forever if no node runs retention.
func (a *Admission) clockWaits(ctx context.Context) bool {
	record, err := storedClock(ctx, a.opts.Catalog)
	if err != nil {
		return false // The import keeps its ordinary time limit, and its next attempt reads the record again.
	}
	now := a.opts.now()
	deadline, hasBegun := record.deadline(now)
	return record.isAhead(now) && hasBegun && now.Before(deadline)
}

// garbageLifetime returns how long the removed files of a scope may stay.
func (a *Admission) garbageLifetime(s *manifest.Snapshot, scope series.Tenant) time.Duration {
	for _, t := range tenantsOf(s, scope) {
		if slices.ContainsFunc(plan.FilesOf(s, t), s.IcebergReady) {
			return max(a.opts.Grace, a.opts.IcebergHold)
		}
	}
	return a.opts.Grace
}
