package plan

import (
	"slices"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// RawReason says why samples stay raw although a rule that drops them is due. The values appear in the status API.
type RawReason string

// The planner knows the first five reasons. Only a job finds the others.
const (
	RawUnconfirmed   RawReason = "unconfirmed"
	RawRepartitioned RawReason = "partitioning_changed"
	RawQuarantined   RawReason = "quarantined"
	RawSizeLimit     RawReason = "size_limit"
	RawExpiryBlocked RawReason = "expiry_blocked"
	RawHistograms    RawReason = "native_histograms"
	RawDeltas        RawReason = "start_timestamps"
	RawLate          RawReason = "late_samples"
	RawResolution    RawReason = "resolution_changed"
	RawInterleaved   RawReason = "interleaved"
	RawWritten       RawReason = "still_written"
)

// RawBytes has the approximate size of the samples that stay raw, by reason.
type RawBytes map[RawReason]int64

// Overdue describes samples of one partition and period that stay raw.
type Overdue struct {
	Tenant series.Tenant
	Unit   Unit
	Reason RawReason
	Bytes  int64
}

// FindOverdue returns the raw samples and finer aggregates that no job is going to replace. found returns what a job in State.NoOps has found, by its ID.
func FindOverdue(in State, found func(jobID string) RawBytes) (all []Overdue) {
	unblocked := slices.DeleteFunc(slices.Clone(in.Rules), func(r Rule) bool { return in.isBlocked(r.Tenant) })
	in.Rules = slices.Concat(unblocked, in.BlockedRules)
	if !slices.ContainsFunc(in.Rules, func(r Rule) bool { return !r.KeepSamples }) {
		return nil
	}
	p := newPlanner(in)
	for _, sh := range p.partitions {
		if sh.kind != manifest.Samples || !p.drops(sh.tenant) {
			continue
		}
		for _, d := range p.periods(sh) {
			for reason, bytes := range p.staysRaw(sh, d, found) {
				all = append(all, Overdue{Tenant: sh.tenant, Unit: d.overdueDays(), Reason: reason, Bytes: bytes})
			}
		}
	}
	return all
}

func (s *State) isBlocked(t series.Tenant) bool {
	return slices.ContainsFunc(s.BlockedRules, func(r Rule) bool { return r.Tenant == t })
}

// overdueDays returns the days from the period's first raw file to its last, or all if only aggregates are overdue.
func (d period) overdueDays() Unit {
	units := topUnits(d.raw)
	if len(units) == 0 {
		return d.Unit
	}
	first, last := units[0], units[len(units)-1]
	return Unit{Day: first.Day, Days: int(last.Day-first.Day) + last.Days}
}

func (p *planner) staysRaw(sh *partitionFiles, d period, found func(jobID string) RawBytes) RawBytes {
	j, due := p.dropJob(sh, d)
	switch {
	case !due:
		return p.awaitsSplit(sh, d)
	case p.repartitioned(sh, d.Unit):
		return RawBytes{RawRepartitioned: j.ReplaceableBytes()}
	case p.NoOps[j.ID()]:
		return found(j.ID())
	case slices.ContainsFunc(slices.Concat(j.FilesRead(), j.Compared), p.damaged):
		return RawBytes{RawQuarantined: j.ReplaceableBytes()}
	case p.awaitsConfirmation(sh, d):
		return RawBytes{RawUnconfirmed: size(d.raw)}
	case p.isBlocked(sh.tenant):
		return RawBytes{RawExpiryBlocked: j.ReplaceableBytes()}
	}
	return nil
}

// awaitsSplit returns the size of the files whose first month would be due if they could be split.
func (p *planner) awaitsSplit(sh *partitionFiles, d period) RawBytes {
	waiting := RawBytes{}
	for _, f := range d.raw {
		if p.Unsplittable[f.ID] && len(p.dropping(sh, unitOf(LevelMonth, series.Day(f.MinT)))) > 0 {
			waiting[RawSizeLimit] += f.Size
		}
	}
	return waiting
}
