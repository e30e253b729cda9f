package ring

import (
	"context"

	"herringbone/ring/member"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/oldwal"
)

// Catalog is the part of the catalog that a ring uses, including what it passes on to its member and to WAL recovery.
// It cannot change files.
type Catalog interface {
	CatalogState
	SlotCatalog
	LayoutCatalog
	member.Catalog
	oldwal.Catalog
}

// CatalogState reports whether the catalog is available and can be trusted, and waits until it is.
type CatalogState interface {
	Known() bool
	Provisional() bool
	Away() error
	LastKnownSlots() []catalog.Slot
	LogUnread() error
	Position(ctx context.Context) (catalog.Position, error)
	Await(ctx context.Context) error
	Current(ctx context.Context) error
}

// SlotCatalog assigns replica slots to nodes. The leases show which holders are running, and the snapshot which shards are in use.
type SlotCatalog interface {
	Slots(ctx context.Context) ([]catalog.Slot, error)
	TakeSlot(ctx context.Context, name, node string) (catalog.Slot, error)
	DescribeSlot(ctx context.Context, s catalog.Slot, about string) error
	ReleaseSlot(ctx context.Context, s catalog.Slot) error
	Leases(ctx context.Context, prefix string) ([]catalog.Lease, error)
	Snapshot() *manifest.Snapshot
}

// LayoutCatalog changes the shard layout, after finishing any commit of the previous coordinator.
type LayoutCatalog interface {
	SyncLog(ctx context.Context) (logged bool, err error)
	SetLayout(ctx context.Context, l *manifest.Layout) error
}
