package catalog

import (
	"context"
	"fmt"
	"time"
)

// The leases table also stores replica slots and reports, which are not leases. Earlier releases read them there.

const (
	slotPrefix = "replica/"
	slotTerm   = 100 * 365 * 24 * time.Hour
)

// Slot is a replica slot. A node holds it, also while it is stopped, until it is released. Changes to slots are logged.
type Slot struct {
	Lease        // Holder is empty if the slot is free.
	About string // The last description, which may be that of an earlier holder.
}

// Slots returns all slots that have ever been taken, by name.
func (c *Catalog) Slots(ctx context.Context) (list []Slot, err error) {
	err = c.lookAtLeases(ctx, slotPrefix, func(t *transaction) error {
		list = nil
		return each(ctx, t, "replica slots", func(row scanner) error {
			var s Slot
			var held bool
			err := row.Scan(&s.Name, &s.Holder, &s.Fence, &s.About, &held)
			if !held {
				s.Lease = Lease{Name: s.Name}
			}
			list = append(list, s)
			return err
		}, `SELECT name, holder, fence, about, expires_at > `+t.Now()+` FROM leases WHERE `+replicaLeases+` ORDER BY name`)
	})
	if err != nil {
		return nil, fmt.Errorf("list replica slots: %w", err)
	}
	return list, nil
}

// TakeSlot gives a slot to a node. The error wraps ErrHeld if another node has it.
func (c *Catalog) TakeSlot(ctx context.Context, name, node string) (Lease, error) {
	return c.Acquire(ctx, name, node, slotTerm)
}

// Report replaces what a node has published under a name. Descriptions returns it. Reports are not logged.
func (c *Catalog) Report(ctx context.Context, name, node, text string, term time.Duration) error {
	err := c.db.Change(ctx, func(t *transaction) error {
		_, err := t.Exec(ctx, `INSERT INTO leases (name, holder, fence, expires_at, about) VALUES (?, ?, 1, `+t.Now()+` + ?, ?)
			ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, fence = leases.fence + 1, expires_at = excluded.expires_at, about = excluded.about`,
			name, node, term.Milliseconds(), text)
		return err
	})
	if err != nil {
		return fmt.Errorf("save report %s: %w", name, err)
	}
	return nil
}
