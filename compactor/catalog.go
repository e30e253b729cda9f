package compactor

import (
	"context"

	"herringbone/compactor/gc"
	"herringbone/compactor/retention"
	"herringbone/compactor/scrub"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Catalog is the part of the catalog that a compactor uses. It cannot take leases, or change rules or access.
type Catalog interface {
	FileCatalog
	retention.Catalog
	gc.Catalog
	scrub.Catalog
}

// FileReader lists the live files and tombstones.
type FileReader interface {
	Snapshot() *manifest.Snapshot
	Refresh(ctx context.Context) error
}

// FileCatalog lets compaction follow and change the live files and tombstones.
type FileCatalog interface {
	FileReader
	NextSnapshot() <-chan struct{}
	Receipts(ctx context.Context, tenant series.Tenant, limit int) ([]manifest.Tombstone, error)
	Totals(ctx context.Context) (catalog.Totals, error)
	AnnounceDrop(ctx context.Context, d manifest.Drop) error
	WithdrawDrop(ctx context.Context, d manifest.Drop) error
	Commit(ctx context.Context, e manifest.Edit) (*manifest.Snapshot, error)
}
