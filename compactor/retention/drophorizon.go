package retention

import (
	"math"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/series"
)

// This file tells writes which samples are old enough to be dropped, without a request to the catalog.
//
// The node that drops them may have other rules than this one, so three sets count: this node's, the pending ones, and the accepted
// ones. A new rule is pending in the catalog for the retention delay before it drops anything, which gives every node time to see it.

// dropClockMargin is how far the clock of the node that drops samples may be ahead of this node's.
const dropClockMargin = time.Hour

// dropAges has the shortest delay of each tenant's rules that drop samples, in milliseconds.
type dropAges map[series.Tenant]int64

func (ages dropAges) add(rules []plan.Rule) {
	for _, r := range rules {
		if age, found := ages[r.Tenant]; !r.KeepSamples && (!found || r.After < age) {
			ages[r.Tenant] = r.After
		}
	}
}

// SetRules replaces the downsampling rules of this node's configuration.
func (a *Admission) SetRules(rules []plan.Rule) {
	ages := dropAges{}
	ages.add(rules)
	a.configuredDrops.Store(&ages)
}

// DropHorizon returns the time from which none of a tenant's raw samples has been dropped or is due to be, or math.MinInt64.
func (a *Admission) DropHorizon(t series.Tenant) int64 {
	v, horizon := a.current(), int64(math.MinInt64)
	if last, found := v.lastDropped[t]; found {
		horizon = last + 1
	}
	all := [3]dropAges{v.pendingDrops}
	if configured := a.configuredDrops.Load(); configured != nil {
		all[1] = *configured
	}
	if accepted := a.accepted.Load(); accepted != nil {
		all[2] = accepted.drops
	}
	for _, ages := range all {
		if age, found := ages[t]; found {
			// A day is dropped as a whole, when it is closed and its end is old enough.
			due := a.opts.now().Add(dropClockMargin).UnixMilli() - max(age, a.opts.Lateness.Milliseconds())
			horizon = max(horizon, series.Day(due)*series.DayMillis)
		}
	}
	return horizon
}
