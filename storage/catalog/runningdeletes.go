package catalog

import (
	"context"
	"fmt"
	"time"

	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// This file shows that a delete is running before its request is in the catalog. A delete does not cover what is written meanwhile,
// so work that writes past samples by itself must not run then.

// AnnounceDelete makes DeleteMayBeRunning report true for a tenant, for the given time. The tenant's deletes share one record, which is
// never withdrawn, so none can end another's announcement.
func (c *Catalog) AnnounceDelete(ctx context.Context, tenant series.Tenant, term time.Duration) error {
	err := c.journal.Write(ctx, db.NotLogged, func(t *transaction) error {
		now, err := c.clock(ctx, t)
		if err != nil {
			return err
		}
		return runningDeleteProperty.write(ctx, t, string(tenant), now+term.Milliseconds())
	})
	if err != nil {
		return fmt.Errorf("announce the delete request: %w", err)
	}
	return nil
}

// DeleteMayBeRunning reports whether a delete of the tenant was announced, and the announcement has not expired.
func (c *Catalog) DeleteMayBeRunning(ctx context.Context, tenant series.Tenant) (running bool, err error) {
	err = c.journal.Read(ctx, func(t *transaction) error {
		now, err := c.clock(ctx, t)
		if err != nil {
			return err
		}
		expires, err := runningDeleteProperty.read(ctx, t, string(tenant))
		running = now < expires
		return err
	})
	if err != nil {
		return false, fmt.Errorf("look for running delete requests: %w", err)
	}
	return running, nil
}
