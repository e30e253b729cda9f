package retention

import (
	"context"
	"errors"
	"slices"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Constraints are what retention requires of compaction at one time.
type Constraints struct {
	// Limits are the accepted size limits and their usage.
	Limits Quotas

	snapshot *manifest.Snapshot
	tuned    *tunable
	accepted *allSettings
	held     map[series.Tenant]bool // The tenants with downsampling rules whose drops wait because the clock may be wrong: see clockhold.go.
	blocked  map[series.Tenant]bool // Those of them whose expiry the guard blocks.

	spareBytes, garbageBytes int64 // See plan.State.
	measure                  map[string]bool
}

// Constraints reads the accepted settings, measures their size limits in a snapshot, and checks the time of the plan.
func (m *Manager) Constraints(ctx context.Context, s *manifest.Snapshot, now time.Time) (Constraints, error) {
	accepted, err := m.readAccepted(ctx)
	if errors.Is(err, errUnreadableRecord) { // Retention runs report it. Merges must go on.
		accepted, err = &acceptedRecord{allSettings: newAllSettings(nil)}, nil
	}
	if err != nil {
		return Constraints{}, err
	}
	tuned := m.tuned()
	jumps := tuned.jumpsOf(s, accepted.allSettings)
	clock, err := m.readClock(ctx, now, jumps)
	if err != nil {
		return Constraints{}, err
	}
	limits, err := m.measureQuotas(ctx, s, accepted.Sizes)
	if err != nil {
		return Constraints{}, err
	}
	c := Constraints{Limits: limits, snapshot: s, tuned: tuned, accepted: accepted.allSettings, spareBytes: m.spareBytes(accepted.Sizes[WholeStore])}
	c.measure, c.held, c.blocked = c.filesToMeasure(), map[series.Tenant]bool{}, map[series.Tenant]bool{}
	state, _ := retentionStateOf(s) // Retention runs report the error.
	for t := range tuned.configured.Downsampling {
		if limits.needsSpace(t) && accepted.of(t).Rules.dropsSamples() {
			continue
		}
		isGuarded := clock.guards(t, now, jumps) && !state.Changes[t].pausesExpiry() // As in holdsData.
		c.blocked[t] = isGuarded && accepted.of(t).expiry(s, t, now, tuned.guard()).Refused != nil
		c.held[t] = clock.isAhead(now) || c.blocked[t]
	}
	for f := range s.All() {
		if f.Size > c.spareBytes { // Otherwise no split depends on the garbage, which costs a query.
			garbage, err := garbageBytes(ctx, m.opts.Catalog, m.now())
			c.garbageBytes = garbage[WholeStore]
			return c, err
		}
	}
	return c, nil
}

// Apply adds the constraints to the planner's input, in which Quarantined must already be set.
func (c Constraints) Apply(state *plan.State) {
	state.Rules, state.Keep = c.rulesInForce(), c.tuned.policy.Longest
	state.Expired, state.DropsWait = map[string]bool{}, map[series.Tenant]bool{}
	state.WaitsForAllRules = map[series.Tenant]bool{}
	// Both sides must agree: the configured rules may be a mistake, and the accepted ones may be about to be withdrawn.
	for t, configured := range c.tuned.configured.Downsampling {
		accepted := c.accepted.of(t).Rules.String()
		isPending := c.tuned.RetentionDelay > 0 && configured.Rules.String() != accepted
		isUpgrade := isPending && configured.Rules.withoutOvertaking().String() == accepted
		state.WaitsForAllRules[t] = isUpgrade
		state.DropsWait[t] = isPending && !isUpgrade || c.held[t]
	}
	state.Protected, state.SpareDiskBytes, state.Measure = c.accepted.Protected.covers, &c.spareBytes, c.measure
	state.GarbageBytes = c.garbageBytes
	state.BlockedRules = slices.DeleteFunc(slices.Clone(c.tuned.Rules), func(r plan.Rule) bool { return !c.blocked[r.Tenant] })
	c.Limits.constrain(state)
}

// filesToMeasure returns the IDs of the files that size cutoffs may wait for: see longfiles.go. The estimate for retainedPercent is
// the latest that a retention run can choose, so they are all files that start before it.
func (c Constraints) filesToMeasure() map[string]bool {
	ids := map[string]bool{}
	for _, q := range c.Limits {
		if !q.needsSpace {
			continue
		}
		estimate := q.extents.cutoff(percentOf(q.limit, retainedPercent))
		for _, e := range q.extents.dense(c.tuned.SparseRows) {
			if e.from <= estimate && e.needsMeasuring() {
				ids[e.file.ID] = true
			}
		}
	}
	return ids
}

// IsLimited reports whether a tenant or the store has a size limit, also one that is not accepted yet.
func (c Constraints) IsLimited(t series.Tenant) bool {
	return c.tuned.configured.limits(t) || c.accepted.limits(t)
}

// rulesInForce returns the configured downsampling rules that may make aggregates. Under a size limit, those are the accepted ones,
// and none while the tenant is held, because nothing restores the history that their aggregates have displaced.
func (c Constraints) rulesInForce() []plan.Rule {
	return slices.DeleteFunc(slices.Clone(c.tuned.Rules), func(r plan.Rule) bool {
		if !c.IsLimited(r.Tenant) {
			return false
		}
		isPending := c.tuned.RetentionDelay > 0 && !c.accepted.of(r.Tenant).Rules.contains(r)
		return isPending || c.held[r.Tenant]
	})
}
