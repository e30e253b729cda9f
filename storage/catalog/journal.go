package catalog

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"

	"herringbone/storage/catalog/db"
	"herringbone/storage/reserve"
)

// This file starts transactions. Reads of logged rows start with Catalog.look, and writes with Catalog.write.

// database is the catalog's database, and how far it must be.
type database struct {
	*db.DB
	floor atomic.Pointer[Position] // The latest position that the log is known to have reached, or nil.

	reserve *reserve.File // See Options.Reserve.

	away         atomic.Pointer[error] // See Catalog.Away.
	writeFailure atomic.Pointer[error] // See recordRenewal.
}

// transaction is one attempt of a transaction.
type transaction struct {
	*db.Tx
	floor  *Position // database.floor before the first statement, so a database that is not behind has reached it.
	erases bool      // It erases a tenant.
}

// Read is db.DB.Read.
func (d *database) Read(ctx context.Context, fn func(*transaction) error) error {
	if err := d.knownOutage(ctx); err != nil {
		return err
	}
	return d.DB.Read(ctx, func(t *db.Tx) error { return fn(&transaction{Tx: t, floor: d.floor.Load()}) })
}

// Write is db.DB.Write. It does not log anything: see Catalog.write.
func (d *database) Write(ctx context.Context, durability db.Durability, fn func(*transaction) error) error {
	return d.reserve.Lend(func() error {
		return d.DB.Write(ctx, durability, func(t *db.Tx) error { return fn(&transaction{Tx: t, floor: d.floor.Load()}) })
	})
}

// write runs fn in a transaction, and gives its changes the named durability. The database rejects a statement that needs more.
// fn may run several times. LogFirst and DatabaseFirst transactions have locked the catalog's state when it runs.
func (c *Catalog) write(ctx context.Context, durability db.Durability, fn func(*transaction) error) error {
	switch durability {
	case db.LogFirst:
		return c.logged(ctx, fn)
	case db.DatabaseFirst:
		return c.marked(ctx, fn)
	case db.NotLogged:
		return c.db.Write(ctx, db.NotLogged, fn)
	}
	return fmt.Errorf("BUG: a write cannot have the durability %q", durability)
}

// writeInOrder is a write that is not logged, but locks the catalog's state like those that are, so that it sees every earlier commit.
func (c *Catalog) writeInOrder(ctx context.Context, fn func(*transaction) error) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	return c.write(ctx, db.NotLogged, func(t *transaction) error {
		if _, err := lockState(t); err != nil {
			return err
		}
		return fn(t)
	})
}

// ready returns an error until the database has been compared with the log, or may be read without that.
func (c *Catalog) ready() error {
	if c.log == nil || c.Known() {
		return nil
	}
	return logUnavailable(cmp.Or(c.Away(), errBehind))
}
