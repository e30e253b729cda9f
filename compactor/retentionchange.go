package compactor

import (
	"cmp"
	"context"
	"maps"
	"math"
	"reflect"
	"slices"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// loss is what a change of settings costs: of the visible samples that the old periods, rules, size limits and downsampling together would keep,
// the share that the new ones would hide. Samples and aggregates count, and exemplars do not.
type loss struct {
	share, doubt float64 // The share includes the doubt that sampling and unreadable files leave.
	found        bool    // The share is more than a margin for sampling.
	err          error
}

// ExpiredByChange estimates the loss of a tenant if its retention settings in next replaced those in old.
func ExpiredByChange(ctx context.Context, b bucket.Bucket, s *manifest.Snapshot, t series.Tenant, old, next Options, now time.Time) (float64, error) {
	of := func(o Options) appliedRetention {
		a := appliedRetention{Default: periodsOf(newTunable(o).policy, t), Sizes: map[series.Tenant]int64{t: o.SizeLimits[t]}}
		a.Downsampling = a.withRules(o.Rules, now)
		return a
	}
	guard := plan.Guard{Share: next.MaxExpireShare, Files: next.Collect.MinFiles}
	l := forecast{surveyor{bucket: b, snapshot: s, cache: new(groupCache), probes: new(probeCache)}, next.Rules, 0, now, guard}.losses(ctx, of(old), of(next), []series.Tenant{t})[t]
	return l.share, l.err
}

// forecast predicts retention runs.
type forecast struct {
	surveyor
	downsampling []plan.Rule
	wal          int64
	now          time.Time
	guard        plan.Guard // Against clock jumps.
}

// expiry plans what some policies expire by age.
func (f forecast) expiry(ctx context.Context, p plan.Policies, t series.Tenant, guard plan.Guard) plan.Expiry {
	guard.Expiring = func(files []*manifest.File) int64 {
		f.periods = [3]map[series.Tenant]manifest.Mask{underNew: {t: tombstonesOf(p.Horizons(t, f.now), t)}}
		v := f.survey(ctx, files, allReads)
		_, lost := v.compare(func(*manifest.File) float64 { return 1 })
		return int64(lost + v.unreadable)
	}
	return p.Expiry(f.snapshot, t, f.now, guard)
}

// blocked reports whether the guard keeps a tenant's periods from being applied.
func (f forecast) blocked(ctx context.Context, a appliedRetention, t series.Tenant) bool {
	return f.expiry(ctx, a.policies(t, f.downsampling), t, f.guard).Refused != nil
}

// losses returns the losses of some tenants or of WholeStore. If downsampling rules change, either small or large aggregates may
// be the worse case: small ones leave more to lose, and large ones displace more.
func (f forecast) losses(ctx context.Context, old, next appliedRetention, scopes []series.Tenant) map[series.Tenant]loss {
	losses := f.lossesWith(ctx, old, next, scopes, plan.SamplesPerAggregate)
	if !slices.ContainsFunc(f.snapshot.Tenants(), func(t series.Tenant) bool { return next.limits(t) && !old.sameRules(next, t) }) {
		return losses
	}
	for t, worse := range f.lossesWith(ctx, old, next, scopes, largeAggregate) {
		other := losses[t]
		if other.share > worse.share {
			worse, other = other, worse
		}
		worse.found, worse.err = worse.found || other.found, cmp.Or(worse.err, other.err)
		losses[t] = worse
	}
	return losses
}

// lossesWith returns the losses if an aggregate of a changed tenant takes the space of perAggregate samples.
func (f forecast) lossesWith(ctx context.Context, old, next appliedRetention, scopes []series.Tenant, perAggregate float64) map[series.Tenant]loss {
	all := scopes
	if next.Sizes[WholeStore] > 0 && len(scopes) > 0 {
		all = append(f.snapshot.Tenants(), WholeStore)
	}
	reach, changed, inForce := map[series.Tenant]int64{}, map[series.Tenant]bool{}, f.surveyor
	f.periods = [3]map[series.Tenant]manifest.Mask{underOld: {}, underNew: {}} // Size limits see only the accepted periods.
	inForce.periods = [3]map[series.Tenant]manifest.Mask{underOld: {}, underNew: {}}
	for _, t := range all {
		changed[t] = !reflect.DeepEqual(old.of(t), next.of(t))
		blocked := t != WholeStore && f.blocked(ctx, old, t)
		var horizons [3][]plan.Horizon
		for state, a := range map[int]appliedRetention{underOld: old, underNew: next} {
			if !blocked || state == underNew && changed[t] { // Blocked periods keep everything.
				policies := a.policies(t, f.downsampling)
				horizons[state] = policies.Horizons(t, f.now)
				f.periods[state][t], inForce.periods[state][t] = tombstonesOf(policies[0].Horizons(t, f.now), t), tombstonesOf(horizons[state], t)
			}
		}
		reach[t] = plan.NewlyExpiredUntil(horizons[underOld], horizons[underNew])
	}
	freed, err := f.freedByRules(ctx, old, next, all, perAggregate)
	surveys, cutoffs := f.applyLimits(ctx, old, next, all, changed, freed)
	for _, t := range all {
		c := cutoffs.of(t)
		if c[underNew] > c[underOld] {
			reach[t] = max(reach[t], c[underNew])
		}
		for _, state := range []int{underOld, underNew} {
			inForce.periods[state][t] = append(inForce.periods[state][t], tombstonesOf([]plan.Horizon{{MaxT: c[state]}}, t)...)
		}
	}
	losses := map[series.Tenant]loss{}
	for _, t := range scopes {
		l := inForce.countLoss(ctx, plan.FilesOf(f.snapshot, tenantsOf(f.snapshot, t)...), reach)
		if v, c := surveys[t], cutoffs[t]; v != nil && c[underNew] > c[underOld] {
			// If the first cutoff frees less than the survey expects, later runs expire the rest.
			if kept, lost := v.compare(rowsPerByte); lost > l.share*kept {
				l.share, l.doubt, l.found = lost/kept, 0, true
			}
		}
		if v := cmp.Or(surveys[t], surveys[WholeStore]); v != nil {
			l.err = cmp.Or(l.err, v.err)
		}
		l.err = cmp.Or(l.err, err)
		losses[t] = l
	}
	return losses
}

// sizeCutoffs are the cutoffs of size limits, by scope and state.
type sizeCutoffs map[series.Tenant][3]int64

// of combines a tenant's cutoffs with the store's.
func (all sizeCutoffs) of(t series.Tenant) [3]int64 {
	both := [3]int64{math.MinInt64, math.MinInt64, math.MinInt64}
	for _, scope := range []series.Tenant{t, WholeStore} {
		if c, found := all[scope]; found {
			both[underOld], both[underNew] = max(both[underOld], c[underOld]), max(both[underNew], c[underNew])
		}
	}
	return both
}

// applyLimits applies both settings to surveys as a retention run would: periods, then tenant limits, then the store limit.
func (f forecast) applyLimits(ctx context.Context, old, next appliedRetention, scopes []series.Tenant, changed map[series.Tenant]bool,
	freed [3]map[*manifest.File]float64,
) (map[series.Tenant]*survey, sizeCutoffs) {
	surveys, cutoffs := map[series.Tenant]*survey{}, sizeCutoffs{}
	f.freed = freed[underOld]
	for _, t := range scopes {
		files, from, to := plan.FilesOf(f.snapshot, tenantsOf(f.snapshot, t)...), budget(t, old.Sizes[t], f.wal), budget(t, next.Sizes[t], f.wal)
		if totalSize(files)+addedBytes(freed[underNew]) <= min(from, to) {
			continue
		}
		err := f.findRepeats(ctx, files)
		v := f.survey(ctx, files, allReads)
		v.keepHidden(changed)
		v.expire(cutoffs)
		doubt, shares := 0.0, maps.Clone(freed[underNew])
		if v.err = cmp.Or(v.err, err); lowered(old.Sizes[t], next.Sizes[t]) { // The disk may be too full to wait for downsampling.
			doubt = v.sampling + v.unreadable
			maps.DeleteFunc(shares, func(_ *manifest.File, share float64) bool { return share > 0 })
		}
		surveys[t], cutoffs[t] = v, [3]int64{
			underOld: v.without(freed[underOld]).cutoff(underOld, from, 0, f.now),
			underNew: v.without(shares).cutoff(underNew, to, doubt, f.now),
		}
		v.expire(cutoffs)
	}
	return surveys, cutoffs
}

// tombstonesOf returns the tombstones with which horizons would hide rows of any of a tenant's files.
func tombstonesOf(horizons []plan.Horizon, t series.Tenant) (mask manifest.Mask) {
	for _, h := range horizons {
		ts := h.Tombstone(t, "", time.Time{})
		ts.Seq, mask = math.MaxInt64, append(mask, &ts)
	}
	return mask
}

// keepHidden keeps expired rows hidden in all states, except where a tenant's changed periods bring them back.
func (v *survey) keepHidden(changed map[series.Tenant]bool) {
	for i := range v.extents {
		e := &v.extents[i]
		if e.expired[underOld] = max(e.expired[underOld], e.expired[current]); !changed[e.file.Tenant] {
			e.expired[underNew] = max(e.expired[underNew], e.expired[current])
		}
	}
}

// expire applies the cutoffs of size limits.
func (v *survey) expire(cutoffs sizeCutoffs) {
	for i := range v.extents {
		e := &v.extents[i]
		c := cutoffs.of(e.file.Tenant)
		e.expired[underOld], e.expired[underNew] = max(e.expired[underOld], c[underOld]), max(e.expired[underNew], c[underNew])
	}
}

// compare returns the visible data that the old settings keep, and how much of it the new ones hide.
func (v *survey) compare(perByte func(*manifest.File) float64) (kept, lost float64) {
	for _, e := range v.extents {
		if before := max(e.expired[current], e.expired[underOld]); hasIndex(e.file) {
			e.perMilli *= perByte(e.file)
			kept += e.bytesAfter(before)
			lost += e.bytesAfter(before) - e.bytesAfter(max(before, e.expired[underNew]))
		}
	}
	return kept, lost
}

// rowsPerByte leaves out aggregates that only repeat raw samples.
func rowsPerByte(f *manifest.File) float64 {
	if f.Kind != manifest.Samples && !f.SamplesDropped {
		return 0
	}
	return float64(f.Rows) / float64(f.Size)
}
