package catalog

import (
	"cmp"
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/internal/work"
)

// This file keeps a running node in step with the log. See LOG.md.

const (
	// reconcileEvery is the number of polls after which a node reconciles anyway, and checks whether a checkpoint is due.
	reconcileEvery = 30
	// startWait is how long opening a catalog waits for the bucket, if it can continue without.
	startWait = 5 * time.Second
	// stopWait limits the checkpoint at shutdown.
	stopWait = 5 * time.Second
)

// start reconciles before the catalog is first read. A store that is not known to have a log can be read without its bucket.
func (l *bucketLog) start(ctx context.Context) error {
	s, err := l.state(ctx)
	if err != nil {
		return err
	}
	if l.c.Away() == nil && l.c.opts.Later {
		bounded, cancel := context.WithTimeout(ctx, startWait)
		defer cancel()
		if _, err = l.objects.index(bounded); err != nil {
			err = logUnavailable(errors.New("read the catalog log in " + l.Place + ": " + err.Error()))
		}
	}
	if err == nil {
		err = l.reconcile(ctx)
	}
	if errors.Is(err, ErrUnavailable) && s.Log.Seq == 0 && !s.lacks(l.c.db.floor.Load()) {
		l.failing.Store(true)
		return nil
	}
	return err
}

// ConfirmLog returns when the database has every entry of the log, and reports whether there is one. It starts the log if the
// format version allows it. It writes nothing if the database is current, so garbage collection also works on a full disk.
func (c *Catalog) ConfirmLog(ctx context.Context) (logged bool, err error) {
	if c.log == nil {
		return false, nil
	}
	err = c.log.reconcile(ctx)
	return err == nil && c.Logged(), err
}

// SyncLog is ConfirmLog, but also finishes an entry that was being committed, and updates the snapshot.
func (c *Catalog) SyncLog(ctx context.Context) (logged bool, err error) {
	if logged, err = c.ConfirmLog(ctx); logged {
		err = c.log.poll(ctx)
	}
	return logged, err
}

// AwaitDatabase is Await for work that must continue without the bucket. It also returns once the database responds, and
// is not known to be behind the log.
func (c *Catalog) AwaitDatabase(ctx context.Context) error {
	if c.log == nil {
		return c.Await(ctx)
	}
	for !c.Known() {
		err := c.verified(ctx, c.db.Read, func(*transaction, Position) error { return nil })
		if !errors.Is(err, ErrUnavailable) {
			return err
		}
		if err := work.Sleep(ctx, awaitPause); err != nil {
			return err
		}
	}
	return nil
}

// Logged reports whether this process has found that the store has a log.
func (c *Catalog) Logged() bool { return c.log != nil && c.log.instance() != "" }

// LogPosition returns the latest position that the log is known to have reached. It does no I/O.
func (c *Catalog) LogPosition() LogPosition { return cmp.Or(c.db.floor.Load(), &Position{}).Log }

// poll notices a database that has gone back, finishes the work of other processes, and answers a challenge.
func (l *bucketLog) poll(ctx context.Context) error {
	floor := l.c.db.floor.Load()
	s, err := l.state(ctx)
	if err != nil || s.schema < schemaOf(logFormat) && !s.lacks(floor) {
		return err
	}
	doubtful := !s.owned() || s.lacks(floor) || s.Log.Instance != l.instance()
	if !doubtful {
		l.observe(s.Position)
		if doubtful, err = l.objects.exists(ctx, entryName(s.Log.Seq+1)); err != nil {
			return err
		}
	}
	if doubtful {
		err = l.reconcile(ctx)
	}
	if err == nil && !l.ReadOnly && l.instance() != "" {
		var challenged bool
		if challenged, err = l.objects.exists(ctx, challengeName(s.Log.Seq+1)); err == nil && (challenged && !doubtful || s.marks || s.staged != nil) {
			err = l.submit(ctx, &logRequest{force: challenged})
		}
	}
	if err == nil && l.c.Known() && (doubtful || s.staged != nil || s.Version != l.c.Snapshot().Version()) {
		err = l.c.Refresh(ctx)
	}
	return err
}

// RunLog polls the log until ctx ends, and maintains it while leads returns true. It returns an error that wraps
// ErrWrongHistory if the node must stop.
func (c *Catalog) RunLog(ctx context.Context, leads func() bool) error {
	l := c.log
	if err := c.Await(ctx); err != nil || l == nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return l.repeat(ctx, "following the catalog log", func(due bool) (err error) {
			if due || l.failing.Load() {
				_, err = c.SyncLog(ctx)
			} else {
				err = l.poll(ctx)
			}
			l.failing.Store(err != nil)
			return err
		})
	})
	g.Go(func() error {
		var erased int64
		return l.repeat(ctx, "writing a catalog checkpoint", func(due bool) error {
			latest := c.LogPosition().Erased
			if !due && latest == erased || !leads() {
				return nil
			}
			erased = latest
			return c.MaintainLog(ctx)
		})
	})
	if err := g.Wait(); err != nil || l.failing.Load() || !leads() {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopWait)
	defer cancel()
	if err := c.maintainLog(ctx, 0); err != nil { // It saves what is not logged, such as the state of alerts.
		l.Logger.Warn("could not write a catalog checkpoint at shutdown; all commits are in the log", "err", err)
	}
	return nil
}

// repeat calls step at every interval. due is true for every reconcileEvery calls, and after a failure.
func (l *bucketLog) repeat(ctx context.Context, what string, step func(due bool) error) error {
	tries := work.Retry{What: what, First: l.Interval, Most: l.Interval, Log: l.Logger}
	var err error
	for n := 1; work.Sleep(ctx, l.Interval) == nil; n++ {
		err = step(err != nil || n%reconcileEvery == 0)
		if rejected := l.c.rejected.Load(); rejected != nil {
			return *rejected
		}
		if err == nil {
			tries.Succeeded()
		} else if ctx.Err() == nil {
			l.c.metrics.followErrors.Inc()
			tries.Failed(err)
		}
	}
	return nil
}
