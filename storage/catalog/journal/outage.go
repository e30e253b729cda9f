package journal

import (
	"context"
	"errors"

	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// This file records whether the database is known to be unavailable.
//
// Every node regularly checks the version and renews a lease. These statements are fixed, and succeed on any working database.
// Their failure is therefore an outage whatever the error says, unless it shows that the database has the wrong contents.

// ShowsBadHistory reports whether err means that the database has responded with a wrong or corrupt catalog.
// That needs a recovery, which neither waiting nor a proof from the log may hide.
func ShowsBadHistory(err error) bool {
	return errors.Is(err, ErrWrongHistory) || errors.Is(err, series.ErrCorrupt)
}

// AsOutage makes the error of a version check or a lease renewal wrap ErrUnavailable, if it is an outage.
func AsOutage(err error) error {
	if err == nil || errors.Is(err, db.ErrUnavailable) || errors.Is(err, context.Canceled) || ShowsBadHistory(err) {
		return err
	}
	return series.Errorf(series.ErrOverload, "%w: %w", db.ErrUnavailable, err)
}

// Away is the last error if the database did not answer when it was last asked, else nil.
func (j *Journal) Away() error {
	if err := j.db.away.Load(); err != nil {
		return *err
	}
	return nil
}

// Answered notes whether the database does.
func (j *Journal) Answered(err error) {
	if errors.Is(err, db.ErrUnavailable) {
		j.db.away.Store(&err)
		return
	}
	if j.db.away.Swap(nil) != nil { // The same outage explains the writes that have failed.
		j.db.writeFailure.Store(nil)
	}
}

// Unavailable reports whether the database is away, or responds but rejects writes. It does no I/O.
func (j *Journal) Unavailable() bool { return j.OutageCause() != nil }

// OutageCause returns the error that makes the database count as unavailable, or nil.
func (j *Journal) OutageCause() error {
	if err := j.Away(); err != nil {
		return err
	}
	if err := j.db.writeFailure.Load(); err != nil {
		return *err
	}
	return nil
}

// RecordRenewal records the result of renewing a lease, and returns it with its class. A renewal always changes a row, so the
// record follows the database.
func (j *Journal) RecordRenewal(err error) error {
	d := j.db
	if !d.Shared() { // A full local disk has its own alert.
		return err
	}
	err = AsOutage(err)
	if err == nil {
		d.writeFailure.Store(nil)
	} else if errors.Is(err, db.ErrUnavailable) {
		d.writeFailure.Store(&err)
	}
	return err
}

type failFastKey struct{}

// FailFast returns a context in which reads do not wait for a database that is known to be away. Follow notices its return.
func FailFast(ctx context.Context) context.Context {
	return context.WithValue(ctx, failFastKey{}, true)
}

// KnownOutage returns the error for a read that FailFast ends, or nil.
func (j *Journal) KnownOutage(ctx context.Context) error { return j.db.outageForRead(ctx) }

func (d *Database) outageForRead(ctx context.Context) error {
	if err := d.away.Load(); err != nil && ctx.Value(failFastKey{}) != nil {
		return *err
	}
	return nil
}
