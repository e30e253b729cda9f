package journal

import (
	"context"
	"errors"
	"fmt"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/series"
)

// This file decides whether this process may use the state of its database. The check of format version 1 is in owncommits.go.

// verify returns the position of the catalog, and an error unless this node may use that state. own and seen, a version,
// were read before the transaction started.
func (j *Journal) verify(ctx context.Context, t *Tx, own OwnCommits, seen int64) (p Position, err error) {
	if err := j.rejected.Load(); err != nil {
		return p, *err
	}
	if !j.db.Shared() && j.log == nil {
		return p, nil
	}
	if p, err = j.admitted(ctx, t); err != nil || !j.db.Shared() {
		return p, err
	}
	if err := j.checkOwnCommits(ctx, t, p, own); err != nil {
		return p, err
	}
	if p.Version < seen {
		return p, series.Errorf(ErrWrongHistory, "the catalog is stale: it went back from version %d to %d. %s", seen, p.Version, owner.Remedies)
	}
	if j.opts.Verify == nil {
		return p, nil
	}
	if p.stale != "" {
		return p, staleError{p.stale}
	}
	return p, j.opts.Verify(p)
}

// Reject passes on the error of a verified transaction. If it wraps ErrWrongHistory, Reject ends this process's use
// of the catalog, and if it is a staleError, that of all nodes.
func (j *Journal) Reject(ctx context.Context, err error) error {
	if !errors.Is(err, ErrWrongHistory) {
		return err
	}
	if earlier := j.rejected.Load(); earlier != nil {
		return *earlier
	}
	class, text := ErrWrongHistory, err.Error()
	for _, narrower := range []error{ErrWrongBucket, ErrLogBehind} {
		if errors.Is(err, narrower) {
			class = narrower
		}
	}
	if stale, ok := errors.AsType[staleError](err); ok {
		if err := j.markStale(ctx, stale); err != nil {
			text += fmt.Sprintf(" (marking the catalog for other nodes failed: %v)", err)
		}
	}
	// It must not wrap ErrUnchanged: it is also returned after a commit whose outcome is unknown.
	err = series.Errorf(class, "%s", text)
	j.rejected.Store(&err)
	return err
}

// Rejected returns why this process no longer uses the catalog, or nil.
func (j *Journal) Rejected() error {
	if err := j.rejected.Load(); err != nil {
		return *err
	}
	return nil
}

// Verified is Read after checking that the database continues this node's history.
func (j *Journal) Verified(ctx context.Context, fn func(*Tx, Position) error) error {
	return j.verified(ctx, j.db.Read, fn)
}

// VerifiedWrite is Verified for a change that is logged first.
func (j *Journal) VerifiedWrite(ctx context.Context, fn func(*Tx, Position) error) error {
	return j.verified(ctx, j.logged, fn)
}

// verified calls do in a transaction of run, on a state that verify accepts.
func (j *Journal) verified(ctx context.Context, run func(context.Context, func(*Tx) error) error, do func(*Tx, Position) error) error {
	return j.caughtUp(ctx, func() error {
		own, seen := j.OwnCommits(), j.host.Snapshot().Version()
		return j.Reject(ctx, run(ctx, func(t *Tx) error {
			p, err := j.verify(ctx, t, own, seen)
			if err != nil {
				return err
			}
			return do(t, p)
		}))
	})
}
