package catalog

import (
	"context"
	"errors"
	"fmt"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/series"
)

// This file decides whether this process may use the state of its database. The check of format version 1 is in history_legacy.go.

// verify returns the position of the catalog, and an error unless this node may use that state. own and seen, a version,
// were read before the transaction started.
func (c *Catalog) verify(ctx context.Context, t *transaction, own OwnCommits, seen int64) (p Position, err error) {
	if err := c.rejected.Load(); err != nil {
		return p, *err
	}
	if !c.db.Shared() && c.log == nil {
		return p, nil
	}
	if p, err = c.admitted(ctx, t); err != nil || !c.db.Shared() {
		return p, err
	}
	if err := c.checkOwnCommits(ctx, t, p, own); err != nil {
		return p, err
	}
	if p.Version < seen {
		return p, series.Errorf(ErrWrongHistory, "the catalog is stale: it went back from version %d to %d. %s", seen, p.Version, owner.Remedies)
	}
	if c.opts.Verify == nil {
		return p, nil
	}
	if p.stale != "" {
		return p, staleError{p.stale}
	}
	return p, c.opts.Verify(p)
}

// reject passes on the error of a verified transaction. If it wraps ErrWrongHistory, reject ends this process's use
// of the catalog, and if it is a staleError, that of all nodes.
func (c *Catalog) reject(ctx context.Context, err error) error {
	if !errors.Is(err, ErrWrongHistory) {
		return err
	}
	if earlier := c.rejected.Load(); earlier != nil {
		return *earlier
	}
	class, text := ErrWrongHistory, err.Error()
	for _, narrower := range []error{ErrWrongBucket, ErrLogBehind} {
		if errors.Is(err, narrower) {
			class = narrower
		}
	}
	if stale := (staleError{}); errors.As(err, &stale) {
		if err := c.markStale(ctx, stale); err != nil {
			text += fmt.Sprintf(" (marking the catalog for other nodes failed: %v)", err)
		}
	}
	// It must not wrap ErrUnchanged: it is also returned after a commit whose outcome is unknown.
	err = series.Errorf(class, "%s", text)
	c.rejected.Store(&err)
	return err
}

// verified calls do in a transaction of run, on a state that verify accepts.
func (c *Catalog) verified(ctx context.Context, run func(context.Context, func(*transaction) error) error, do func(*transaction, Position) error) error {
	return c.caughtUp(ctx, func() error {
		own, seen := c.OwnCommits(), c.Snapshot().Version()
		return c.reject(ctx, run(ctx, func(t *transaction) error {
			p, err := c.verify(ctx, t, own, seen)
			if err != nil {
				return err
			}
			return do(t, p)
		}))
	})
}
