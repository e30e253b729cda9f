package ring

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/storage/backup"
	"herringbone/storage/catalog"
)

// Once an unreplicated node's lease on its name has expired, the others can forget it, and deletes no longer wait for it. Its WAL
// must then be split in two, although they cannot reach it:
//
//   - Writes under the lease precede those deletes. Their segments are superseded, so the node recovers them with the deletes applied.
//   - Later writes may follow the deletes. They go to a segment that is not superseded, and are flushed as usual.
//
// Segment numbers are at most the Unix time in milliseconds, plus the margin below, so both sides derive the boundary from the lease.

// clockMargin is the difference between clocks that the boundary tolerates.
const clockMargin = nameTerm / 2

// supersede moves the position of a private WAL past the segments that were written under a lease.
func (m *Member) supersede(ctx context.Context, h catalog.Holder) error {
	left, err := m.leftOf(ctx, h.Lease)
	if err != nil {
		return err
	}
	if left > 0 {
		return fmt.Errorf("lease %s was renewed: %w", h.Lease, catalog.ErrHeld)
	}
	position, err := m.catalog.WALPosition(ctx, h.ID)
	if err != nil {
		return err
	}
	if boundary := uint64(time.Now().Add(left + clockMargin).UnixMilli()); boundary > position {
		_, err = m.catalog.Commit(ctx, catalog.Edit{
			Token: "abandon/" + ulid.Make().String(), WAL: &catalog.WALPosition{Node: h.ID, Segment: boundary}, Flush: &catalog.Flush{Segment: boundary},
		})
	}
	if err != nil {
		return err
	}
	return backup.SetWALInUse(ctx, m.catalog, h.ID, "") // The loss has been recorded.
}

// tenancy tracks this node's lease on its name by the wall clock, which continues while the machine is suspended.
type tenancy struct {
	mu     sync.Mutex
	until  int64 // In Unix milliseconds, never later than in the catalog. 0 before the first renewal.
	lapsed int64 // The latest until that has passed.
}

// renewed records a renewal that was requested at a time.
func (t *tenancy) renewed(requested time.Time) {
	t.lastLapse()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.until = requested.Add(nameTerm).UnixMilli()
}

// lastLapse returns when the lease last expired, or 0 if it never has.
func (t *tenancy) lastLapse() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Now().UnixMilli() >= t.until {
		t.lapsed = max(t.lapsed, t.until)
	}
	return t.lapsed
}

// FirstSegment implements storage.Neighbours.
func (m *Member) FirstSegment() uint64 {
	lapsed := m.tenancy.lastLapse()
	if m.isReplica || lapsed == 0 {
		return 0
	}
	return uint64(lapsed + 2*clockMargin.Milliseconds())
}
