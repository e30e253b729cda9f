package retention

import (
	"cmp"
	"slices"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Up to version 0.7.0, a period's raw samples were replaced only once, and the manual promised that the remaining ones stay. This
// file keeps that promise until an administrator confirms otherwise.
//
//	The accepted settings have      Protected raw samples      The next retention run
//	no list                         all beside aggregates      lists the days that are partly raw
//	a list                          those in the listed days   removes confirmed tenants, and days that are no longer partly raw
//
// An earlier release drops the list when it runs retention, so whatever it leaves after a rollback is protected too. This is not a
// pending change, because a held change would delay the tenant's other changes and fail every run.

// protectedDays has sorted, disjoint ranges of days, by tenant and partition. nil means that there is no list.
type protectedDays map[series.Tenant]map[string][]plan.Unit

// covers implements plan.State.Protected.
func (p protectedDays) covers(f *manifest.File) bool {
	return p == nil || slices.ContainsFunc(p[f.Tenant][f.Partition], plan.UnitOfFile(f).Overlaps)
}

// ProtectionID returns the ID with which an administrator confirms that a tenant's protected raw samples may be replaced.
func ProtectionID(t series.Tenant) string { return shortHash("partly raw periods of " + string(t)) }

// updated returns the list for the files of a snapshot. It is never nil.
func (p protectedDays) updated(s *manifest.Snapshot) protectedDays {
	next := protectedDays{}
	for _, t := range s.Tenants() {
		if p != nil && p[t] == nil {
			continue
		}
		files, dropped, partlyRaw := plan.FilesOf(s, t), map[string][]plan.Unit{}, map[string][]plan.Unit{}
		for _, f := range files {
			if f.SamplesDropped {
				dropped[f.Partition] = append(dropped[f.Partition], plan.UnitOfFile(f))
			}
		}
		for _, f := range files {
			u := plan.UnitOfFile(f)
			if f.Kind == manifest.Samples && p.covers(f) && slices.ContainsFunc(dropped[f.Partition], u.Overlaps) {
				partlyRaw[f.Partition] = append(partlyRaw[f.Partition], u)
			}
		}
		for partition, units := range partlyRaw {
			partlyRaw[partition] = joinAdjacent(units)
		}
		if len(partlyRaw) > 0 {
			next[t] = partlyRaw
		}
	}
	return next
}

// confirm removes the tenant that an ID names, and reports whether there is one.
func (p protectedDays) confirm(id string) bool {
	for t := range p {
		if ProtectionID(t) == id {
			delete(p, t)
			return true
		}
	}
	return false
}

// joinAdjacent returns the same days in as few ranges as possible.
func joinAdjacent(units []plan.Unit) (joined []plan.Unit) {
	slices.SortFunc(units, func(a, b plan.Unit) int { return cmp.Compare(a.Day, b.Day) })
	for _, u := range units {
		if len(joined) == 0 || joined[len(joined)-1].End() < u.First() {
			joined = append(joined, u)
			continue
		}
		last := &joined[len(joined)-1]
		last.Days = max(last.Days, int(u.Day-last.Day)+u.Days)
	}
	return joined
}
