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

// This file notices that a node's clock has jumped ahead. clockhold.go has the work that then waits, and clockguard.go the
// check that follows.
//
// The catalog records the time of the leader, which is the node that runs retention. Every node compares its own clock with that:
//
//	The clock is                          Work by age    The leader
//	at most a week ahead, or behind       runs           records its time, normally hourly
//	further ahead                         waits          records when the wait began, and leaves the time
//	still ahead a day later, or confirmed runs           records its time
//
// So a wait ends only when the record or the clock moves, and a restart does not affect it. A follower that is ahead of a working
// leader waits for as long as that lasts: the two cannot both be right, and a long stop does not explain it.

const (
	maxClockLead     = 7 * 24 * time.Hour
	clockWait        = 24 * time.Hour
	recordClockEvery = time.Hour
)

// clockRecord is the value of catalog.RetentionClockProperty, in milliseconds. The zero value is a missing record.
type clockRecord struct {
	Time       int64 `json:"time"`
	AheadSince int64 `json:"ahead_since,omitempty"`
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

// isAhead reports whether work by age waits on a node whose clock shows now.
func (c clockRecord) isAhead(now time.Time) bool {
	return c.Time != 0 && now.Sub(time.UnixMilli(c.Time)) > maxClockLead
}

// deadline returns the end of the wait, if it began on a clock like this one. Otherwise a second jump would end it.
func (c clockRecord) deadline(now time.Time) (_ time.Time, found bool) {
	since := time.UnixMilli(c.AheadSince)
	if waited := now.Sub(since); c.AheadSince == 0 || waited < -recordClockEvery || waited > maxClockLead {
		return time.Time{}, false
	}
	return since.Add(clockWait), true
}

// id names the wait for a confirmation.
func (c clockRecord) id(now time.Time) string {
	deadline, _ := c.deadline(now)
	return shortHash(fmt.Sprint("clock ", c.Time, deadline.UnixMilli()))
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
		return clockRecord{Time: c.Time, AheadSince: now.UnixMilli(), Guard: c.Guard}
	case now.Before(deadline):
		return c
	}
	return c.movedTo(now, all)
}

// confirmationID returns the ID that confirms the clock, and so ends the wait and all holds. It is empty if there can be neither,
// or if the leader has yet to record a jump.
func (c clockRecord) confirmationID(now time.Time, all jumps) string {
	switch {
	case c.isAhead(now):
		return c.id(now)
	case c.mayHold() && !c.isJump(now, all):
		return c.Guard.id()
	}
	return ""
}

// clockView is what a node knows of the record.
type clockView struct {
	updating sync.Mutex // Held while the catalog is used. Guards stored and seenAt.
	stored   clockRecord
	seenAt   time.Time // Since when the record has been the same, by this node's clock.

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
	if record.isAhead(now) {
		m.clockWarning.Do(func() { m.opts.Log.Warn(record.describe(now)) })
	}
	return record, nil
}

// readClock returns the record for a plan. If it has not changed in a day without a jump, this node records its own time: the leader
// runs version 0.8.0 or older, or retention is paused.
func (m *Manager) readClock(ctx context.Context, now time.Time, all jumps) (clockRecord, error) {
	return m.updateClock(ctx, now, func(c clockRecord) clockRecord {
		unchanged := now.Sub(m.clock.seenAt)
		switch {
		case c.isAhead(now) != c.isAhead(m.clock.seenAt), unchanged < 0, unchanged > maxClockLead:
			m.clock.set(c, now)
		case c.Time != 0 && unchanged > clockWait:
			return c.movedTo(now, all)
		}
		return c
	})
}

// checkClock sets r.clock, and applies a confirmation of the clock.
func (r *retentionRun) checkClock(ctx context.Context) (err error) {
	var wasAhead bool
	r.jumps = r.jumpsOf(r.catalog.Snapshot(), r.previous.allSettings)
	r.clock, err = r.manager.updateClock(ctx, r.now, func(c clockRecord) clockRecord {
		r.clockBefore, wasAhead = c, c.isAhead(r.now)
		r.clockConfirmed = r.approval.ID != "" && r.approval.ID == c.confirmationID(r.now, r.jumps)
		switch {
		case r.clockConfirmed:
			return clockRecord{Time: r.now.UnixMilli(), Guard: &guardRecord{}}
		case r.leads:
			next := c.next(r.now, r.jumps)
			if r.RetentionTemporary && next.Time != c.Time {
				next.Guard = nil // The step may be a jump by the node's settings, which this run does not know.
			}
			return next
		}
		return c
	})
	if r.clockConfirmed || wasAhead && !r.clockWaits() {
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
	return fmt.Sprintf("this node's clock (%s) is over a week ahead of the last recorded time (%s), so expiry by age, the dropping of samples and pending changes wait. "+
		"Check the clock. If it is right, wait for a day or %s", formatMillis(now.UnixMilli()), formatMillis(c.Time), advice)
}

func formatMillis(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
