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
// The catalog holds one entry per cluster: the elected replica, when the entry was renewed, and the outcome of that replica's
// last write. A node syncs with it five times per failover timeout, and decides from memory in between.
//
// A replica discards the samples that are acknowledged, so all doubt is resolved by making the standby retry:
//
//   - A standby is acknowledged only while the entry is recent and its last write was stored.
//   - A standby takes over only after this node has been listening, and has reached the catalog, for a whole failover timeout.
//   - A replica that has been replaced may only have been cut off. Its samples are stored up to the first write of its successor.
//   - Without the catalog, a node may guess which replica to store. A guess never acknowledges a standby, because another
//     node may have guessed differently.

// ElectFunc is catalog.Catalog.Elect.
type ElectFunc func(ctx context.Context, name string, c catalog.Candidate) (catalog.Election, error)

const (
	// electTimeout is how long a write waits for the catalog before the node decides alone.
	electTimeout = 2 * time.Second
	// farBehind is the lag at which a standby is not made to wait for an elected replica that has gone silent.
	farBehind = 10 * time.Minute
	// never is a silence that no replica reaches.
	never = 100 * 365 * 24 * time.Hour
)

// Outcomes of the elected replica's last write, as the catalog records them.
const (
	outcomeStored   = ""
	outcomePending  = "pending"  // It has not finished.
	outcomeFailed   = "failed"   // It will be retried, or is stalled.
	outcomeRejected = "rejected" // All its samples were invalid. Such writes are not retried, and count as silence.
)

// syncInterval is how often the elected replica's entry in the catalog is renewed.
func syncInterval(timeout time.Duration) time.Duration { return timeout / 5 }

// maxSilence is the age of that entry at which the replica has certainly been silent for the timeout.
func maxSilence(timeout time.Duration) time.Duration { return timeout + syncInterval(timeout) }

// haRole is what happens to a replica's samples.
type haRole uint8

const (
	roleElected  haRole = iota // They are stored.
	roleStandby                // They are acknowledged and dropped.
	roleReplaced               // Those before a timestamp are stored, and the others are dropped.
	roleWaiting                // The replica has to send them again.
)

// election is what a node knows about one cluster.
type election struct {
	name  string // In the catalog: tenant/cluster.
	elect ElectFunc
	log   *slog.Logger
	used  time.Time // Guarded by haTracker.mu.

	mu       sync.Mutex // Guards what follows. It is held during calls to the catalog.
	elected  string     // Empty before the first vote.
	renewed  time.Time  // When its entry was renewed. Zero if the elected replica is a guess.
	outcome  string     // Of its last write on any node.
	shared   string     // The outcome that the catalog has.
	retryAt  time.Time  // Retry-After has told it to be silent until then.
	progress int64      // The latest timestamp of its last stored write.
	start    int64      // The latest timestamp of its first stored write.
	previous string     // The replica that it has replaced.

	heard  time.Time // When this node last heard from the elected replica.
	stored time.Time // When this node last stored a write from it.
	failed time.Time // When this node last saw a write from it fail.

	contact   time.Time // The last request from any replica.
	overdue   bool      // That request found the entry expired.
	listening time.Time // The start of the time that can count as silence.

	synced    time.Time // The last call to the catalog.
	reported  time.Time // The last call on behalf of the elected replica.
	recovered time.Time // The last call to report that its writes are stored again.
	offline   bool      // The last call failed.
	returned  time.Time // The first successful call after a failed one.
}

// vote returns the role of a replica that has just sent samples. overloaded is when a request of the tenant was last
// turned away unread; oldest and newest are the time range of the request.
func (e *election) vote(ctx context.Context, replica string, timeout time.Duration, overloaded time.Time, oldest, newest int64) (role haRole, before int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	// If no replica got through, this node may have been the cause. A short gap is normal unless it has delayed samples.
	gap, delay := now.Sub(e.contact), now.Sub(time.UnixMilli(oldest))
	if !e.overdue && (gap > timeout || min(gap, delay) > syncInterval(timeout)) {
		e.listening = later(e.listening, now)
	}
	e.contact, e.listening = now, later(e.listening, overloaded)
	if replica == e.elected {
		e.renew(ctx, timeout)
		e.overdue = e.expired(timeout) // The catalog may have named another replica.
	} else {
		e.overdue = e.challenge(ctx, replica, timeout)
	}
	if replica == e.elected {
		e.heard, e.overdue = time.Now(), e.outcome == outcomeRejected && e.expired(timeout)
		return roleElected, 0
	}
	mayBeRejected := overloaded.After(e.stored) && now.Sub(overloaded) < syncInterval(timeout)
	switch {
	case e.outcome == outcomeRejected && e.vacant(timeout):
		return roleElected, 0 // Its samples may be invalid too, so it takes over only when one is stored.
	case e.overdue && newest < e.progress-farBehind.Milliseconds():
		return roleElected, 0 // It may catch up meanwhile. Shards progress separately, so the samples are not dropped.
	case e.overdue || e.outcome != outcomeStored || mayBeRejected:
		return roleWaiting, 0
	case replica == e.previous && oldest < e.start:
		return roleReplaced, e.start
	}
	return roleStandby, 0
}

// renew keeps the elected replica's entry from expiring.
func (e *election) renew(ctx context.Context, timeout time.Duration) {
	if e.outcome == outcomeRejected || time.Since(e.reported) < syncInterval(timeout) {
		return
	}
	if e.expired(timeout) && e.outcome == outcomeStored { // The standby may have a backlog, which it must keep until this write is stored.
		e.outcome = outcomePending
	}
	e.report(ctx, timeout)
}

// challenge reads the entry on behalf of a standby, which takes over if the election is vacant. It reports whether the
// entry has expired.
func (e *election) challenge(ctx context.Context, replica string, timeout time.Duration) (expired bool) {
	interval := syncInterval(timeout)
	if time.Since(e.heard) < interval { // While the elected replica writes to this node, the catalog has no news.
		return e.expired(timeout)
	}
	if e.expired(timeout) && e.outcome != outcomeRejected && !e.offline {
		interval = min(interval, time.Second)
	}
	candidate := catalog.Candidate{Name: replica, Report: catalog.Report{Outcome: outcomePending}}
	if time.Since(e.synced) >= interval {
		e.sync(ctx, candidate, timeout, e.outcome != outcomeRejected)
	}
	if !e.expired(timeout) {
		return false
	}
	// An ordinary failover does not wait for the next sync, so the standby sees no error.
	if replica != e.elected && !e.offline && e.outcome != outcomeRejected && e.vacant(timeout) {
		e.sync(ctx, candidate, timeout, true)
	}
	return e.expired(timeout)
}

func (e *election) expired(timeout time.Duration) bool {
	return time.Since(e.renewed) >= maxSilence(timeout)
}

// vacant reports whether the elected replica may be replaced. Without the catalog, a node can only judge the silence of a
// replica that was writing to that node.
func (e *election) vacant(timeout time.Duration) bool {
	switch {
	case !e.expired(timeout) || time.Since(later(e.listening, e.retryAt)) < timeout:
		return false
	case e.offline:
		return e.renewed.Sub(e.heard) < syncInterval(timeout) && (e.outcome == outcomeRejected || time.Since(e.heard) >= timeout)
	}
	return time.Since(e.returned) >= timeout // No node could renew the entry while the catalog was unavailable.
}

// stall records that a write from the elected replica is still waiting for the store, unless ctx is done. The replica is
// not silent, and its samples are not stored yet.
func (e *election) stall(ctx context.Context, replica string, timeout time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if replica != e.elected || ctx.Err() != nil {
		return
	}
	e.outcome, e.heard, e.failed = outcomeFailed, time.Now(), time.Now()
	if e.shared != e.outcome && !e.offline || time.Since(e.reported) >= syncInterval(timeout)/2 { // Many writes can be waiting.
		e.report(ctx, timeout)
	}
}

// haWrite is the result of a write that vote let through.
type haWrite struct {
	stored    bool  // A sample of this cluster was stored.
	rejected  bool  // A sample of this cluster was rejected.
	storedAny bool  // A sample of the request was stored.
	newest    int64 // The latest timestamp of the request.
	err       error
}

// finish records the outcome of a write, and tells the other nodes when it changes.
func (e *election) finish(ctx context.Context, replica string, timeout time.Duration, w haWrite) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	if replica != e.elected {
		if w.stored && e.outcome == outcomeRejected {
			e.sync(ctx, catalog.Candidate{Name: replica, Report: catalog.Report{Outcome: outcomeStored, Progress: min(w.newest, now.UnixMilli())}}, timeout, true)
		}
		return
	}
	extended := false
	switch limit := (*limits.Error)(nil); {
	case w.err != nil:
		e.outcome, e.failed = outcomeFailed, now
		if errors.As(w.err, &limit) && now.Add(limit.After).Sub(later(e.retryAt, now)) >= syncInterval(timeout) {
			e.retryAt, extended = now.Add(limit.After), true
		}
	case !w.stored && (w.rejected || e.outcome == outcomeRejected):
		e.outcome = outcomeRejected
	case !w.storedAny && e.outcome == outcomeFailed && now.Sub(later(e.failed, e.retryAt)) < timeout:
		// Relabelling has dropped the whole request, which says nothing about the store.
	default:
		e.outcome, e.stored, e.retryAt, e.progress = outcomeStored, now, time.Time{}, min(w.newest, now.UnixMilli())
		if e.offline && !e.expired(timeout) { // The replica has not been silent, so it is still the elected one.
			e.renewed = now
		}
	}
	switch {
	case e.outcome == e.shared && !extended || e.offline:
	case e.outcome != outcomeStored:
		e.report(ctx, timeout)
	case now.Sub(e.recovered) >= min(time.Second, syncInterval(timeout)): // Outcomes can alternate with every request.
		e.recovered = now
		e.report(ctx, timeout)
	}
}

// report renews the entry with the elected replica's outcome.
func (e *election) report(ctx context.Context, timeout time.Duration) {
	r := catalog.Report{Outcome: e.outcome, RetryAfter: max(0, time.Until(e.retryAt)), Progress: e.progress}
	e.sync(ctx, catalog.Candidate{Name: e.elected, Report: r}, timeout, false)
}

// sync offers a candidate to the catalog and adopts the result.
func (e *election) sync(ctx context.Context, c catalog.Candidate, timeout time.Duration, mayReplace bool) {
	c.Silence = never
	if mayReplace && !e.offline && e.vacant(timeout) {
		c.Silence = maxSilence(timeout)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), electTimeout)
	defer cancel()
	entry, err := e.elect(ctx, e.name, c)
	now := time.Now()
	switch {
	case err != nil && !e.offline:
		e.log.Warn("cannot read the elected HA replica from the catalog, using the last known state", "cluster", e.name, "err", err)
	case err == nil && e.offline:
		e.returned = now
	}
	e.synced, e.offline = now, err != nil
	switch {
	case err == nil:
		e.replace(entry.Elected)
		if entry.Report.Outcome == outcomeFailed && e.outcome != outcomeFailed { // On another node.
			e.failed = now
		}
		e.renewed, e.outcome, e.shared = now.Add(-entry.Silent), entry.Report.Outcome, entry.Report.Outcome
		e.retryAt, e.progress = e.renewed.Add(entry.Report.RetryAfter), entry.Report.Progress
		e.previous, e.start = entry.Previous, entry.Start
	case e.elected == "" || mayReplace && e.vacant(timeout):
		e.replace(c.Name)
		e.renewed, e.outcome, e.progress = time.Time{}, c.Report.Outcome, 0
	}
	if c.Name == e.elected {
		e.reported, e.heard = now, now
	}
}

func (e *election) replace(replica string) {
	if replica != e.elected {
		e.log.Info("elected HA replica changed", "cluster", e.name, "elected", replica, "previous", e.elected)
		e.elected, e.heard, e.reported, e.recovered = replica, time.Time{}, time.Time{}, time.Time{}
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
