package runner

import (
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/prometheus/promql"
)

// This file says what the records of the live evaluations (record.go) prove about a difference between a replay and ALERTS.
// ALERTS itself proves no evaluation, because the catch-up lane fills it from saved state.

// recordDue is how long after its slot a record can still be on its way.
const recordDue = 2 * maxRecordDelay

// record is what the live lane has noted for a slot.
type record struct {
	exists, otherVersion bool
	withheld             bool // See withheldMark.
	outcome              outcome
}

func recordOf(value float64, otherVersion bool) record {
	o := outcome(value)
	return record{exists: true, otherVersion: otherVersion, withheld: value-float64(o) == withheldMark, outcome: o}
}

// evidence is a slot at which the live evaluation was not the same as the replayed one.
type evidence struct {
	cause          Cause
	slot           time.Time
	until          time.Time // The slots after slot and up to this one have no record.
	live, replayed outcome
}

func (e *evidence) String() string {
	at, since := formatSlot(e.slot), ""
	if e.until.After(e.slot) {
		since = fmt.Sprintf(" There is no record of an evaluation from then until %s.", formatSlot(e.until))
	}
	switch {
	case e.cause == CauseNoRecord:
		return fmt.Sprintf("There is no record of an evaluation at %s with this name, group and labels.", at)
	case e.cause == CauseEdited:
		return fmt.Sprintf("At %s a different definition of this rule ran.%s", at, since)
	case e.cause == CauseOtherFor:
		return "The replay uses another for duration than the live rule."
	case e.cause == CauseFailed:
		return fmt.Sprintf("At %s the live evaluation failed: %s.%s", at, e.live.class(), since)
	case e.cause == CauseChanged && e.replayed.failed():
		return fmt.Sprintf("At %s this rule returned %d series, and now it fails: the stored samples or the limits have changed.", at, e.live)
	case e.cause == CauseChanged:
		return fmt.Sprintf("At %s this rule returned %d series, and now %d: the stored samples have changed.", at, e.live, e.replayed)
	}
	return fmt.Sprintf("At %s the live evaluation had as many series as the replay, so the records do not explain the difference.", at)
}

func formatSlot(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// recordReader goes through the records of a rule, slot by slot.
type recordReader struct {
	own, others [][]promql.FPoint // The unread samples of the current chunk, by series.
	recent      time.Time         // Later slots may not have their record yet.
	latest      evidence
	unbroken    bool // No record since that of latest has matched the replay.
}

func (r *recordReader) load(c *chunk) {
	r.own, r.others, r.recent = r.own[:0], r.others[:0], time.Now().Add(-recordDue)
	for _, s := range c.records {
		r.own = append(r.own, s.Floats)
	}
	for _, s := range c.otherVersions {
		r.others = append(r.others, s.Floats)
	}
}

// takeUntil removes the samples up to a timestamp, and returns the value of the last one.
func takeUntil(points *[]promql.FPoint, t int64) (v float64, found bool) {
	for len(*points) > 0 && (*points)[0].T <= t {
		v, found, *points = (*points)[0].F, true, (*points)[1:]
	}
	return v, found
}

// next returns the record of a slot, whose samples have the timestamp at. due is false if it may still arrive.
func (r *recordReader) next(slot time.Time, at int64, replayed outcome) (live record, due bool) {
	for i := range r.others {
		if v, found := takeUntil(&r.others[i], at); found {
			live = recordOf(v, true)
		}
	}
	for i := range r.own {
		if v, found := takeUntil(&r.own[i], at); found {
			live = recordOf(v, false)
		}
	}
	unread := func(points []promql.FPoint) bool { return len(points) > 0 }
	if !live.exists && slot.After(r.recent) && !slices.ContainsFunc(r.own, unread) && !slices.ContainsFunc(r.others, unread) {
		return live, false
	}
	// A rule skips slots while it fails, and an earlier version may have had a longer interval.
	explainsGap := r.unbroken && (r.latest.cause == CauseFailed || r.latest.cause == CauseEdited)
	cause := live.differsFrom(replayed)
	r.unbroken = cause != ""
	switch {
	case cause == CauseNoRecord && explainsGap:
		r.latest.until = slot
	case cause != "":
		r.latest = evidence{cause: cause, slot: slot, until: slot, live: live.outcome, replayed: replayed}
	}
	return live, true
}

// differsFrom returns "" if the live evaluation matches the replayed one.
func (live record) differsFrom(replayed outcome) Cause {
	switch {
	case !live.exists:
		return CauseNoRecord
	case live.otherVersion:
		return CauseEdited
	case live.outcome == replayed:
		return ""
	case live.outcome.failed():
		return CauseFailed
	}
	return CauseChanged
}

// noteInterruption keeps the first evidence since a time that concerns all alerts of the rule, which a count does not.
func (r *recordReader) noteInterruption(first *evidence, since time.Time) {
	isFirst := first.cause == "" || first.slot.Equal(r.latest.slot)
	if isFirst && r.latest.cause != CauseChanged && !r.latest.until.Before(since) {
		*first = r.latest
	}
}

// explain returns the evidence for a divergence at the current slot. It can be as old as since, because a missed evaluation
// moves an alert's timers, and that only shows when one runs out.
func (r *recordReader) explain(slot, since time.Time, replayed outcome) evidence {
	if r.latest.until.Before(since) {
		return evidence{cause: CauseUnexplained, slot: slot, live: replayed, replayed: replayed}
	}
	return r.latest
}
