package remote

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/limits"
)

// This file decides which replica of one HA cluster is elected.
//
// The catalog holds the state that all nodes share: the elected replica, when it last wrote, and whether that write failed.
// A node syncs with it five times per failover timeout, and decides from memory in between and while the catalog is
// unavailable.
//
// Acknowledging a standby's samples makes it discard them. Two rules keep that from losing data:
//
//   - A standby takes over only after this node has been listening for a whole failover timeout. Time in which the node was
//     down, unreachable, stalled or rejecting requests is not silence of the elected replica.
//   - A standby has to retry while the elected replica's samples are not being stored, so that it keeps its own.
//
// A replica whose samples are all rejected does not retry them, so its requests count as silence.

// ElectFunc is catalog.Catalog.Elect.
type ElectFunc func(ctx context.Context, name string, c catalog.Candidate) (catalog.Election, error)

const (
	// electTimeout is how long a write waits for the catalog before the node decides alone.
	electTimeout = 2 * time.Second
	// invalidRetryTimeouts is the number of failover timeouts between failovers while the samples of all replicas are
	// rejected. Each failover makes the standby wait, which delays its valid series too.
	invalidRetryTimeouts = 20
	// never is a silence that no replica reaches.
	never = 100 * 365 * 24 * time.Hour
)

// syncInterval is how often the elected replica's entry in the catalog is renewed.
func syncInterval(timeout time.Duration) time.Duration { return timeout / 5 }

// maxSilence is the age of that entry at which the replica has certainly been silent for the timeout.
func maxSilence(timeout time.Duration) time.Duration { return timeout + syncInterval(timeout) }

// haRole is what happens to a replica's samples.
type haRole uint8

const (
	roleElected haRole = iota // They are stored.
	roleStandby               // They are acknowledged and dropped.
	roleWaiting               // The replica has to send them again.
)

// election is what a node knows about one cluster.
type election struct {
	name  string // In the catalog: tenant/cluster.
	elect ElectFunc
	log   *slog.Logger
	used  time.Time // Guarded by haTracker.mu.

	mu      sync.Mutex // Guards what follows. It is held during calls to the catalog.
	elected string     // Empty before the first vote.
	renewed time.Time  // When the catalog last heard of the elected replica.
	heard   time.Time  // When this node last heard from it.
	stored  time.Time  // When this node last stored a write from it.
	failing bool       // Its last write failed, or was rejected.
	invalid bool       // All samples of its last write were rejected.
	// After an invalid replica has been replaced, rejected samples cause no further failover until this time, or until a
	// sample is stored.
	nextAttempt time.Time

	contact   time.Time // The last request from any replica.
	listening time.Time // The start of the time that can count as silence.
	overdue   bool      // At the last contact, the elected replica had been silent for too long.

	synced        time.Time
	reached       time.Time // The last successful call to the catalog.
	sharedFailing bool      // What the catalog has for failing.
	recovered     time.Time // When the catalog was last told about a recovery.
	offline       bool      // The last call to the catalog failed.
	guessed       bool      // No call has succeeded yet, so another replica may be the elected one.
}

// vote returns the role of a replica that has just sent samples. overloaded is when a request of the tenant was last
// turned away unread; newest returns the latest timestamp of the request.
func (e *election) vote(ctx context.Context, replica string, timeout time.Duration, overloaded time.Time, newest func() int64) haRole {
	e.mu.Lock()
	defer e.mu.Unlock()
	now, interval := time.Now(), syncInterval(timeout)
	if now.Sub(e.contact) > timeout && !e.overdue { // No replica got through, so this node may have been the cause.
		e.listening = later(e.listening, now)
	}
	e.contact, e.listening = now, later(e.listening, overloaded)
	mayTakeOver := now.Sub(e.listening) >= timeout
	due := now.Sub(e.renewed) >= interval // Not e.synced: a sync for the standby does not renew the election.
	if replica != e.elected {             // While the elected replica writes to this node, the catalog has no news.
		due = now.Sub(e.heard) >= interval && (now.Sub(e.synced) >= interval || mayTakeOver && now.Sub(e.renewed) >= maxSilence(timeout))
	}
	if replica == e.elected && e.invalid { // It does not renew its election until a sample is stored.
		return roleElected
	}
	if due {
		e.sync(ctx, replica, timeout, mayTakeOver)
	}
	if replica == e.elected {
		e.heard, e.overdue = later(e.heard, now), false
		return roleElected
	}
	e.overdue = now.Sub(e.renewed) >= maxSilence(timeout)
	mayBeRejected := overloaded.After(e.stored) && now.Sub(overloaded) < interval
	// After an outage the elected replica may never return. It cannot have sent what is newer than its last write.
	if e.failing || mayBeRejected || e.overdue && newest() > e.renewed.UnixMilli() {
		return roleWaiting
	}
	return roleStandby
}

// stall records that a write from the elected replica is still waiting for the store, unless ctx is done. The replica is
// not silent, and its samples are not stored yet.
func (e *election) stall(ctx context.Context, replica string, timeout time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if replica != e.elected || ctx.Err() != nil {
		return
	}
	now := time.Now()
	e.failing, e.heard, e.listening = true, now, later(e.listening, now)
	if !e.sharedFailing || now.Sub(e.renewed) >= syncInterval(timeout)/2 { // Many writes can be waiting.
		e.sync(ctx, replica, timeout, false)
	}
}

// finish records the outcome of a write from the elected replica, and tells the other nodes when it changes.
// stored is whether a sample of this cluster was stored, and rejected whether the write had any rejected samples.
func (e *election) finish(ctx context.Context, replica string, timeout time.Duration, stored, rejected bool, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if replica != e.elected {
		return
	}
	now := time.Now()
	if stored {
		e.nextAttempt = time.Time{}
	}
	e.invalid = err == nil && !stored && (e.invalid || rejected) && !now.Before(e.nextAttempt)
	if e.failing = err != nil || e.invalid; !e.failing {
		e.stored = now
	} else if limit := (*limits.Error)(nil); errors.As(err, &limit) {
		e.listening = later(e.listening, now.Add(limit.After)) // Retry-After tells the replica to be silent.
	}
	switch {
	case e.failing == e.sharedFailing || e.offline:
	case e.failing:
		e.sync(ctx, replica, timeout, false)
	case now.Sub(e.recovered) >= time.Second: // Outcomes can alternate with every request.
		e.recovered = now
		e.sync(ctx, replica, timeout, false)
	}
}

// sync reports a replica to the catalog and adopts the result. e.mu is held.
func (e *election) sync(ctx context.Context, replica string, timeout time.Duration, mayTakeOver bool) {
	c := catalog.Candidate{Name: replica, Silence: never, Failing: e.failing && replica == e.elected}
	if mayTakeOver {
		c.Silence = maxSilence(timeout)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), electTimeout)
	defer cancel()
	// No node could renew the election while the catalog was unavailable, so that time is not silence either.
	asked := c
	if e.offline && (replica != e.elected || e.guessed) {
		asked.Silence = never
	}
	state, err := e.elect(ctx, e.name, asked)
	if now := time.Now(); err == nil {
		if e.offline { // Wait as long as the outage lasted, up to a timeout. Longer would rule out failover between short outages.
			e.listening = later(e.listening, now.Add(min(now.Sub(e.reached), timeout)-timeout))
		}
		e.reached = now
	} else {
		if !e.offline {
			e.log.Warn("cannot read the elected HA replica from the catalog, using the last known state", "cluster", e.name, "err", err)
		}
		state = e.decideAlone(c, timeout)
	}
	e.guessed = err != nil && (e.guessed || e.elected == "")
	if state.Elected != e.elected {
		e.log.Info("elected HA replica changed", "cluster", e.name, "elected", state.Elected, "previous", e.elected)
		if e.invalid {
			e.nextAttempt = time.Now().Add(invalidRetryTimeouts * timeout)
		}
		e.elected, e.heard, e.failing, e.invalid = state.Elected, time.Time{}, false, false
	}
	e.synced, e.offline = time.Now(), err != nil
	if replica == e.elected { // The call may have taken a while.
		e.heard = e.synced
	}
	e.renewed, e.sharedFailing = e.synced.Add(-state.Silent), state.Failing
	e.failing = state.Failing && (e.failing || state.Silent < maxSilence(timeout)) // An old failure says nothing about the present.
}

// decideAlone stands in for the catalog. A node only replaces an elected replica that was writing to that node.
func (e *election) decideAlone(c catalog.Candidate, timeout time.Duration) catalog.Election {
	silent, wroteHere := time.Since(e.renewed), e.renewed.Sub(e.heard) < syncInterval(timeout)
	switch {
	case e.elected == "" || e.elected == c.Name || wroteHere && silent >= c.Silence:
		return catalog.Election{Elected: c.Name, Failing: c.Failing}
	case wroteHere:
		return catalog.Election{Elected: e.elected, Silent: silent, Failing: e.failing}
	}
	return catalog.Election{Elected: e.elected}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
