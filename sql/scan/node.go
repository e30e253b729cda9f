package scan

import (
	"context"
	"path/filepath"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/disk"
	"herringbone/sql/plan"
	"herringbone/storage"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// Store has the rows, in memory and in files. All methods may be called from any goroutine.
type Store interface {
	series.Source
	// Unflushed returns what is only in memory.
	Unflushed(ctx context.Context, tenant series.Tenant, q series.Query) (series.Set, error)
	// UnflushedSince returns what of it came after a version.
	UnflushedSince(ctx context.Context, tenant series.Tenant, since storage.MemoryVersion, matchers []*labels.Matcher) (storage.UnflushedChange, error)
	// AsksOthers reports whether that is all of it each time.
	AsksOthers(tenant series.Tenant) bool
	// Snapshot returns the files. Taken after Unflushed, the two hold every sample.
	Snapshot() *manifest.Snapshot
	// SelectStored is Select for only the files of a snapshot.
	SelectStored(ctx context.Context, snapshot *manifest.Snapshot, tenant series.Tenant, q series.Query) (series.Set, error)
	// AddWitnesses adds what a query selects from some raw files of a snapshot.
	AddWitnesses(ctx context.Context, w *read.Witnesses, snapshot *manifest.Snapshot, files []*manifest.File, q series.Query) error
	// Resolutions returns the downsampled data that a read may find. See aggregate.Source.
	Resolutions(ctx context.Context, tenant series.Tenant, q series.Query) ([]aggregate.Resolution, error)
	// SelectIntervals returns what a table of intervals is made of, in memory and in files.
	SelectIntervals(ctx context.Context, tenant series.Tenant, q read.IntervalQuery) (*read.Intervals, error)
	// OpenFile returns the index of a file; release ends its use.
	OpenFile(ctx context.Context, f *manifest.File) (r *block.Reader, release func(), err error)
	// OpenAggregates is OpenFile for a file of aggregates.
	OpenAggregates(ctx context.Context, f *manifest.File) (r *block.AggregateReader, release func(), err error)
}

// Cache is the local cache of an object store. See cache.Bucket.
type Cache interface {
	disk.Cache
	PutDerived(object, key, path string, size int64, description any)
	Derived(object, key string) (path string, description any)
}

// Options configure a Node.
type Options struct {
	Store Store
	// Path returns where a file's bytes can be read, on the file system of Dir. That may be a copy, which can be removed at any time.
	Path func(ctx context.Context, f *manifest.File) (string, error)
	// Drop, if not nil, is told that the bytes at Path are not the file's. It returns true if Path may bring others.
	Drop  func(f *manifest.File) bool
	Cache Cache // It holds the copies that Path makes, and is nil if the files are on the local disk.
	Disk  *disk.Disk
	// Dir is on the file system of the workers' directories, but no worker can read it.
	Dir string
	// TempBytes returns sql.max_temp.
	TempBytes func() int64
	// Limited is called with the name of a limit that a statement has hit.
	Limited func(name string)
}

// Node has the state that statements share. It is safe for concurrent use.
type Node struct {
	opts      Options
	verified  *checkedFiles
	overlaps  *plan.Overlaps
	unflushed *unflushedFiles
}

// NewNode returns a Node.
func NewNode(o Options) *Node {
	return &Node{
		opts: o, verified: newCheckedFiles(o.Path, o.Drop), overlaps: plan.NewOverlaps(),
		unflushed: newUnflushedFiles(o.Store, filepath.Join(o.Dir, "unflushed"), o.Disk),
	}
}

// How many files of one query are opened, checked or extracted at a time. Reads from an object store mostly wait.
const (
	localOpeners  = 4
	remoteOpeners = 16
)

func (n *Node) openers() int {
	if n.opts.Cache != nil {
		return remoteOpeners
	}
	return localOpeners
}

// isLocal reports whether all of a file is on the local disk.
func (n *Node) isLocal(f *manifest.File) bool {
	return n.opts.Cache == nil || n.opts.Cache.Has(f.Name)
}
