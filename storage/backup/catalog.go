package backup

import (
	"context"
	"io"

	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
)

// The interfaces in this file are the parts of a store's catalog that backups use. None of them can change files.
// A restore needs no such limit, because it opens a private catalog from the export in a restore point.

// Catalog is the part of the catalog that a continuous backup uses.
type Catalog interface {
	CatalogState
	ExportCatalog
	Timelines
}

// CatalogState reports whether the catalog is available and can be trusted, and waits for its database.
type CatalogState interface {
	Known() bool
	Away() error
	LogUnread() error
	AwaitDatabase(ctx context.Context) error
}

// ExportCatalog provides the contents of a restore point, and records its timeline.
type ExportCatalog interface {
	Records
	Current(ctx context.Context) error
	Snapshot() *manifest.Snapshot
	Export(ctx context.Context, begin func() (io.Writer, error)) (version int64, err error)
}

// Records is the part of the catalog in which nodes record their WALs and losses.
type Records interface {
	BucketProperty(ctx context.Context, name string) (value string, err error)
	UpdateBucketProperty(ctx context.Context, name string, change func(old string) string) (value string, err error)
	Flushes(ctx context.Context, wal string) (*catalog.Flushes, error)
	WALPosition(ctx context.Context, node string) (segment uint64, err error)
}

// Timelines can end a timeline, by deleting its records.
type Timelines interface {
	DeleteBucketProperties(ctx context.Context, prefix string) error
}

// MissingWALCatalog lets a starting node record that its WAL is missing, and end the timeline of that WAL.
type MissingWALCatalog interface {
	Records
	Timelines
	Known() bool
}
