package journal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/bucketlog"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
	"herringbone/storage/series"
)

// This file reconciles a database with the log: it reads the facts (facts.go), lets bucketlog.Decide choose an action,
// and performs it. No rule belongs here.

// usualPasses is more than the number of times that the longest recovery reads the facts.
const usualPasses = 12

// reconcilingKey marks the context of reconcile, which must not be entered twice.
type reconcilingKey struct{}

// errAgain means that the state has changed, and must be read again.
var errAgain = errors.New("the catalog has changed")

// thenAgain is the result of an action that has changed the state.
func thenAgain(err error) error {
	if err == nil {
		return errAgain
	}
	return err
}

func mustReread(err error) bool {
	return errors.Is(err, errAgain) || errors.Is(err, ErrSuperseded) || errors.Is(err, ErrBehind)
}

// reconciler holds the state of one call of reconcile.
type reconciler struct {
	*bucketLog
	db       logState
	read     bool // The database has responded.
	view     logstore.View
	facts    bucketlog.Facts
	silentAt int64 // The end of the log when a challenge went unanswered.
	writeErr error // Why a challenge could not be written.

	// lastCommitAt and checkpointAt are the times that explain errLacksCommit, in milliseconds.
	lastCommitAt, checkpointAt int64

	claimed []LogPosition // The parents of the epoch that ClaimLog starts.
}

// reconcile returns nil when the database is current, or the store has no log yet. The error wraps ErrWrongHistory if the
// process must stop, and otherwise ErrUnavailable.
func (l *bucketLog) reconcile(ctx context.Context) error {
	select {
	case l.reconciling <- struct{}{}:
		defer func() { <-l.reconciling }()
	case <-ctx.Done():
		return LogUnavailable(fmt.Errorf("wait for the database to catch up with the catalog log: %w", ctx.Err()))
	}
	ctx = context.WithValue(ctx, reconcilingKey{}, true)
	r := reconciler{bucketLog: l}
	for passes := 1; ; passes++ {
		if err := l.j.rejected.Load(); err != nil {
			return *err
		}
		err := r.pass(ctx)
		if errors.Is(err, ErrWrongHistory) { // Another node may have recovered the database in the meantime.
			refusal := err
			err = r.unchanged(ctx)
			if err == nil {
				return l.j.Reject(ctx, refusal)
			}
		}
		if mustReread(err) {
			if passes <= usualPasses {
				continue
			}
			err = l.pause(ctx, passes-usualPasses, err)
			if err == nil {
				continue
			}
		}
		if err == nil || !r.read {
			return err
		}
		return LogUnavailable(fmt.Errorf("catch up with the catalog log in %s: %w", l.Place, err))
	}
}

// pass reads the facts, and performs actions until one is final or makes them outdated.
func (r *reconciler) pass(ctx context.Context) error {
	if err := r.readFacts(ctx); err != nil {
		return err
	}
	for {
		d := bucketlog.Decide(r.facts)
		r.publish(d)
		var err error
		switch d.Action {
		case bucketlog.CountFiles:
			err = r.countFiles(ctx)
		case bucketlog.Challenge:
			err = r.challenge(ctx)
		case bucketlog.ChallengeNodes:
			err = r.challengeNodes(ctx)
		case bucketlog.Watch:
			err = r.watch(ctx)
		default:
			err = r.act(ctx, d)
			if !errors.Is(err, errLacksCommit) {
				return err
			}
			r.facts.Evidence.CheckpointLacksCommit, err = true, nil
		}
		if err != nil {
			return err
		}
	}
}

// publish tells the rest of the process whether it may read the database while the action runs, and if it fails.
func (r *reconciler) publish(d bucketlog.Decision) {
	switch {
	case d.State == bucketlog.Behind, d.State == bucketlog.Returning, d.State == bucketlog.NewDisk:
		if r.facts.ChoosesOtherLog() {
			r.j.db.floor.Store(nil)
		}
		if head := r.view.Head; head != nil {
			r.observe(Position{Store: head.Store, Epoch: r.db.Epoch, Log: head.LogPosition})
		}
		r.outdated.Add(1)
		r.provisional.Store(nil)
	case r.j.opts.Later && r.facts.Readable(d):
		r.provisional.Store(&provisional{fingerprint: r.db.fingerprint, end: r.db.Log.ID})
	}
}

// act performs an action that does not gather evidence.
func (r *reconciler) act(ctx context.Context, d bucketlog.Decision) error {
	switch d.Action {
	case bucketlog.Join:
		return r.join(ctx)
	case bucketlog.ApplyAndServe:
		return r.applyStaged(ctx, r.db.staged)
	case bucketlog.ServeUnlogged:
		r.provisional.Store(nil)
		return nil
	case bucketlog.Wait, bucketlog.Stop:
		return r.refuse(ctx, d)
	case bucketlog.Reread:
		return errAgain
	case bucketlog.Apply:
		return thenAgain(r.applyStaged(ctx, r.db.staged))
	case bucketlog.Finish:
		return thenAgain(r.finish(ctx, r.db.staged))
	case bucketlog.Discard:
		return thenAgain(r.change(ctx, func(t *Tx, _ logState) error { return DeleteProperties(ctx, t, stagedProperty) }))
	case bucketlog.Replay:
		return thenAgain(r.replay(ctx))
	case bucketlog.LoadCheckpoint:
		err := r.loadCheckpoint(ctx, LogPosition{}, errors.New("the database was last used with another bucket"))
		r.facts.Evidence.Reloaded = err == nil
		return thenAgain(err)
	case bucketlog.TakeOver:
		return thenAgain(r.takeOver(ctx, false))
	case bucketlog.StartEpoch:
		r.reportLoss(d)
		return thenAgain(r.takeOver(ctx, true))
	case bucketlog.StartLog:
		if err := r.checkOwner(ctx); err != nil {
			return err
		}
		r.reportLoss(d)
		return thenAgain(r.takeOver(ctx, true))
	default:
		panic("BUG: unknown action " + d.Action)
	}
}

// reportLoss logs that the bucket has lost objects, because the cause may also reach data files.
func (r *reconciler) reportLoss(d bucketlog.Decision) {
	lostHere := d.State == bucketlog.OtherBucket && !r.facts.Log.Invited && r.db.Log.Bucket == r.Address
	if d.State == bucketlog.Ahead || lostHere {
		r.Logger.Warn("the catalog log in the bucket has lost entries, but no data file is missing; restarting the log from the database. Check what removes objects from the bucket",
			"bucket", r.Place, "database_entry", r.db.Log.Seq, "last_entry", r.view.Last)
	}
}

func (r *reconciler) unchanged(ctx context.Context) error {
	now, err := r.state(ctx)
	if err == nil && !now.same(r.db) {
		return errAgain
	}
	return err
}

// change runs a transaction unless the database has changed since it was read.
func (r *reconciler) change(ctx context.Context, fn func(*Tx, logState) error) error {
	return r.j.db.Write(ctx, db.Direct, func(t *Tx) error {
		s, err := readLogState(ctx, t, lockPosition)
		if err != nil {
			return err
		}
		if !s.same(r.db) {
			return errAgain
		}
		return fn(t, s)
	})
}

// join makes this process a member of the instance whose database is current.
func (r *reconciler) join(ctx context.Context) error {
	s := r.db
	r.observe(s.Position)
	r.sight(r.view.Head.LogPosition)
	r.j.db.SetSchema(s.schema)
	if r.j.LogUnread() != nil { // Another node may have recovered the database.
		r.outdated.Add(1)
	}
	r.joined.Store(&LogPosition{Instance: s.Log.Instance, Fingerprint: s.fingerprint})
	r.provisional.Store(nil)
	r.slow = false
	if !r.view.Covers(s.Log) && !r.ReadOnly {
		return r.writeCheckpoint(ctx, nil)
	}
	return nil
}

// checkOwner applies the checks of format version 1 before a log starts. They cover the owner marker, the snapshots and the
// node's own commits.
func (r *reconciler) checkOwner(ctx context.Context) error {
	own := r.j.host.Owner(r.LogOptions)
	err := r.j.opts.Reserve.Lend(func() error { return own.Check(ctx) }) // It may write the marker.
	if err == nil && !r.view.Covers(r.db.Log) && !r.wroteLastCheckpoint() {
		err = own.CheckNewest(ctx)
	}
	if errors.Is(err, owner.ErrNewerCopy) { // It may be the checkpoint of a node that is starting the log.
		now, err := r.objects.Index(ctx)
		if err != nil || now.Highest > r.view.Highest {
			return thenAgain(err)
		}
	}
	if owner.IsOwnershipError(err) || errors.Is(err, owner.ErrNewerCopy) {
		return series.Errorf(ErrWrongHistory, "%w", err)
	}
	if err != nil {
		return err
	}
	return r.j.Verified(ctx, func(*Tx, Position) error { return nil })
}

// wroteLastCheckpoint reports whether the last checkpoint is from this database's attempt to start an epoch.
func (r *reconciler) wroteLastCheckpoint() bool {
	e, all := r.db.staged, r.view.Checkpoints
	if e == nil || !e.StartsEpoch() || len(all) == 0 {
		return false
	}
	last := all[len(all)-1]
	return last.Epoch <= e.Epoch && last.Seq <= e.Seq
}

// takeOver appends an entry with a new instance.
func (r *reconciler) takeOver(ctx context.Context, startEpoch bool) error {
	var e *logstore.Entry
	err := r.change(ctx, func(t *Tx, s logState) error {
		if err := DeleteProperties(ctx, t, refusedProperty); err != nil {
			return err
		}
		e = r.nextEntry(s)
		e.Instance, e.Fingerprint = newLogID(), s.fingerprint
		if startEpoch {
			r.makeEpoch(e, s.Log)
		}
		if startEpoch && s.Log.Seq == 0 { // From now on, changes wait for the log.
			if err := writeLogPosition(ctx, t, LogPosition{Instance: e.Instance}); err != nil {
				return err
			}
		}
		return stageEntry(ctx, t, e)
	})
	if err != nil {
		return err
	}
	return r.finish(ctx, e)
}

// makeEpoch turns the entry that follows a database's position into the first one of an epoch.
func (r *reconciler) makeEpoch(e *logstore.Entry, at LogPosition) {
	v := r.view
	e.Previous, e.Seq, e.Epoch = "", v.Last+1, max(at.Epoch+1, time.Now().UnixMilli())
	lostEnd := v.Last == 0 || at.Seq > v.Last || v.Highest > e.Seq
	if lostEnd {
		e.Seq = max(v.Last, v.Highest) + 1
	}
	if v.Head != nil {
		e.Epoch = max(e.Epoch, v.Head.Epoch+1)
	}
	if len(r.claimed) > 0 && r.claimed[0].Seq > 0 {
		e.StartBranch(newLogID(), false, r.claimed...)
	} else if r.facts.NeedsMove() {
		e.StartBranch(newLogID(), !r.facts.Log.Invited, at)
	}
	e.Erased = min(e.Erased, e.Seq-1)
}
