package catalog

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
)

// The leases table also stores replica slots and reports, which are not leases. Earlier releases read them there.

const slotTerm = 100 * 365 * 24 * time.Hour

// Slot is a replica slot. A node holds it, also while it is stopped, until it is released. Changes to slots are logged.
type Slot struct {
	Name   string
	Holder string // Empty if the slot is free.
	Fence  int64  // How often the slot has been taken.
	About  string // The last description, possibly from an earlier holder.
}

func (s Slot) lease() *Lease { return &Lease{s.Name, s.Holder, s.Fence} }

// UnderSlot is UnderLease for the holder of a slot.
func UnderSlot(ctx context.Context, s Slot) context.Context { return UnderLease(ctx, *s.lease()) }

// Every query and every membership refresh needs the slots, which rarely change. So their statements pass the digest of the slots
// that this node has, and return slots only if the database computes another one.
//
// The result is the same as if they were always returned. The digest is computed from the rows, in the statement that selects
// them and with the same reading of the clock. It is not a counter that writers have to maintain, so it also covers changes by
// release 0.11.0, a failover and a restore. A statement that fails changes nothing, and never falls back to the known slots.

// slotSummary returns SQL for a table with one row: the database's time as now_ms, and the digest of all slots as slots_digest.
func (c *Catalog) slotSummary() string {
	_, now := c.journal.Expressions()
	const slot = `name || ' ' || holder || ' ' || fence || CASE WHEN expires_at > now_ms THEN ' held ' ELSE ' free ' END || about`
	return `(SELECT max(now_ms) AS now_ms, ` + c.journal.DigestOf(slot) + ` AS slots_digest
		FROM (SELECT ` + now + ` AS now_ms) AS clock LEFT JOIN leases ON ` + journal.ReplicaLeases + `) AS summary`
}

// slotList is immutable once it is shared.
type slotList struct {
	digest string
	slots  []Slot
}

// Slots returns all slots that have ever been taken, by name.
func (c *Catalog) Slots(ctx context.Context) ([]Slot, error) {
	if err := c.journal.Ready(); err != nil {
		return nil, fmt.Errorf("list replica slots: %w", err)
	}
	known := cmp.Or(c.slots.Load(), &slotList{})
	var found slotList
	err := c.journal.Read(ctx, func(t *transaction) error {
		found = slotList{}
		return t.Each(ctx, "replica slots", func(row db.Scanner) error {
			var s Slot
			var held bool
			err := row.Scan(&found.digest, &s.Name, &s.Holder, &s.Fence, &s.About, &held)
			if !held {
				s.Holder = ""
			}
			if s.Name != "" {
				found.slots = append(found.slots, s)
			}
			return err
		}, `SELECT slots_digest, coalesce(name, ''), coalesce(holder, ''), coalesce(fence, 0), coalesce(about, ''), coalesce(expires_at > now_ms, false)
			FROM `+c.slotSummary()+` LEFT JOIN leases ON `+journal.ReplicaLeases+` AND slots_digest <> ? ORDER BY name`, known.digest)
	})
	if err != nil {
		return nil, fmt.Errorf("list replica slots: %w", err)
	}
	if found.digest == known.digest {
		found.slots = known.slots
	}
	c.slots.Store(&found)
	return slices.Clone(found.slots), nil
}

// TakeSlot gives a slot to a node. The error wraps ErrHeld if another node has it.
func (c *Catalog) TakeSlot(ctx context.Context, name, node string) (Slot, error) {
	l := Lease{Name: name, Holder: node}
	err := c.changeSlot(ctx, name, func(t *transaction) error { return l.acquire(ctx, t, slotTerm) })
	return Slot{Name: name, Holder: node, Fence: l.Fence}, err
}

// DescribeSlot replaces the description of a slot, unless another node has taken it. If s is free, it stays free, and the
// error wraps ErrHeld if a node has taken it.
func (c *Catalog) DescribeSlot(ctx context.Context, s Slot, about string) error {
	return c.changeSlot(ctx, s.Name, func(t *transaction) error {
		if s.Holder == "" {
			if err := s.lease().acquire(ctx, t, 0); err != nil {
				return err
			}
		}
		return s.lease().describe(ctx, t, about)
	})
}

// ReleaseSlot frees a slot, unless it has been taken again.
func (c *Catalog) ReleaseSlot(ctx context.Context, s Slot) error {
	return c.changeSlot(ctx, s.Name, func(t *transaction) error { return s.lease().release(ctx, t) })
}

func (c *Catalog) changeSlot(ctx context.Context, name string, fn func(*transaction) error) error {
	if err := c.journal.Write(ctx, db.LogFirst, fn); err != nil {
		return fmt.Errorf("update slot %s: %w", name, err)
	}
	return nil
}

// Report replaces what a node has published under a name. Descriptions returns it. Reports are not logged.
func (c *Catalog) Report(ctx context.Context, name, node, text string, term time.Duration) error {
	err := c.journal.Write(ctx, db.NotLogged, func(t *transaction) error {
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

// LastKnownSlots returns the slots that were held at the last successful Current, without their fences. It does no I/O.
func (c *Catalog) LastKnownSlots() (list []Slot) {
	for _, h := range c.Holders() {
		if h.isSlot() {
			list = append(list, Slot{Name: h.Lease, Holder: h.ID, About: h.About})
		}
	}
	return list
}

func (h Holder) isSlot() bool { return strings.HasPrefix(h.Lease, SlotPrefix) }
