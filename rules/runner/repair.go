package runner

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"herringbone/rules/senders"
	"herringbone/rules/spec"
)

// The repair lane evaluates recording rules again after late samples have arrived.
//
// Repairs happen in rounds, at times that are the same on every node. The node that receives a late sample notes its
// timestamp for the tenant's next round, and the reports of the nodes spread that. At the time of the round, each recording
// rule evaluates its slots again from the oldest such timestamp to Last (see repairrange.go). It first waits for the catch-up lane,
// and for the repairs of the rules that it reads. Nothing has to be acknowledged, because each rule remembers the last round
// that it has joined. A repair does not change a rule's progress, so neither of the other lanes ever waits for it.
//
// Invariant: a repair replaces a result only if it can see everything that the first evaluation saw, nothing of its
// own output, and only repaired results of other rules. repairable decides that for a rule, and inputsLostUntil and firstConsistent
// for its slots. They judge by the whole tenant, and say no when in doubt. A slot that fails keeps its first result, and so
// do all earlier ones. The rule then raises its repairState.Since, which makes its readers skip too.
//
// No result is written while a delete is running, because the delete would not cover it. As in the other lanes, a write
// that the store is already receiving when a delete begins can survive it.
//
// The catch-up lane does not follow this rule. Apart from the slot that ends a gap, it evaluates slots that have no result,
// or one from incomplete inputs, so what remains of the data is the best there is.

const maxOutdatedRepairs = 4 // Of one rule in a row.

// repairable reports whether a rule reads a known range of time that is shorter than what the tenant surely retains, and cannot
// read its own results, even through other rules. Nor may it read a later rule of its group: it first saw that rule's previous result.
// Nor may it refer to the range of its query.
func (r *Runner) repairable(st *ruleState) bool {
	retained := r.env.Retained(r.group.Tenant)
	if retained > 0 && st.Reach >= retained {
		return false
	}
	v := r.host.Graph()
	self := func(in input) bool { return in.group.ID == r.group.ID && in.index == st.index }
	follows := func(in input) bool { return in.group.ID == r.group.ID && in.index > st.index }
	readsLaterRule := slices.ContainsFunc(v.inputsOf(r.group.Tenant, st.RuleDefinition), follows)
	if st.Unbounded || st.UsesRange || readsLaterRule {
		return false
	}
	readsItself := v.mayRead(input{group: r.group, index: st.index}, self)
	return !readsItself
}

// inputsLostUntil returns the time up to which a rule's slots read or wrote something that may have been deleted, expired or
// replaced by aggregates since their first evaluation.
func (r *Runner) inputsLostUntil(ctx context.Context, st *ruleState, set *spec.Settings) (time.Time, error) {
	// The first evaluation did not start before its slot, so it saw every delete that had taken effect by then.
	lostUntil, err := r.host.DeletedBy(ctx, r.group.Tenant)
	if retained := r.env.Retained(r.group.Tenant); retained > 0 {
		readsBack := r.schedule.Offset + st.Reach + set.LookbackDelta
		lostUntil = later(lostUntil, time.Now().Add(readsBack-retained))
	}
	return lostUntil, err
}

// repairState says how far a recording rule has been repaired. It is zero for an alerting rule.
type repairState struct {
	// Version identifies the expression and the schedule. A repair must only overwrite results of the same ones.
	Version uint64 `json:"version"`
	// The slots up to Since keep their results: they are from another version, or a repair has skipped them.
	Since time.Time `json:"since"`
	Round time.Time `json:"round"`         // The last round that the rule has joined.
	Next  time.Time `json:"next,omitzero"` // The first slot to evaluate again. Zero if there is none.
}

func (s repairState) active() bool { return !s.Next.IsZero() }

// restoreRepair continues from the saved state of a rule, unless the rule is new or has changed.
func (r *Runner) restoreRepair(st *ruleState) {
	if st.Record == "" {
		return
	}
	sc := r.schedule
	version := xxhash.Sum64String(fmt.Sprintf("{%d %d %d}%s", sc.Interval, sc.Phase, sc.Offset, st.Text)) // It is saved, so the text must not change.
	st.repair = st.saved.Repair
	if st.repair.Version != version {
		st.repair = repairState{Version: version, Since: st.Last, Round: senders.RepairRounds(r.group.Tenant).AtOrBefore(time.Now())}
	}
}

func (r *Runner) repairLane() *lane {
	return &lane{Capacity: r.env.BackgroundCapacity, due: r.dueRepair, plan: r.planRepair, eval: r.evalRepair, settle: r.settleRepair}
}

// updateRepair lets a rule join the current round, and skips the slots that must keep their results. The caller holds r.state.
func (r *Runner) updateRepair(st *ruleState, h horizon, round time.Time) {
	reportsPending := h.arrived.IsZero() // Just after an outage, the other nodes may not have reported their samples yet.
	if st.Record == "" || st.repairer.busy || reportsPending {
		return
	}
	sc, next := r.schedule, st.repair.Next
	if !round.Equal(st.repair.Round) {
		if oldest := r.env.Senders.OldestLate(r.group.Tenant, st.repair.Round, round); oldest != 0 {
			first := sc.After(time.UnixMilli(oldest - 1).Add(sc.Offset)) // The first slot that can read the sample.
			if next.IsZero() || first.Before(next) {
				next = first
			}
		}
		st.repair.Round = round
	}
	if !next.IsZero() {
		if !next.After(st.Last) {
			st.repairReport.include(next)
		}
		if tooOld := earlier(sc.AtOrBefore(h.now.Add(-h.MaxCatchUp)), st.Last); !next.After(tooOld) {
			st.repair.Since = later(st.repair.Since, tooOld)
			st.repairReport.reason = keptTooOld
		}
		next = later(next, sc.After(st.repair.Since))
	}
	if next.After(st.Last) {
		next = time.Time{}
		r.reportRepair(st, st.Last, nil)
	}
	st.repair.Next = next
}

func (r *Runner) dueRepair(st *ruleState, h horizon) bool {
	otherLanesAreDone := !st.live.busy && !st.Filled.Before(st.Last)
	canStart := st.repair.active() && st.repairer.idle(h.now)
	knowsDeletes := !r.host.Offline() // See inputsLostUntil.
	return canStart && otherLanesAreDone && knowsDeletes && !r.liveIsQueued()
}

func (r *Runner) planRepair(st *ruleState, h horizon, inputs sources) *task {
	if h.NoRepairs || !r.repairable(st) {
		st.repair.Since, st.repair.Next = st.Last, time.Time{}
		st.repairReport.reason = keptUnrepairable
		if h.NoRepairs {
			st.repairReport.reason = keptDisabled
		}
		r.reportRepair(st, st.Last, nil)
		return nil
	}
	slot := st.repair.Next
	if !inputs.repaired(st.repair.Round) {
		return nil
	}
	if first := inputs.firstConsistent(st.Reach); slot.Before(first) {
		st.repair.Since = earlier(r.schedule.AtOrBefore(first.Add(-1)), st.Last) // updateRepair continues after that.
		st.repairReport.reason = keptInput
		return nil
	}
	return &task{worker: &st.repairer, state: st, slot: slot}
}

// settleRepair does not retry after a timeout, because the range only grows. Nor does it keep trying a rule whose repair takes longer
// than its interval, which is always outdated.
func (r *Runner) settleRepair(t *task) {
	st, err := t.state, t.rule.err
	if t.outdated {
		st.outdatedRepairs++
	}
	mayFinishInTime := t.outdated && st.outdatedRepairs < maxOutdatedRepairs
	maySucceedLater := Temporary(err) && !timedOut(err)
	if mayFinishInTime || maySucceedLater {
		return
	}
	if t.outdated {
		err = errRepairTooSlow
	}
	kept := t.keptUntil
	if err != nil {
		kept = t.until
	}
	st.repair.Since, st.repair.Next, st.outdatedRepairs = later(st.repair.Since, kept), time.Time{}, 0
	st.repairReport.reason = cmp.Or(t.keptBecause, st.repairReport.reason)
	r.reportRepair(st, t.until, err)
}

// firstConsistent returns the earliest time at which a rule that reaches so far back reads no result that an input has kept. Before
// that, a repair could combine corrected and uncorrected inputs, such as the two sides of a ratio.
func (list sources) firstConsistent(reach time.Duration) (first time.Time) {
	for _, s := range list {
		if !s.repair.Since.IsZero() {
			first = later(first, s.schedule.After(s.repair.Since).Add(reach-s.repairLead))
		}
	}
	return first
}

// repaired reports whether all inputs have finished their repairs of a round. Rules that read each other are not repairable, so they
// cannot deadlock here.
func (list sources) repaired(round time.Time) bool {
	return !slices.ContainsFunc(list, func(s source) bool {
		notJoined := !s.repair.Round.IsZero() && s.repair.Round.Before(round)
		return notJoined || s.repair.active()
	})
}
