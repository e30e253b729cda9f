package member

import (
	"context"
	"fmt"
	"strings"

	"herringbone/storage/backup"
	"herringbone/storage/catalog"
)

// takeOver acquires a lease of this node. If that is its name, and another data directory had it, the unflushed samples of that
// directory are recorded as lost first: afterwards the catalog no longer knows of them.
func (m *Member) takeOver(ctx context.Context, lease string) (catalog.Lease, error) {
	if err := m.catalog.Current(ctx); err != nil {
		return catalog.Lease{}, err
	}
	for _, h := range m.catalog.Holders() {
		if h.Lease != lease || h.ID == m.id {
			continue
		}
		if h.Up {
			return catalog.Lease{}, fmt.Errorf("acquire lease %s: %w", lease, catalog.ErrHeld)
		}
		if err := m.recordNodeLoss(ctx, h, "started with a new data directory"); err != nil {
			return catalog.Lease{}, err
		}
	}
	return m.catalog.Acquire(ctx, lease, m.id, nameTerm)
}

// recordNodeLoss records a loss if the holder of a name may have had unflushed samples in a private WAL. Unflushed alone
// does not say so: the node may have been unable to set it, and the catalog log omits it while Writable is set.
func (m *Member) recordNodeLoss(ctx context.Context, h catalog.Holder, event string) error {
	if about := describedBy(h); !about.Unflushed && !about.Writable {
		return nil
	}
	err := backup.RecordLoss(ctx, m.catalog, backup.Loss{WAL: h.ID, Cause: "node " + strings.TrimPrefix(h.Lease, NamePrefix) + " " + event})
	if err != nil {
		return err
	}
	return backup.SetWALInUse(ctx, m.catalog, h.ID, "") // The loss has been recorded.
}
