package db

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/cenkalti/backoff/v7"

	"herringbone/internal/work"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Write runs fn in a transaction that may write rows of up to the given durability. On a server, a transaction that fails
// temporarily is tried again for a bounded time, also when it is not known how its
// commit ended: fn may run several times and must make the same change again, or none.
//
// After an error that is ErrUnchanged nothing is written; after any other the
// outcome is unknown.
func (d *DB) Write(ctx context.Context, durability Durability, fn func(*Tx) error) error {
	unknown := false // How an earlier commit ended.
	err := d.again(ctx, func(ctx context.Context, s *silence) error {
		committing, err := d.run(ctx, s, durability, fn)
		switch {
		case err == nil:
		case committing && !errors.Is(err, syscall.ENOSPC):
			unknown = true
		case errors.Is(err, series.ErrInvalid): // fn has seen what is there.
			unknown = false
		}
		return err
	})
	err = ClassifyWrite(err)
	if err != nil && !unknown {
		return unchangedError{err}
	}
	return err
}

// Read runs fn in a transaction that sees one consistent state. Like that of Write,
// fn may run several times.
func (d *DB) Read(ctx context.Context, fn func(*Tx) error) error {
	return d.again(ctx, func(ctx context.Context, s *silence) error {
		_, err := d.run(ctx, s, readOnly, fn)
		return err
	})
}

// Select runs one query outside a transaction, which saves a server two round trips. read may be called several times.
func (d *DB) Select(ctx context.Context, query string, read func(*sql.Rows) error, args ...any) error {
	if _, err := readOnly.check(query); err != nil {
		return err
	}
	return d.again(ctx, func(ctx context.Context, _ *silence) error {
		if err := d.SimulatedOutage(); err != nil {
			return err
		}
		rows, err := d.read.QueryContext(ctx, d.placeholders(query), args...)
		if err != nil {
			return d.classify(err)
		}
		defer rows.Close()
		if err := read(rows); err != nil {
			return d.classifyAll(err)
		}
		return d.classify(rows.Err())
	})
}

const (
	firstPause = 10 * time.Millisecond
	mostPause  = time.Second
)

// silence ends a transaction when nothing was heard of the database for so long that the
// server, or the way to it, counts as lost. The whole transaction may take longer.
type silence struct {
	timer *time.Timer // nil: the database is a file.
	after time.Duration
}

func (s *silence) begin() {
	if s.timer != nil {
		s.timer.Reset(s.after)
	}
}

// again tries a transaction until it ends otherwise than with an overload, or d's
// patience ends.
func (d *DB) again(ctx context.Context, try func(context.Context, *silence) error) error {
	if !d.migrated.Load() {
		return series.Errorf(series.ErrOverload, "%w: no connection has succeeded since startup", ErrUnavailable)
	}
	if d.patience == 0 {
		return try(ctx, &silence{})
	}
	return d.retry(ctx, func() error {
		attempt, cancel := context.WithCancel(ctx)
		silence := &silence{timer: time.AfterFunc(d.silence, cancel), after: d.silence}
		err := try(attempt, silence)
		if late := attempt.Err() != nil && ctx.Err() == nil; late && err != nil {
			err = d.silenceError(err)
		}
		silence.timer.Stop()
		cancel()
		return err
	})
}

// silenceError reports an attempt that was cancelled because the database did not respond.
func (d *DB) silenceError(err error) error {
	switch {
	case errors.Is(err, context.Canceled): // The caller must not take it for its own cancellation.
		return series.Errorf(series.ErrOverload, "%w: no response for %v: %s", ErrUnavailable, d.silence, err.Error())
	case errors.Is(err, series.ErrOverload):
		return err
	}
	return series.Errorf(series.ErrOverload, "%w: %w", ErrUnavailable, err)
}

// retry repeats try after temporary errors, for up to d.patience. It does not wait for a restore.
func (d *DB) retry(ctx context.Context, try func() error) error {
	began := time.Now()
	pauses := backoff.ExponentialBackOff{InitialInterval: firstPause, MaxInterval: mostPause, Multiplier: 2, RandomizationFactor: 0.5}
	for {
		err := try()
		if !errors.Is(err, series.ErrOverload) || errors.Is(err, ErrPartlyRestored) || time.Since(began) >= d.patience {
			return err
		}
		if work.Sleep(ctx, pauses.NextBackOff()) != nil {
			return err
		}
	}
}

// run reports with an error whether it is of the commit.
func (d *DB) run(ctx context.Context, s *silence, durability Durability, fn func(*Tx) error) (committing bool, err error) {
	pool, o := d.write, d.writing
	if durability == readOnly {
		pool, o = d.read, &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: true}
	}
	defer func() {
		if isStandby(err) { // Its sessions stay so; a new one may reach the server that took over.
			pool.SetMaxIdleConns(0)
			pool.SetMaxIdleConns(postgresConnections)
		}
		err = d.classifyAll(err)
	}()
	if err := d.SimulatedOutage(); err != nil {
		return false, err
	}
	t, err := pool.BeginTx(ctx, o)
	if err != nil {
		return false, fmt.Errorf("begin transaction: %w", err)
	}
	if err := fn(&Tx{tx: t, db: d, ctx: ctx, silence: s, durability: durability}); err != nil {
		if undo := t.Rollback(); undo != nil && !errors.Is(undo, sql.ErrTxDone) {
			err = errors.Join(err, fmt.Errorf("roll back: %w", undo))
		}
		return false, err
	}
	s.begin()
	if err := t.Commit(); err != nil {
		if errors.Is(err, sql.ErrTxDone) && ctx.Err() != nil { // database/sql has rolled back because ctx ended.
			err = ctx.Err()
		}
		return true, fmt.Errorf("commit transaction: %w", err)
	}
	return true, d.SimulatedOutage()
}

// SimulatedOutage returns an error during an outage that SimulateOutages asks for.
func (d *DB) SimulatedOutage() error {
	if d.away == nil {
		return nil
	}
	if err := d.away(); err != nil {
		return series.Errorf(series.ErrOverload, "%w: %w", ErrUnavailable, err)
	}
	return nil
}

// Unchanged marks an error as one after which nothing was written. The result wraps manifest.ErrUnchanged.
func Unchanged(err error) error { return unchangedError{err} }

// unchangedError is an error after which nothing was written. A commit for which
// the disk has no space is one: its last page, which would make it count, is not
// there.
type unchangedError struct{ error }

func (e unchangedError) Unwrap() error { return e.error }

func (e unchangedError) Is(target error) bool { return target == manifest.ErrUnchanged }
