package compactor

import (
	"context"
	"math"
	"reflect"
	"slices"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// loss is what a change of settings costs: of the visible samples that the old periods, rules and size limits together would keep,
// the share that the new ones would hide. Samples and aggregates count, and exemplars do not.
type loss struct {
	share, doubt float64 // The share includes the doubt of the survey.
	err          error
}

// ExpiredByChange estimates the loss of a tenant if its retention settings in next replaced those in old.
func ExpiredByChange(ctx context.Context, b bucket.Bucket, s *catalog.Snapshot, t series.Tenant, old, next Options, now time.Time) (float64, error) {
	of := func(o Options) appliedRetention {
		return appliedRetention{Default: periodsOf(newTunable(o).policy, t), Sizes: map[series.Tenant]int64{t: o.SizeLimits[t]}}
	}
	guard := plan.Guard{Share: next.MaxExpireShare, Files: next.Collect.MinFiles}
	l := forecast{surveyor{bucket: b, snapshot: s, cache: new(groupCache)}, next.Rules, 0, now, guard}.losses(ctx, of(old), of(next), []series.Tenant{t})[t]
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

// expiry plans what a policy expires by age.
func (f forecast) expiry(ctx context.Context, p *plan.Policy, t series.Tenant, guard plan.Guard) plan.Expiry {
	guard.Expiring = func(files []*catalog.File) int64 {
		f.periods = [3]map[series.Tenant]catalog.Mask{underNew: {t: tombstonesOf(p, t, f.now)}}
		v := f.survey(ctx, files, allReads)
		_, lost := v.compare(func(*catalog.File) float64 { return 1 })
		return int64(lost + v.unreadable)
	}
	return p.Expiry(f.snapshot, t, f.now, guard)
}

// blocked reports whether the guard keeps a tenant's periods from being applied.
func (f forecast) blocked(ctx context.Context, p periods, t series.Tenant) bool {
	return f.expiry(ctx, p.policy(f.downsampling), t, f.guard).Refused != nil
}

// losses applies both settings to surveys as a retention run would: periods, then the limits of tenants, then that of the store.
// It returns the losses of some tenants or of WholeStore.
func (f forecast) losses(ctx context.Context, old, next appliedRetention, scopes []series.Tenant) map[series.Tenant]loss {
	all := scopes
	if next.Sizes[WholeStore] > 0 && len(scopes) > 0 {
		all = append(f.snapshot.Tenants(), WholeStore)
	}
	reach := map[series.Tenant]int64{}
	f.periods = [3]map[series.Tenant]catalog.Mask{underOld: {}, underNew: {}}
	for _, t := range all {
		f.periods[underOld][t] = tombstonesOf(old.of(t).policy(f.downsampling), t, f.now)
		f.periods[underNew][t] = tombstonesOf(next.of(t).policy(f.downsampling), t, f.now)
		if t != WholeStore && f.blocked(ctx, old.of(t), t) { // Those periods keep everything.
			if f.periods[underOld][t] = nil; reflect.DeepEqual(old.of(t), next.of(t)) {
				f.periods[underNew][t] = nil
			}
		}
		reach[t] = newlyExpiredUntil(f.periods[underOld][t], f.periods[underNew][t])
	}
	surveys, cutoffs := map[series.Tenant]*survey{}, map[series.Tenant][3]int64{}
	for _, t := range all {
		shortened := reach[t] > math.MinInt64 || lowered(old.Sizes[t], next.Sizes[t])
		displaces := next.Sizes[t] > 0 && !reflect.DeepEqual(old.of(t), next.of(t)) // A longer period brings back rows that need space.
		if !shortened && !displaces && next.Sizes[WholeStore] == 0 || next.Sizes[t] == 0 && !slices.Contains(scopes, t) {
			continue
		}
		v, own := f.survey(ctx, plan.FilesOf(f.snapshot, tenantsOf(f.snapshot, t)...), allReads), [3]int64{}
		v.expire(cutoffs)
		var doubt float64
		if lowered(old.Sizes[t], next.Sizes[t]) {
			doubt = v.sampling + v.unreadable
		}
		own[underOld] = v.cutoff(underOld, budget(t, old.Sizes[t], f.wal), 0, f.now)
		own[underNew] = v.cutoff(underNew, budget(t, next.Sizes[t], f.wal), doubt, f.now)
		if surveys[t], cutoffs[t] = v, own; own[underNew] > own[underOld] {
			reach[t] = max(reach[t], own[underNew])
		}
	}
	losses := map[series.Tenant]loss{}
	for _, t := range scopes {
		if v := surveys[t]; v != nil {
			if store := cutoffs[WholeStore]; store[underNew] > store[underOld] {
				reach[t] = max(reach[t], store[underNew])
			}
			v.expire(cutoffs)
			losses[t] = v.loss(t, reach)
		}
	}
	return losses
}

// tombstonesOf returns the tombstones with which a policy would hide rows of any of a tenant's files. The default's is last.
func tombstonesOf(p *plan.Policy, t series.Tenant, now time.Time) (mask catalog.Mask) {
	for _, h := range p.Horizons(t, now) {
		ts := h.Tombstone(t, "", now)
		ts.Seq, mask = math.MaxInt64, append(mask, &ts)
	}
	return mask
}

// newlyExpiredUntil returns the latest time at which the next periods may hide a row that the old ones do not.
func newlyExpiredUntil(old, next catalog.Mask) int64 {
	until := int64(math.MinInt64)
	for _, n := range next {
		if !slices.ContainsFunc(old, func(o *catalog.Tombstone) bool { return o.Rule == n.Rule && o.MaxT >= n.MaxT }) {
			until = max(until, n.MaxT)
		}
	}
	for _, o := range old {
		if !slices.ContainsFunc(next, func(n *catalog.Tombstone) bool { return o.Rule == n.Rule }) { // Its series get the default.
			until = max(until, next[len(next)-1].MaxT)
		}
	}
	return until
}

// expire applies the cutoffs of size limits, by scope and state.
func (v *survey) expire(cutoffs map[series.Tenant][3]int64) {
	for i := range v.extents {
		e := &v.extents[i]
		for _, scope := range []series.Tenant{e.file.Tenant, WholeStore} {
			if c, found := cutoffs[scope]; found {
				e.expired[underOld], e.expired[underNew] = max(e.expired[underOld], c[underOld]), max(e.expired[underNew], c[underNew])
			}
		}
	}
}

// compare returns the visible data that the old settings keep, and how much of it the new ones hide.
func (v *survey) compare(perByte func(*catalog.File) float64) (kept, lost float64) {
	for _, e := range v.extents {
		if before := max(e.expired[current], e.expired[underOld]); hasIndex(e.file) {
			e.perMilli *= perByte(e.file)
			kept += e.bytesAfter(before)
			lost += e.bytesAfter(before) - e.bytesAfter(max(before, e.expired[underNew]))
		}
	}
	return kept, lost
}

// aggregateSamples is how many samples an aggregate counts as, because it stores several values.
const aggregateSamples = 8

func samplesPerByte(f *catalog.File) float64 {
	rows := float64(f.Rows)
	if f.Kind.Resolution() > 0 {
		rows *= aggregateSamples
	}
	return rows / float64(f.Size)
}

// loss counts doubt only up to the unread samples that are old enough for the change to reach.
func (v *survey) loss(scope series.Tenant, reach map[series.Tenant]int64) loss {
	var unread, reachable float64
	for _, f := range v.unread {
		reached := (float64(max(reach[scope], reach[f.Tenant])) - float64(f.MinT) + 1) / float64(f.MaxT-f.MinT+1)
		samples := samplesPerByte(f) * float64(f.Size)
		unread, reachable = unread+samples, reachable+min(max(reached, 0), 1)*samples
	}
	perByte := unread / float64(max(totalSize(v.unread), 1))
	doubt := min(reachable, (v.sampling+v.unreadable)*perByte)
	kept, lost := v.compare(samplesPerByte)
	return loss{(lost + doubt) / max(kept+doubt, 1), doubt / max(kept+doubt, 1), v.err}
}
