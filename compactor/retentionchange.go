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

// expiry plans what some policies expire by age.
func (f forecast) expiry(ctx context.Context, p plan.Policies, t series.Tenant, guard plan.Guard) plan.Expiry {
	guard.Expiring = func(files []*catalog.File) int64 {
		f.periods = [3]map[series.Tenant]catalog.Mask{underNew: {t: tombstonesOf(p.Horizons(t, f.now), t)}}
		v := f.survey(ctx, files, allReads)
		_, lost := v.compare(func(*catalog.File) float64 { return 1 })
		return int64(lost + v.unreadable)
	}
	return p.Expiry(f.snapshot, t, f.now, guard)
}

// blocked reports whether the guard keeps a tenant's periods from being applied.
func (f forecast) blocked(ctx context.Context, a appliedRetention, t series.Tenant) bool {
	return f.expiry(ctx, a.policies(t, f.downsampling), t, f.guard).Refused != nil
}

// losses applies both settings to surveys as a retention run would: periods, then the limits of tenants, then that of the store.
// It returns the losses of some tenants or of WholeStore.
func (f forecast) losses(ctx context.Context, old, next appliedRetention, scopes []series.Tenant) map[series.Tenant]loss {
	all := scopes
	if next.Sizes[WholeStore] > 0 && len(scopes) > 0 {
		all = append(f.snapshot.Tenants(), WholeStore)
	}
	reach, changed := map[series.Tenant]int64{}, map[series.Tenant]bool{}
	f.periods = [3]map[series.Tenant]catalog.Mask{underOld: {}, underNew: {}}
	for _, t := range all {
		from, to := old.policies(t, f.downsampling).Horizons(t, f.now), next.policies(t, f.downsampling).Horizons(t, f.now)
		changed[t] = !reflect.DeepEqual(old.of(t), next.of(t))
		if t != WholeStore && f.blocked(ctx, old, t) { // Those periods keep everything.
			if from = nil; !changed[t] {
				to = nil
			}
		}
		f.periods[underOld][t], f.periods[underNew][t], reach[t] = tombstonesOf(from, t), tombstonesOf(to, t), plan.NewlyExpiredUntil(from, to)
	}
	surveys, cutoffs := map[series.Tenant]*survey{}, map[series.Tenant][3]int64{}
	for _, t := range all {
		shortened := reach[t] > math.MinInt64 || lowered(old.Sizes[t], next.Sizes[t])
		displaces := next.Sizes[t] > 0 && changed[t] // A longer period brings back rows that need space.
		if !shortened && !displaces && next.Sizes[WholeStore] == 0 || next.Sizes[t] == 0 && !slices.Contains(scopes, t) {
			continue
		}
		v, own := f.survey(ctx, plan.FilesOf(f.snapshot, tenantsOf(f.snapshot, t)...), allReads), [3]int64{}
		v.keepHidden(changed)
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

// tombstonesOf returns the tombstones with which horizons would hide rows of any of a tenant's files.
func tombstonesOf(horizons []plan.Horizon, t series.Tenant) (mask catalog.Mask) {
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

// loss returns the higher of two estimates, because the catalog does not know how many dropped samples an aggregate replaces.
func (v *survey) loss(scope series.Tenant, reach map[series.Tenant]int64) loss {
	sparse, dense := v.lossAt(plan.WholeDay, scope, reach), v.lossAt(15*time.Second, scope, reach)
	if dense.share > sparse.share {
		return dense
	}
	return sparse
}

// lossAt assumes a scrape interval for dropped samples. It counts doubt only up to the unread samples that the change can reach.
func (v *survey) lossAt(interval time.Duration, scope series.Tenant, reach map[series.Tenant]int64) loss {
	samplesPerByte := func(f *catalog.File) float64 {
		rows := float64(f.Rows)
		if f.SamplesDropped {
			rows *= max(float64(f.Kind.Resolution())/float64(interval.Milliseconds()), 1)
		} else if f.Kind.Resolution() > 0 { // Its samples are counted.
			return 0
		}
		return rows / float64(f.Size)
	}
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
