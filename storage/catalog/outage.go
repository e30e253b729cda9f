package catalog

import (
	"context"
	"errors"

	"herringbone/storage/series"
)

// This file records whether the database is known to be unavailable.
//
// Every node regularly checks the version and renews a lease. These statements are fixed, and succeed on any working database.
// Their failure is therefore an outage whatever the error says, unless it shows that the database has the wrong contents.

// showsBadHistory reports whether err means that the database has responded with a wrong or corrupt catalog.
// That needs a recovery, which neither waiting nor a proof from the log may hide.
func showsBadHistory(err error) bool {
	return errors.Is(err, ErrWrongHistory) || errors.Is(err, series.ErrCorrupt)
}

// asOutage makes the error of a version check or a lease renewal wrap ErrUnavailable, if it is an outage.
func asOutage(err error) error {
	if err == nil || errors.Is(err, ErrUnavailable) || errors.Is(err, context.Canceled) || showsBadHistory(err) {
		return err
	}
	return series.Errorf(series.ErrOverload, "%w: %w", ErrUnavailable, err)
}

// Away is the last error if the database did not answer when it was last asked, else nil.
func (c *Catalog) Away() error {
	if err := c.db.away.Load(); err != nil {
		return *err
	}
	return nil
}

// answered notes whether the database does.
func (c *Catalog) answered(err error) {
	if errors.Is(err, ErrUnavailable) {
		c.db.away.Store(&err)
		return
	}
	if c.db.away.Swap(nil) != nil { // The same outage explains the writes that have failed.
		c.db.writeFailure.Store(nil)
	}
}

// Unavailable reports whether the database is away, or responds but rejects writes. It does no I/O.
func (c *Catalog) Unavailable() bool { return c.outageCause() != nil }

// outageCause returns the error that makes the database count as unavailable, or nil.
func (c *Catalog) outageCause() error {
	if err := c.Away(); err != nil {
		return err
	}
	if err := c.db.writeFailure.Load(); err != nil {
		return *err
	}
	return nil
}

// recordRenewal records the result of renewing a lease, and returns it with its class. A renewal always changes a row, so the
// record follows the database.
func (d *database) recordRenewal(err error) error {
	if !d.Shared() || errors.Is(err, ErrLost) { // A full local disk has its own alert.
		return err
	}
	err = asOutage(err)
	if err == nil {
		d.writeFailure.Store(nil)
	} else if errors.Is(err, ErrUnavailable) {
		d.writeFailure.Store(&err)
	}
	return err
}

type failFastKey struct{}

// FailFast returns a context in which reads do not wait for a database that is known to be away. Follow notices its return.
func FailFast(ctx context.Context) context.Context {
	return context.WithValue(ctx, failFastKey{}, true)
}

// knownOutage returns the error for a read that FailFast ends, or nil.
func (d *database) knownOutage(ctx context.Context) error {
	if err := d.away.Load(); err != nil && ctx.Value(failFastKey{}) != nil {
		return *err
	}
	return nil
}
