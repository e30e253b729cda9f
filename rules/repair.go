package rules

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/storage/series"
)

// The repair lane evaluates recording rules again after late samples have arrived.
//
// Repairs happen in rounds, at times that are the same on every node. The node that receives a late sample notes its
// timestamp for the tenant's next round, and the reports of the nodes spread that. At the time of the round, each recording
// rule goes back to the oldest such timestamp, and evaluates its slots in order until it reaches Last. It stays behind
// Filled, which leaves a gap to the catch-up lane. Nothing has to be acknowledged, because each rule remembers the last
// round that it has joined.
//
// A repair does not change a rule's progress, so neither of the other lanes ever waits for it.
//
// It can add series and overwrite values, but cannot remove a sample. A slot with a series that the new result lacks, such as a pod
// that was replaced meanwhile, therefore keeps its first result: a sum over both would count twice. The series that a repair adds
// get a staleness marker at the next slot, in case that one is kept. A marker never replaces a value, and a value replaces it.
//
// Invariant: a repair replaces a result only if it can see everything that the first evaluation saw, nothing of its
// own output, and only repaired results of other rules. Every other slot keeps its first result, which is always safe.
// repairable decides that for a rule, and inputsIntact for a slot. Both judge by the whole tenant, and say no when in doubt.
// A rule that skips a slot raises its repairState.Since, which makes its readers skip too.
//
// No result is written while a delete is running, because the delete would not cover it. As in the other lanes, a write
// that the store is already receiving when a delete begins can survive it.
//
// The catch-up lane does not follow this rule. Apart from the slot that ends a gap, it evaluates slots that have no result,
// or one from incomplete inputs, so what remains of the data is the best there is.

const repairEvery = 10 * time.Minute

// repairable reports whether a rule reads a known range of time that is shorter than what the tenant surely retains, and cannot
// read its own results, even through other rules. Nor may it read a later rule of its group: it first saw that rule's previous result.
func (r *runner) repairable(st *ruleState) bool {
	retained := r.opts.Retained(r.group.Tenant)
	if retained > 0 && st.reach >= retained {
		return false
	}
	v := r.view.Load()
	self := func(in input) bool { return in.group.id == r.group.id && in.index == st.index }
	follows := func(in input) bool { return in.group.id == r.group.id && in.index > st.index }
	readsLaterRule := slices.ContainsFunc(v.inputsOf(r.group.Tenant, st.ruleDefinition), follows)
	return !st.unbounded && !readsLaterRule && !v.mayRead(input{group: r.group, index: st.index}, self)
}

// inputsIntact reports whether nothing that a slot reads or writes can have been deleted, expired or replaced by aggregates
// since its first evaluation.
func (r *runner) inputsIntact(ctx context.Context, st *ruleState, slot time.Time, set *Settings) (bool, error) {
	oldestRead := slot.Add(-r.schedule.offset).Add(-st.reach).Add(-set.LookbackDelta)
	retained := r.opts.Retained(r.group.Tenant)
	if retained > 0 && time.Since(oldestRead) >= retained {
		return false, nil
	}
	// The first evaluation did not start before its slot, so it saw every delete that had taken effect by then.
	deletedBy, err := r.deleteTimes.effectiveBy(ctx, r.group.Tenant)
	return err == nil && slot.After(deletedBy), err
}

// evalRepair checks the inputs last, because they can be removed while the queries run.
func (r *runner) evalRepair(ctx context.Context, t *task, e *evaluation) (promql.Vector, error) {
	samples, err := t.rule.eval(ctx, e)
	if err != nil {
		return nil, err
	}
	stored, err := e.query(ctx, t.rule.storedResultQuery(), e.slot.Add(-e.offset))
	if err != nil {
		return nil, err
	}
	t.rule.written, t.knownSeries = seriesSet{}, seriesOf(stored) // The first evaluation has ended the series that it knew.
	if !seriesOf(samples).containsAll(t.knownSeries) {
		t.discarded = true
		return nil, nil
	}
	intact, err := r.inputsIntact(ctx, t.state, t.slot, e.Settings)
	t.discarded = !intact
	return samples, err
}

// checkRepairBatch fails if a delete has begun while the results waited for the rest of their batch. Their next attempt discards them.
func (r *runner) checkRepairBatch(ctx context.Context, b *batch) error {
	deletedBy, err := r.deleteTimes.effectiveBy(ctx, r.group.Tenant)
	outdated := func(t *task) bool { return t.evaluated && !t.discarded && !t.slot.After(deletedBy) }
	if err == nil && slices.ContainsFunc(b.tasks, outdated) {
		return series.Errorf(series.ErrNotReady, "a delete request began during the evaluation")
	}
	return err
}

// storedResultQuery returns a query for the samples that a recording rule has written at exactly the time of the query. It can also
// match those of another rule with the same name, which only prevents repairs.
func (d *ruleDefinition) storedResultQuery() string {
	matchers := []*labels.Matcher{{Type: labels.MatchEqual, Name: labels.MetricName, Value: d.Record}}
	d.labels.Range(func(l labels.Label) {
		matchers = append(matchers, &labels.Matcher{Type: labels.MatchEqual, Name: l.Name, Value: l.Value})
	})
	return fmt.Sprintf("last_over_time(%s[1ms])", &parser.VectorSelector{LabelMatchers: matchers})
}

// repairRounds returns the times of a tenant's rounds. They differ between tenants, which spreads the load.
func repairRounds(t series.Tenant) schedule {
	seconds := xxhash.Sum64String(string(t)) % uint64(repairEvery/time.Second)
	return schedule{interval: repairEvery, phase: time.Duration(seconds) * time.Second}
}

// lateSamples has the timestamp of a tenant's oldest late sample for each round that has one, both in Unix milliseconds.
// Past rounds are retained for groups that were not running at the time.
type lateSamples map[int64]int64

// add notes a sample for the first round that all other nodes will hear of in time.
func (l lateSamples) add(t series.Tenant, timestamp int64, now time.Time) {
	round := repairRounds(t).after(now.Add(reportTerm)).UnixMilli()
	l[round] = earliest(l[round], timestamp)
}

func (l lateSamples) merge(other lateSamples) {
	for round, oldest := range other {
		l[round] = earliest(l[round], oldest)
	}
}

// expire removes the rounds before a time.
func (l lateSamples) expire(before time.Time) {
	maps.DeleteFunc(l, func(round, _ int64) bool { return round < before.UnixMilli() })
}

// oldest returns the oldest timestamp of the rounds in (after, until], or 0.
func (l lateSamples) oldest(after, until time.Time) (timestamp int64) {
	for round, oldest := range l {
		if round > after.UnixMilli() && round <= until.UnixMilli() {
			timestamp = earliest(timestamp, oldest)
		}
	}
	return timestamp
}

// repairState says how far a recording rule has been repaired. It is zero for an alerting rule, and for a rule that a
// node of version 0.5 evaluates.
type repairState struct {
	// Version identifies the expression and the schedule. A repair must only overwrite results of the same ones.
	Version uint64 `json:"version"`
	// The slots up to Since keep their results: they are from another version, or a repair has skipped them.
	Since time.Time `json:"since"`
	Round time.Time `json:"round"`         // The last round that the rule has joined.
	Next  time.Time `json:"next,omitzero"` // The next slot to evaluate again. Zero if there is none.
}

func (s repairState) active() bool { return !s.Next.IsZero() }

// restoreRepair continues from the saved state of a rule, unless the rule is new or has changed.
func (r *runner) restoreRepair(st *ruleState) {
	if st.Record == "" {
		return
	}
	version := xxhash.Sum64String(fmt.Sprint(r.schedule, st.text))
	st.repair = st.saved.Repair
	if st.repair.Version != version {
		st.repair = repairState{Version: version, Since: st.Last, Round: repairRounds(r.group.Tenant).atOrBefore(time.Now())}
	}
}

func (r *runner) repairLane() *lane {
	return &lane{
		capacity: r.backgroundCapacity, sink: r.opts.RepairSink,
		due: r.dueRepair, plan: r.planRepair, eval: r.evalRepair, beforeWrite: r.checkRepairBatch, settle: r.settleRepair,
	}
}

// updateRepair lets a rule join the current round, and ends its repair once it has reached Last. The caller holds r.state.
func (r *runner) updateRepair(st *ruleState, h horizon, round time.Time) {
	reportsPending := h.arrived.IsZero() // Just after an outage, the other nodes may not have reported their samples yet.
	if st.Record == "" || st.repairer.busy || reportsPending {
		return
	}
	sc, next := r.schedule, st.repair.Next
	if !round.Equal(st.repair.Round) {
		if oldest := r.senders.oldestLate(r.group.Tenant, st.repair.Round, round); oldest != 0 {
			first := sc.after(time.UnixMilli(oldest - 1).Add(sc.offset)) // The first slot that can read the sample.
			if next.IsZero() || first.Before(next) {
				next = first
			}
		}
		st.repair.Round = round
	}
	if !next.IsZero() {
		if tooOld := earlier(sc.atOrBefore(h.now.Add(-h.MaxCatchUp)), st.Last); !next.After(tooOld) {
			st.repair.Since = later(st.repair.Since, tooOld)
		}
		next = later(next, sc.after(st.repair.Since))
	}
	if next.After(st.Last) {
		next = time.Time{}
	}
	if !next.Equal(st.repair.Next) {
		st.repair.Next = next
		r.reset(&st.repairer)
	}
}

func (r *runner) dueRepair(st *ruleState, h horizon) bool {
	return st.repair.active() && st.repairer.idle(h.now) && !st.repair.Next.After(st.Filled) && !r.liveIsQueued()
}

func (r *runner) planRepair(st *ruleState, _ horizon, inputs sources) *task {
	if !r.repairable(st) {
		st.repair.Since, st.repair.Next = st.Last, time.Time{}
		return nil
	}
	slot := st.repair.Next
	if !inputs.repaired(slot, st.repair.Round) {
		return nil
	}
	if first := inputs.firstConsistent(st.reach); slot.Before(first) {
		st.repair.Since = earlier(r.schedule.atOrBefore(first.Add(-1)), st.Last) // updateRepair continues after that.
		return nil
	}
	return &task{worker: &st.repairer, state: st, slot: slot, endsUnknown: true}
}

func (r *runner) settleRepair(t *task) {
	if temporary(t.rule.err) {
		return
	}
	state := &t.state.repair
	if t.discarded || t.rule.err != nil {
		state.Since = later(state.Since, t.slot)
	}
	state.Next = r.schedule.after(t.slot)
}

// firstConsistent returns the earliest time at which a rule that reaches so far back reads no result that an input has kept. Before
// that, a repair could combine corrected and uncorrected inputs, such as the two sides of a ratio.
func (list sources) firstConsistent(reach time.Duration) (first time.Time) {
	for _, s := range list {
		if !s.repair.Since.IsZero() {
			first = later(first, s.schedule.after(s.repair.Since).Add(reach-s.repairLead))
		}
	}
	return first
}

// repaired reports whether all inputs have been evaluated again in a round, as far as a slot of the reader needs them.
// Rules that read each other are not repairable, so they cannot deadlock here.
func (list sources) repaired(slot, round time.Time) bool {
	return !slices.ContainsFunc(list, func(s source) bool {
		notJoined := !s.repair.Round.IsZero() && s.repair.Round.Before(round)
		notReached := s.repair.active() && !s.repair.Next.After(slot.Add(s.repairLead))
		return notJoined || notReached
	})
}
