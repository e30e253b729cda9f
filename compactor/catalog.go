package compactor

import (
	"context"
	"time"

	"herringbone/compactor/gc"
	"herringbone/compactor/scrub"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Catalog is the part of the catalog that a compactor uses. It cannot take leases, or change rules or access.
type Catalog interface {
	FileCatalog
	PropertyCatalog
	RemovedFileReader
	gc.Catalog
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

// RemovedFileReader lists the files that await deletion.
type RemovedFileReader interface {
	Deleted(ctx context.Context, t time.Time, limit int) ([]catalog.DeletedFile, error)
}
