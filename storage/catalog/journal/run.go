package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/internal/work"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
)

// This file keeps a running node in step with the log. See LOG.md.

const (
	// lookAheadEvery is the number of polls after which a node with SQLite looks for an entry that it does not know, and any
	// node checks whether a checkpoint is due. After reconcileEvery polls, it reconciles anyway. Both bound how long queries
	// can be outdated in rare cases. Commits and garbage collection do not depend on them.
	lookAheadEvery = 30
	reconcileEvery = 15 * lookAheadEvery
	// startWait is how long a node waits for the bucket, if it can continue without.
	startWait = 5 * time.Second
	// stopWait limits the checkpoint at shutdown.
	stopWait = 5 * time.Second
)

// start reconciles before the catalog is first read. During an outage of the bucket, the catalog can still be read if it is
// provisional, or is not known to have a log.
func (l *bucketLog) start(ctx context.Context) error {
	s, err := l.state(ctx)
	if err != nil {
		return err
	}
	err = l.reconcile(ctx)
	withoutLog := s.Log.Seq == 0 && !s.lacks(l.j.db.floor.Load())
	servesQueries := l.j.opts.Later && l.j.Logged()
	if errors.Is(err, db.ErrUnavailable) && (withoutLog || servesQueries) {
		l.failing.Store(true)
		return nil
	}
	return err
}

// ConfirmLog returns when the database has every entry of the log, and reports whether there is one. It starts the log if the
// format version allows it. It writes nothing if the database is current, so garbage collection also works on a full disk.
func (j *Journal) ConfirmLog(ctx context.Context) (logged bool, err error) {
	if j.log == nil {
		return false, nil
	}
	err = j.log.reconcile(ctx)
	return err == nil && j.Logged(), err
}

// SyncLog is ConfirmLog, but also finishes an entry that was being committed, and updates the snapshot.
func (j *Journal) SyncLog(ctx context.Context) (logged bool, err error) {
	logged, err = j.ConfirmLog(ctx)
	if logged {
		err = j.log.poll(ctx)
	}
	return logged, err
}

// Logged reports whether this process has found that the store has a log.
func (j *Journal) Logged() bool {
	// In this order, because join sets the instance before it clears provisional.
	return j.log != nil && (j.log.provisional.Load() != nil || j.log.instance() != "")
}

// LogPosition returns the latest position that the log is known to have reached. It does no I/O.
func (j *Journal) LogPosition() LogPosition { return cmp.Or(j.db.floor.Load(), &Position{}).Log }

// poll notices a database that has gone back, finishes the work of other processes, and answers a challenge.
func (l *bucketLog) poll(ctx context.Context) error { return l.pollOnce(ctx, true) }

// pollOnce is poll. Without lookAhead, an idle node makes a single request, for a challenge. That is enough to notice a
// takeover by a starting node, which leaves its challenge behind. It is not enough with PostgreSQL: a failover leaves no
// challenge, and the old primary may keep responding with the same fingerprint.
func (l *bucketLog) pollOnce(ctx context.Context, lookAhead bool) error {
	floor := l.j.db.floor.Load()
	s, err := l.state(ctx)
	noLog := s.schema < db.SchemaOf(LogFormat) && !s.lacks(floor)
	if err != nil || noLog {
		return err
	}
	doubtful := !l.isMember(s, floor) || l.provisional.Load() != nil
	challenged := false
	if !doubtful {
		l.observe(s.Position)
		challenged, doubtful, err = l.probe(ctx, s.Log, lookAhead)
		if err != nil {
			return err
		}
	}
	if doubtful {
		err = l.reconcile(ctx)
	}
	writes := !l.ReadOnly && l.instance() != ""
	if err == nil && writes && s.asked {
		err = l.answerAddressChecks(ctx)
	}
	needsEntry := challenged || s.marks || s.staged != nil
	if err == nil && writes && needsEntry {
		err = l.submit(ctx, &logRequest{force: challenged})
	}
	if err != nil || !l.j.host.Known() {
		return err
	}
	mayHaveChanged := doubtful || s.staged != nil || s.Version != l.j.host.Snapshot().Version()
	if mayHaveChanged {
		return l.j.host.Refresh(ctx)
	}
	return nil
}

// probe reports whether a challenge is waiting for the entry after p, or else whether the log does not end at p.
func (l *bucketLog) probe(ctx context.Context, p LogPosition, lookAhead bool) (challenged, doubtful bool, err error) {
	if l.unsighted(p) {
		if err := l.confirm(ctx, p); errors.Is(err, ErrBehind) {
			return false, true, nil
		} else if err != nil {
			return false, false, err
		}
	}
	if !l.ReadOnly {
		challenged, err = l.objects.Exists(ctx, logstore.ChallengeName(p.Seq+1))
		if err != nil {
			return false, false, err
		}
	}
	if lookAhead || challenged || l.ReadOnly {
		doubtful, err = l.objects.Exists(ctx, logstore.EntryName(p.Seq+1))
	}
	return challenged && !doubtful, doubtful, err
}

// recordAddress appends an entry if this node has another address than the last writer. Otherwise, a node that starts with
// the earlier address would not be asked to prove that it is the same bucket.
func (l *bucketLog) recordAddress(ctx context.Context) error {
	sharesLog := !l.ReadOnly && l.j.Shared() && l.instance() != ""
	if !sharesLog || l.j.LogPosition().Bucket == l.Address {
		return nil
	}
	return l.submit(ctx, &logRequest{force: true})
}

// RunLog polls the log until ctx ends, and maintains it while leads returns true. It returns an error that wraps
// ErrWrongHistory if the node must stop.
func (j *Journal) RunLog(ctx context.Context, leads func() bool) error {
	l := j.log
	if l == nil {
		return nil
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		_ = l.recordAddress(ctx) // The next commit records it too, and polls report an outage.
		return l.repeat(ctx, "following the catalog log", func(n int, failed bool) (err error) {
			if n%reconcileEvery == 0 || failed || l.failing.Load() {
				_, err = j.SyncLog(ctx)
			} else {
				err = l.pollOnce(ctx, j.Shared() || n%lookAheadEvery == 0)
			}
			l.failing.Store(err != nil)
			return err
		})
	})
	g.Go(func() error {
		var erased int64
		return l.repeat(ctx, "writing a catalog checkpoint", func(n int, failed bool) error {
			latest := j.LogPosition().Erased
			due := n%lookAheadEvery == 0 || failed || latest != erased
			if !due || !leads() {
				return nil
			}
			erased = latest
			return j.MaintainLog(ctx)
		})
	})
	err := g.Wait()
	if err != nil || l.failing.Load() || !leads() {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopWait)
	defer cancel()
	if err := j.Checkpoint(ctx); err != nil { // It saves what is not logged, such as the state of alerts.
		l.Logger.Warn("could not write a catalog checkpoint at shutdown; all commits are in the log", "err", err)
	}
	return nil
}

// repeat calls step at every interval. n counts the calls, and failed reports whether the last one failed.
func (l *bucketLog) repeat(ctx context.Context, what string, step func(n int, failed bool) error) error {
	tries := work.Retry{What: what, First: l.Interval, Most: l.Interval, Log: l.Logger}
	var err error
	for n := 1; work.Sleep(ctx, l.Interval) == nil; n++ {
		err = step(n, err != nil)
		if rejected := l.j.rejected.Load(); rejected != nil {
			return *rejected
		}
		if err == nil {
			tries.Succeeded()
		} else if ctx.Err() == nil {
			l.j.opts.Metrics.FollowErrors.Inc()
			tries.Failed(err)
		}
	}
	return nil
}

// NoProofError is the reason that a proof failed. Any client may see it, unlike the rest of an error that wraps it.
type NoProofError string

func (e NoProofError) Error() string { return string(e) }

const errLogUnreadable NoProofError = "this node cannot read the catalog log"

// ProveEnd returns ErrBehind unless p is the last entry of the store's history. The next entry can also be absent because it was
// trimmed, because a new epoch has skipped its number, or because the bucket has another history. A trim mark and an epoch's checkpoint
// are written before they take effect, so the listing must come after the lookup.
func (j *Journal) ProveEnd(p LogPosition, timeout time.Duration) error {
	l := j.log
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	x, err := l.checkEnd(ctx, p)
	if err != nil {
		return fmt.Errorf("%w: %w", errLogUnreadable, err)
	}
	if slices.ContainsFunc(x.Checkpoints, func(c logstore.Checkpoint) bool { return c.Epoch > p.Epoch }) {
		return ErrBehind
	}
	return l.confirm(ctx, p)
}

// AwaitLogged returns nil once the log has every change to tokens and tenants that was made before the call. Until then, a node
// without the database cannot notice those changes. It waits for the bucket for a few seconds.
func (j *Journal) AwaitLogged(ctx context.Context) error {
	if !j.Logged() {
		return nil
	}
	s, err := j.log.state(ctx)
	if err != nil || !s.marks {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, markWait)
	defer cancel()
	return j.log.submit(ctx, &logRequest{})
}

// Reconcile returns nil when the database is current. The journal must have a log.
func (j *Journal) Reconcile(ctx context.Context) error { return j.log.reconcile(ctx) }

// ReconcileIfUnlogged precedes a commit. A store that seems to have no log may have a database that has lost its start.
func (j *Journal) ReconcileIfUnlogged(ctx context.Context) error {
	if j.log == nil || !j.host.Known() || j.Logged() {
		return nil
	}
	if err := j.log.reconcile(ctx); err != nil {
		return LogUnavailable(err)
	}
	return nil
}
