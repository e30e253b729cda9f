package retention

import (
	"context"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
)

// Catalog is the part of the catalog that retention uses. It can remove files from the catalog, but cannot purge them.
type Catalog interface {
	Reader
	PropertyCatalog
	RemovedFileReader
	Commit(ctx context.Context, e manifest.Edit) (*manifest.Snapshot, error)
}

// PropertyReader reads the state that outlives a process, such as the accepted retention settings.
type PropertyReader interface {
	BucketProperty(ctx context.Context, name string) (value string, err error)
}

// PropertyCatalog reads and changes that state.
type PropertyCatalog interface {
	PropertyReader
	UpdateBucketProperty(ctx context.Context, name string, change func(old string) string) (value string, err error)
}

// Reader reads the files and settings that a retention run bases its decisions on.
type Reader interface {
	PropertyReader
	Snapshot() *manifest.Snapshot
	Refresh(ctx context.Context) error
}

// RemovedFileReader lists the files that await deletion.
type RemovedFileReader interface {
	Deleted(ctx context.Context, t time.Time, limit int) ([]catalog.DeletedFile, error)
}
