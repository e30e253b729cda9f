package retention

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"sync"
	"time"

	"herringbone/storage/catalog"
)

// This file notices that a node's clock has jumped. clockhold.go has the work that then waits, clockguard.go the check that
// follows, and clockwrites.go the effect on writes.
//
// The catalog records the time of the leader, which is the node that runs retention. Every node compares its own clock with that:
//
//	The clock is                          Work by age    The leader
//	at most a day ahead                   runs           records its time, normally hourly
//	further ahead                         waits          records when the wait began and each run in it, and leaves the time
//	over a day past the wait's last run  waits          begins the wait again
//	still ahead a day later, or confirmed runs           records its time
//	over an hour behind                   runs           records its time, and keeps the previous one beside it for a day
//
// So a wait ends only when the record or the clock moves, and a restart does not affect it. A follower that is ahead of a working
// leader waits for as long as that lasts: the two cannot both be right, and a long stop does not explain it.
//
// Only runs that are at most a day apart show that a day has passed. Offline commands are further apart, so one of them tells its
// user when to run it again if the clock is right, and that second run counts as a confirmation.
//
// A node that is used only every few days never finishes a wait, so a start in the wait moves the recorded time; see resumed.
//
// After a step back, either clock may be the right one. Writes need the later time, so that no sample is lost as being in the future.
// Work by age needs the earlier one, so that a return to the later clock is a jump: that may be the wrong one coming back.

const (
	maxClockLead = 24 * time.Hour
	clockWait    = 24 * time.Hour
	// offlineClockWait is how long after its start a wait can be ended by a second offline command.
	offlineClockWait = 7 * 24 * time.Hour
	recordClockEvery = time.Hour
)

// clockRecord is the value of catalog.RetentionClockProperty, in milliseconds. The zero value is a missing record.
type clockRecord struct {
	Time       int64 `json:"time"`
	AheadSince int64 `json:"ahead_since,omitempty"`
	// LastRun is the latest run in that wait. It is 0 if an offline command made that run.
	LastRun int64 `json:"last_run,omitempty"`
	// The leader's clock was set back from the first time to the second, and the wait for that may not be over.
	SetBackFrom int64 `json:"set_back_from,omitempty"`
	SetBackTo   int64 `json:"set_back_to,omitempty"`
	// Pause is the leader's minJump, if that exceeds maxClockLead. Other nodes may have another retention.interval.
	Pause int64 `json:"pause,omitempty"`
	// Guard is nil if the guard is on for all tenants. It is never modified.
	Guard *guardRecord `json:"guard,omitempty"`
}

func (c clockRecord) equal(other clockRecord) bool { return reflect.DeepEqual(c, other) }

// storedClock reads the record. An invalid one counts as missing.
func storedClock(ctx context.Context, c Catalog) (clockRecord, error) {
	text, err := c.BucketProperty(ctx, catalog.RetentionClockProperty)
	if err != nil {
		return clockRecord{}, err
	}
	var stored clockRecord
	if json.Unmarshal([]byte(text), &stored) != nil {
		stored = clockRecord{}
	}
	return stored, nil
}

// maxLead returns how far a clock can be ahead of the recorded time without having jumped.
func (c clockRecord) maxLead() time.Duration {
	return max(maxClockLead, time.Duration(c.Pause)*time.Millisecond)
}

// isAhead reports whether work by age waits on a node whose clock shows now.
func (c clockRecord) isAhead(now time.Time) bool {
	return c.Time != 0 && now.Sub(time.UnixMilli(c.Time)) > c.maxLead()
}

// setBackDeadline returns the end of the wait after a step back, if a clock is still in it. The time that a jump ahead skips does
// not count, because the jump may correct only part of the step.
func (c clockRecord) setBackDeadline(now time.Time) (_ time.Time, found bool) {
	deadline := time.UnixMilli(c.SetBackTo).Add(clockWait)
	return deadline, c.SetBackFrom > now.UnixMilli() && c.trustedTime(now).Before(deadline)
}

// latest returns the recorded time, or in the wait after a step back, the time before that step.
func (c clockRecord) latest(now time.Time) time.Time {
	if _, waiting := c.setBackDeadline(now); waiting {
		return time.UnixMilli(max(c.Time, c.SetBackFrom))
	}
	return time.UnixMilli(c.Time)
}

// isBehind reports whether a clock has been set back, and that is not accepted yet.
func (c clockRecord) isBehind(now time.Time) bool { return c.latest(now).Sub(now) > recordClockEvery }

// doubts reports whether a clock is ahead or behind.
func (c clockRecord) doubts(now time.Time) bool { return c.isAhead(now) || c.isBehind(now) }

// setBack returns SetBackFrom and SetBackTo for a record that moves to now.
func (c clockRecord) setBack(now time.Time) (from, to int64) {
	if time.UnixMilli(c.Time).Sub(now) > recordClockEvery {
		return c.latest(now).UnixMilli(), now.UnixMilli()
	}
	if _, waiting := c.setBackDeadline(now); waiting {
		return c.SetBackFrom, c.SetBackTo
	}
	return 0, 0
}

// trustedTime returns now, or the recorded time while the clock is ahead.
func (c clockRecord) trustedTime(now time.Time) time.Time {
	if c.isAhead(now) {
		return time.UnixMilli(c.Time)
	}
	return now
}

// deadline returns the end of the wait, unless the clock has jumped again since the last run in it.
func (c clockRecord) deadline(now time.Time) (_ time.Time, found bool) {
	if !c.isAhead(now) {
		return c.setBackDeadline(now)
	}
	since, lastRun := time.UnixMilli(c.AheadSince), time.UnixMilli(max(c.AheadSince, c.LastRun))
	if c.AheadSince == 0 || since.Sub(now) > recordClockEvery || now.Sub(lastRun) > c.maxLead() {
		return time.Time{}, false
	}
	return since.Add(clockWait), true
}

// comparedTime returns the time that a clock in doubt disagrees with.
func (c clockRecord) comparedTime(now time.Time) time.Time {
	if c.isAhead(now) {
		return time.UnixMilli(c.Time)
	}
	return c.latest(now)
}

// id names the wait for a confirmation.
func (c clockRecord) id(now time.Time) string {
	deadline, _ := c.deadline(now)
	return shortHash(fmt.Sprint("clock ", c.comparedTime(now).UnixMilli(), deadline.UnixMilli()))
}

// next returns the record after a run of the leader.
func (c clockRecord) next(now time.Time, all jumps) clockRecord {
	if !c.isAhead(now) {
		isRecent := now.Sub(time.UnixMilli(c.Time)).Abs() < all.recordEvery()
		if isRecent && c.AheadSince == 0 && c.Guard != nil {
			return c
		}
		return c.movedTo(now, all)
	}
	switch deadline, waiting := c.deadline(now); {
	case !waiting:
		c.AheadSince = now.UnixMilli()
	case !now.Before(deadline):
		return c.movedTo(now, all)
	}
	c.LastRun = now.UnixMilli()
	return c
}

// resumed returns the record for a node that starts over a day after the last run of a wait. The wait begins again, but the recorded
// time advances by the length of the stop, and at most to that run.
//
// One wrong step cannot make that time too late. If the step came before the last run, the stop has really taken that long.
// If it came afterwards, that run had the right time. Two wrong steps look like a stop, so a long one is not believed.
func (c clockRecord) resumed(now time.Time) clockRecord {
	stop := now.Sub(time.UnixMilli(c.LastRun))
	if isShortStop := stop > c.maxLead() && stop <= offlineClockWait; isShortStop && c.LastRun > c.Time {
		c.Time = min(c.LastRun, c.Time+stop.Milliseconds())
	}
	return c
}

// nextOffline is next for an offline command.
func (c clockRecord) nextOffline(now time.Time, all jumps) clockRecord {
	if isSecondRun := c.LastRun == 0 && now.Sub(time.UnixMilli(c.AheadSince)) <= offlineClockWait; isSecondRun {
		c.LastRun = now.UnixMilli() // So the pause is no jump.
	}
	next := c.next(now, all)
	next.LastRun = 0
	return next
}

// confirmationID returns the ID that confirms the clock, and so ends the wait and all holds. It is empty if there can be neither,
// or if the leader has yet to record a jump.
func (c clockRecord) confirmationID(now time.Time, all jumps) string {
	switch {
	case c.doubts(now):
		return c.id(now)
	case c.mayHold() && !c.isJump(now, all):
		return c.Guard.id()
	}
	return ""
}

// clockView is what a node knows of the record.
type clockView struct {
	updating sync.Mutex // Held while the catalog is used. Guards stored, seenAt and readAt.
	stored   clockRecord
	seenAt   time.Time // Since when the record has been the same, and this node's clock has not jumped.
	readAt   time.Time // When the record was last read.

	mu sync.Mutex
	// record is stored, or what this node has failed to replace that with. Such failures would otherwise start an endless wait.
	record clockRecord
}

func (v *clockView) load() clockRecord {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.record
}

func (v *clockView) set(record clockRecord, now time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.record, v.seenAt = record, now.Round(0) // Without the monotonic reading, which shows no jump.
}

// updateClock reads the record, replaces it with what next returns, and returns that. Only a failure to read it is an error.
func (m *Manager) updateClock(ctx context.Context, now time.Time, next func(clockRecord) clockRecord) (clockRecord, error) {
	v := &m.clock
	v.updating.Lock()
	defer v.updating.Unlock()
	stored, err := storedClock(ctx, m.opts.Catalog)
	if err != nil {
		return clockRecord{}, err
	}
	if !stored.equal(v.stored) {
		v.stored = stored
		v.set(stored, now)
	}
	if now.Sub(v.readAt) > maxClockLead || now.Round(0).Before(v.seenAt) {
		v.set(v.load(), now)
	}
	v.readAt = now.Round(0)
	record := next(v.load())
	if !record.equal(v.load()) {
		v.set(record, now)
		encoded, _ := json.Marshal(record) // Integers and strings cannot fail.
		if _, err := m.opts.Catalog.UpdateBucketProperty(ctx, catalog.RetentionClockProperty, func(string) string { return string(encoded) }); err != nil {
			m.opts.Log.Warn("could not record the time in the catalog", "err", err)
		} else {
			v.stored = record
		}
	}
	if record.doubts(now) {
		m.clockWarning.Do(func() { m.opts.Log.Warn(record.describe(now)) })
	}
	return record, nil
}

// readClock returns the record for a plan. If it has not changed in a day without a jump, the leader's runs are failing or far
// apart, and this node records its own time.
func (m *Manager) readClock(ctx context.Context, now time.Time, all jumps) (clockRecord, error) {
	return m.updateClock(ctx, now, func(c clockRecord) clockRecord {
		switch {
		case c.isAhead(now) != c.isAhead(m.clock.seenAt):
			m.clock.set(c, now)
		case c.Time != 0 && now.Sub(m.clock.seenAt) > clockWait:
			return c.movedTo(now, all)
		}
		return c
	})
}

// recordClockWhilePaused does what checkClock would, so that a pause of retention does not look like a jump.
func (m *Manager) recordClockWhilePaused(ctx context.Context, now time.Time) error {
	accepted, err := m.readAccepted(ctx)
	if err != nil {
		return err
	}
	tuned := m.tuned()
	all := tuned.jumpsOf(m.opts.Catalog.Snapshot(), accepted.allSettings)
	_, err = m.updateClock(ctx, now, func(c clockRecord) clockRecord { return tuned.nextClock(c, now, all) })
	return err
}

func (t *tunable) isOffline() bool { return t.RetentionTemporary || t.RetentionConfirmed }

// nextClock is clockRecord.next for a leader with these settings.
func (t *tunable) nextClock(c clockRecord, now time.Time, all jumps) clockRecord {
	var next clockRecord
	if t.isOffline() {
		next = c.nextOffline(now, all)
	} else {
		next = c.next(now, all)
	}
	switch {
	case t.RetentionTemporary && next.Time != c.Time:
		next.Guard = nil // The step may be a jump by the node's settings, which this run does not know.
	case t.RetentionTemporary:
	case t.minJump() > maxClockLead:
		next.Pause = t.minJump().Milliseconds()
	case !next.isAhead(now): // Until then, the pause since the recorded time was that of the previous settings.
		next.Pause = 0
	}
	return next
}

// checkClock sets r.clock, and applies a confirmation of the clock.
func (r *retentionRun) checkClock(ctx context.Context) (err error) {
	var wasDoubted bool
	r.jumps = r.jumpsOf(r.catalog.Snapshot(), r.previous.allSettings)
	r.clock, err = r.manager.updateClock(ctx, r.now, func(c clockRecord) clockRecord {
		r.clockBefore, wasDoubted = c, c.doubts(r.now)
		r.clockConfirmed = r.approval.ID != "" && r.approval.ID == c.confirmationID(r.now, r.jumps)
		switch {
		case r.clockConfirmed:
			return clockRecord{Time: r.now.UnixMilli(), Pause: c.Pause, Guard: &guardRecord{}}
		case r.leads:
			if !r.manager.hasLed && !r.isOffline() { // While a node runs, a second step is a jump, and no stop.
				c = c.resumed(r.now)
			}
			r.manager.hasLed = true
			return r.nextClock(c, r.now, r.jumps)
		}
		return c
	})
	if r.clockConfirmed || wasDoubted && !r.clock.doubts(r.now) {
		r.log.Info("the wait after a clock jump has ended", "confirmed", r.clockConfirmed)
		r.manager.opts.WakeCompaction()
	}
	return err
}

func (c clockRecord) describe(now time.Time) string {
	advice := `see "herringbone retention status"` // The ID changes when the leader starts the wait.
	if _, waiting := c.deadline(now); waiting {
		advice = `run "herringbone retention confirm ` + c.id(now) + `"`
	}
	relation, effect := "over a day ahead of", "expiry by age, the dropping of samples and pending changes wait"
	if !c.isAhead(now) {
		relation, effect = "behind", "writes with timestamps in the future return 503"
	}
	return fmt.Sprintf("this node's clock (%s) is %s the last recorded time (%s), so %s. Check the clock. If it is right, wait for a day or %s",
		formatMillis(now.UnixMilli()), relation, formatMillis(c.comparedTime(now).UnixMilli()), effect, advice)
}

func formatMillis(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
