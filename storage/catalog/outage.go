package catalog

import (
	"context"
	"errors"
	"syscall"
)

// This file records whether the database is known to be unavailable.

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
		c.db.rejectsWrites.Store(false)
	}
}

// Unavailable reports whether the database is away, or responds but is read-only or full. It does no I/O.
func (c *Catalog) Unavailable() bool { return c.Away() != nil || c.db.rejectsWrites.Load() }

// recordWrite takes the result of renewing a lease. Every node does that regularly, and it always changes a row, so the record follows the database.
func (d *database) recordWrite(err error) {
	if !d.Shared() { // A full local disk has its own alert.
		return
	}
	if err == nil {
		d.rejectsWrites.Store(false)
	} else if errors.Is(err, ErrUnavailable) || errors.Is(err, syscall.ENOSPC) {
		d.rejectsWrites.Store(true)
	}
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
