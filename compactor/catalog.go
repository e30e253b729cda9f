package compactor

import (
	"context"
	"time"

	"herringbone/compactor/scrub"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Catalog is the part of the catalog that a compactor uses. It cannot take leases, or change rules or access.
type Catalog interface {
	FileCatalog
	PropertyCatalog
	GarbageCatalog
	scrub.Catalog
}

// FileReader lists the live files and tombstones.
type FileReader interface {
	Snapshot() *manifest.Snapshot
	Refresh(ctx context.Context) error
}

// FileCatalog lets compaction and retention follow and change the live files and tombstones.
type FileCatalog interface {
	FileReader
	NextSnapshot() <-chan struct{}
	Format() series.StoreFormat
	Receipts(ctx context.Context, tenant series.Tenant, limit int) ([]manifest.Tombstone, error)
	Commit(ctx context.Context, e manifest.Edit) (*manifest.Snapshot, error)
}

// PropertyReader reads the state that outlives a process, such as the accepted retention settings and the progress of a scrub.
type PropertyReader interface {
	BucketProperty(ctx context.Context, name string) (value string, err error)
}

// PropertyCatalog reads and changes that state.
type PropertyCatalog interface {
	PropertyReader
	UpdateBucketProperty(ctx context.Context, name string, change func(old string) string) (value string, err error)
}

// RetentionReader reads the files and settings that a retention run bases its decisions on.
type RetentionReader interface {
	FileReader
	PropertyReader
	Format() series.StoreFormat
}

// GarbageCatalog is the part that garbage collection uses. It cannot change the live files.
type GarbageCatalog interface {
	FileReader
	PropertyCatalog
	RemovedFileCatalog
	OrphanCatalog
	IcebergObjectCatalog
	owner.Catalog // Nothing is deleted from a bucket that belongs to another catalog.
}

// RemovedFileCatalog lists the files that await deletion and why they were removed, and purges them once their objects are gone.
type RemovedFileCatalog interface {
	Deleted(ctx context.Context, t time.Time, limit int) ([]catalog.DeletedFile, error)
	Collectable(ctx context.Context, t, held time.Time, limit int) ([]catalog.DeletedFile, error)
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
