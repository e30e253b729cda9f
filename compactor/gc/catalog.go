package gc

import (
	"context"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
)

// Catalog is the part of the catalog that garbage collection uses. It cannot change the live files.
type Catalog interface {
	Snapshot() *manifest.Snapshot
	Refresh(ctx context.Context) error
	UpdateBucketProperty(ctx context.Context, name string, change func(old string) string) (value string, err error)
	RemovedFileCatalog
	OrphanCatalog
	IcebergObjectCatalog
}

// RemovedFileCatalog lists the files that await deletion and why they were removed, and purges them once their objects are gone.
type RemovedFileCatalog interface {
	Collectable(ctx context.Context, t, held time.Time, limit int) ([]catalog.DeletedFile, error)
	Postdated(ctx context.Context, limit int) (files []catalog.DeletedFile, icebergObjects []string, err error)
	RemovedBy(ctx context.Context, prefix string, files []catalog.DeletedFile) (map[int64]bool, error)
	Receipt(ctx context.Context, id string) (manifest.Tombstone, error)
	Totals(ctx context.Context) (catalog.Totals, error)
	Purge(ctx context.Context, ids []string) error
}

// OrphanCatalog tracks the objects in the bucket that no file refers to.
type OrphanCatalog interface {
	OrphanCandidates(ctx context.Context, before time.Time, limit int) ([]catalog.OrphanCandidate, error)
	AddOrphanCandidates(ctx context.Context, names []string) (int, error)
	ForgetOrphanCandidates(ctx context.Context, names []string) error
}

// IcebergObjectCatalog tracks the Iceberg metadata objects that no table uses.
type IcebergObjectCatalog interface {
	RetiredIcebergObjects(ctx context.Context, before time.Time, limit int) (names []string, err error)
	AdoptIcebergObjects(ctx context.Context, names []string) error
	ForgetIcebergObjects(ctx context.Context, names []string) error
}
