package journal

import (
	"context"
	"errors"
	"fmt"

	"herringbone/internal/work"
)

// This file lets a node serve queries from a database that it has not joined, because the bucket is full or unavailable.
//
// That is safe for stored data, because it permits only reads. A commit needs the instance (see stage), and garbage
// collection needs a successful reconcile (see ConfirmLog). What remains is a change that was planned from an outdated
// database and is committed after catching up, which CatchUp and rejectUnreadPlan prevent.

// provisional describes a database that queries may use.
type provisional struct {
	fingerprint string
	end         string // The ID of its last entry, if the log was read and had no later one.
	unread      error  // Why the log could not be read, or nil.
}

// readable reports whether queries may use the database with a fingerprint, unless it is known to be behind.
func (l *bucketLog) readable(fingerprint string) bool {
	p := l.provisional.Load()
	return p != nil && p.fingerprint == fingerprint || l.hasJoined(fingerprint)
}

func (l *bucketLog) hasJoined(fingerprint string) bool {
	joined := l.joined.Load()
	return joined != nil && joined.Fingerprint == fingerprint
}

// foundAtEnd reports whether a database at p has caught up, and only lacks its takeover.
func (l *bucketLog) foundAtEnd(p LogPosition) bool {
	found := l.provisional.Load()
	return found != nil && found.end == p.ID
}

// serveUnread lets queries use a database although the log cannot be read, unless it is known to be behind.
func (l *bucketLog) serveUnread(s logState, floor *Position, cause error) {
	if !l.j.opts.Later || s.Log.Seq == 0 || l.hasJoined(s.fingerprint) {
		return
	}
	otherStore := l.Seen.Store != "" && l.Seen.Store != s.Store
	if otherStore || s.refused || l.admit(s.Position, floor) != nil {
		return
	}
	p := &provisional{fingerprint: s.fingerprint, unread: cause}
	if l.foundAtEnd(s.Log) {
		p.end = s.Log.ID
	}
	old := l.provisional.Swap(p)
	if old == nil || old.unread == nil {
		l.Logger.Warn("the catalog log cannot be read; queries use the database as it is, and flushes and deletes wait for the bucket", "err", cause)
	}
}

// Readable reports whether queries may use the database with a fingerprint, unless it is known to be behind. The journal must have a log.
func (j *Journal) Readable(fingerprint string) bool { return j.log.readable(fingerprint) }

// Outdated reports whether the database was found to be behind after the snapshot was read from it.
func (j *Journal) Outdated() bool { return j.log != nil && j.log.outdated.Load() != 0 }

// BeginRefresh returns a function to call after a successful refresh. A finding during the refresh stays in effect.
func (j *Journal) BeginRefresh() (refreshed func()) {
	l := j.log
	if l == nil {
		return func() {}
	}
	findings := l.outdated.Load()
	return func() { l.outdated.CompareAndSwap(findings, 0) }
}

// Provisional reports whether the catalog can only be read, until the bucket is available. It does no I/O.
func (j *Journal) Provisional() bool { return j.log != nil && j.log.provisional.Load() != nil }

// LogUnread returns an error while the catalog is provisional and has not been compared with its log. It may then lack
// commits, including deletes. It does no I/O.
func (j *Journal) LogUnread() error {
	if j.log == nil {
		return nil
	}
	if p := j.log.provisional.Load(); p != nil && p.unread != nil {
		return LogUnavailable(fmt.Errorf("read the catalog log in %s: %w", j.log.Place, p.unread))
	}
	return nil
}

// CatchUp must precede planning a change from the catalog's contents. It does nothing unless LogUnread returns an error.
func (j *Journal) CatchUp(ctx context.Context) error {
	if j.LogUnread() == nil {
		return nil
	}
	if err := j.log.reconcile(ctx); err != nil {
		return err
	}
	return j.host.Refresh(ctx)
}

// rejectUnreadPlan fails a change that was planned without CatchUp, such as an expiry under a retention period that has
// since been extended. It catches up, so that the caller's next attempt can succeed.
func (j *Journal) rejectUnreadPlan(ctx context.Context) error {
	if j.LogUnread() == nil {
		return nil
	}
	if err := j.CatchUp(ctx); err != nil {
		return LogUnavailable(err)
	}
	return LogUnavailable(errors.New("the catalog has only just been compared with its log; try again"))
}

// AwaitLog waits while the catalog is provisional, or its snapshot is outdated.
func (j *Journal) AwaitLog(ctx context.Context) error {
	for ctx.Err() == nil && (j.Provisional() || j.Outdated()) {
		_, err := j.SyncLog(ctx)
		if err == nil {
			err = j.host.Refresh(ctx)
		}
		if rejected := j.rejected.Load(); rejected != nil {
			return *rejected
		}
		if err != nil { // RunLog, or the caller before that runs, reports the outage.
			j.opts.Metrics.FollowErrors.Inc()
			_ = work.Sleep(ctx, j.log.Interval) // The loop checks the context.
		}
	}
	return nil
}
