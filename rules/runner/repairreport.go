package runner

import (
	"cmp"
	"errors"
	"time"
)

// The outcomes of a repair, as label values.
const (
	RepairCorrected = "corrected"
	RepairPartial   = "partial"
	RepairSkipped   = "skipped"
	RepairFailed    = "failed"
)

// Why slots keep their first results.
const (
	keptDisabled     = "rules.repair is false"
	keptUnrepairable = "the expression cannot safely be evaluated again"
	keptTooOld       = "the results are older than rules.max_catch_up"
	keptInput        = "the rule reads uncorrected results of another rule"
	keptInputsLost   = "its inputs may have been deleted or expired since"
	keptExtraSeries  = "a correction would have to remove a series, or exceed the group's limit"
	keptEarlier      = "the rule was created or changed since, or an earlier repair left these results"
)

var errRepairTooSlow = errors.New("the repair takes longer than the time between two evaluations")

// repairReport follows one repair of a rule through its attempts, so that it is reported once. It is not saved: the next owner
// of a group reports the part that remains.
type repairReport struct {
	from   time.Time // The first slot that late samples can affect. Zero if there is no repair.
	reason string    // The latest one for keeping results.
}

func (p *repairReport) include(slot time.Time) {
	if p.from.IsZero() || slot.Before(p.from) {
		p.from = slot
	}
}

// reportRepair counts a repair that has ended at the slot until, and logs the range that it has left uncorrected. That is at
// most one line per rule and round. The caller holds r.state.
func (r *Runner) reportRepair(st *ruleState, until time.Time, err error) {
	report, keptUntil := st.repairReport, st.repair.Since
	st.repairReport = repairReport{}
	if report.from.IsZero() {
		return
	}
	outcome := RepairSkipped
	switch {
	case err != nil:
		outcome, report.reason = RepairFailed, err.Error()
	case keptUntil.Before(report.from):
		outcome = RepairCorrected
	case keptUntil.Before(until):
		outcome = RepairPartial
	}
	r.env.Metrics.Repairs.WithLabelValues(outcome).Inc()
	if outcome == RepairCorrected {
		return
	}
	// The range has the timestamps of the results. The message advises no backfill, which would overwrite those that were kept to protect them.
	r.log.Warn("results were not corrected for late samples", "rule", st.Name(), "outcome", outcome,
		"start", report.from.Add(-r.schedule.Offset).UTC(), "end", keptUntil.Add(-r.schedule.Offset).UTC(), "reason", cmp.Or(report.reason, keptEarlier))
}
