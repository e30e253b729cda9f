package storage

import (
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/head"
	"herringbone/storage/reserve"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// Options steer a Store.
type Options struct {
	// Dir holds the lock file and, in a folder each, the logs.
	Dir string
	// Node names this node in the catalog and in file metadata. WAL positions
	// belong to it, so it must not change while Dir lives.
	Node string
	// ReadOnly: appends are refused, and no log is written. What is in one that is there is
	// replayed and flushed.
	ReadOnly bool
	// FromBackup means that the WAL was assembled from those of a restore point. The deletes up to that point had flushed
	// these nodes, so no samples are withheld for requests that the catalog no longer lists.
	FromBackup bool
	// GenerationBytes and GenerationBytesPerSeries say at how much memory a
	// generation is frozen and flushed: the first, and the second for each known
	// series. Its WAL gets the second twice. At most MaxFrozen more generations wait for their flush.
	GenerationBytes          int64
	GenerationBytesPerSeries int64
	MaxFrozen                int
	// FlushWorkers is how many files a flush may encode at once. It uses at least one, and at most MaxFlushWorkers.
	FlushWorkers int
	// MemoryBytes bounds the known series and all generations together: generations
	// are flushed earlier when the series leave them less. 0 is no bound.
	MemoryBytes int64
	// MaxLogBytes is the size of the log from which on writes are refused while nothing
	// can be flushed. 0 is no bound.
	MaxLogBytes int64
	// SeriesIdle is how long a series is known after its last sample, if that is
	// flushed by then.
	SeriesIdle time.Duration
	// FlushInterval is the age at which a generation is flushed, however small.
	FlushInterval time.Duration
	// MaxLevel0Files: with so many flushed files of one partition that are not merged
	// yet, Run waits a while before it flushes more. 0 never waits.
	MaxLevel0Files int
	// Behind is called before a flush when there are half as many; it must return at
	// once. nil: nobody is told.
	Behind func()
	// AppendWait is how long a write waits for memory before ErrOverload.
	AppendWait time.Duration
	// Reserve is the catalog's reserve of disk space. Writes and flushes fail while it cannot be restored. It may be nil.
	Reserve *reserve.File
	// Limits bound the labels of a series.
	Limits series.Limits
	// MayAdd returns an error if a tenant may not have a new series: see head.Registry. nil: it may.
	MayAdd func(t series.Tenant, ls labels.Labels, from series.Origin, has head.Counts) error
	// Templates are the partition tags by tenant; the others have
	// series.DefaultTemplate, or none as long as they have few series.
	Templates map[series.Tenant]series.Template
	// Iceberg has the tenants whose files are written in the Iceberg-compatible format.
	Iceberg map[series.Tenant]bool
	// BlockSeries, if not 0, replaces block.DefaultBlockSeries. Tests split small indexes with it.
	BlockSeries int
	// IndexCacheBytes bounds the memory for cached parts of indexes.
	IndexCacheBytes int64
	// PageCacheBytes bounds the memory for decoded pages; 0 turns the cache off.
	PageCacheBytes int64
	// MaxOpenFiles bounds the descriptors that reads have open; 0 is no bound. Reads of
	// more files open them in turn.
	MaxOpenFiles int
	// Others returns the shards of a tenant or of AllTenants, except this node's. It is nil outside a cluster.
	Others func(series.Tenant) []shardrpc.Shard
	// Holds reports whether this node's memory is among those that hold a tenant's unflushed samples. It is nil outside a
	// cluster. Holds and Others follow the shard layout in the catalog's snapshot.
	Holds func(series.Tenant) bool
	// KeepsSeries reports whether the series with a key belongs to this node's shard. It is nil outside a cluster.
	KeepsSeries func(t series.Tenant, key []byte) bool
	// Neighbours have unflushed samples, too, but cannot be queried; nil: there are none.
	Neighbours Neighbours
	// Peers are the other nodes that keep the same until it is in files.
	Peers Peers
	// Shard is the number of the shard of a cluster whose log this is, or NoShard: then no other
	// node has it.
	Shard int
	// QueryMemory bounds the reads that this node makes for other nodes and for writes. If it is nil, they are unlimited. Tune does not replace it.
	QueryMemory *budget.Budget
	// Now is the clock; nil is time.Now.
	Now func() time.Time
}

// DefaultOptions are for one node with a few hundred megabytes to spend.
func DefaultOptions() Options {
	return Options{
		Dir:                      "data",
		Node:                     "node",
		GenerationBytes:          96 << 20,
		GenerationBytesPerSeries: 512,
		MaxFrozen:                1,
		SeriesIdle:               30 * time.Minute,
		FlushInterval:            time.Hour,
		AppendWait:               10 * time.Second,
		Limits:                   series.DefaultLimits(),
		IndexCacheBytes:          64 << 20,
		PageCacheBytes:           64 << 20,
		Peers:                    Nobody{},
		Shard:                    NoShard,
	}
}

// Validate names the first option that cannot work.
func (o Options) Validate() error {
	switch {
	case o.IndexCacheBytes < 0 || o.PageCacheBytes < 0:
		return errors.New("storage: cache sizes must not be negative")
	case o.MaxOpenFiles < 0:
		return errors.New("storage: MaxOpenFiles is negative")
	case o.Dir == "":
		return errors.New("storage: Dir is empty")
	case o.Node == "":
		return errors.New("storage: Node is empty")
	case o.Peers == nil:
		return errors.New("storage: Peers is missing")
	case o.GenerationBytes < 1<<16:
		return fmt.Errorf("storage: GenerationBytes %d is below 64 KiB", o.GenerationBytes)
	case o.GenerationBytesPerSeries < 0 || o.MemoryBytes < 0:
		return errors.New("storage: a size is negative")
	case o.MaxLogBytes != 0 && o.MaxLogBytes < 1<<20:
		return fmt.Errorf("storage: MaxLogBytes %d is below 1 MiB", o.MaxLogBytes)
	case o.SeriesIdle < 0:
		return fmt.Errorf("storage: SeriesIdle %v is negative", o.SeriesIdle)
	case o.MaxFrozen < 1:
		return fmt.Errorf("storage: MaxFrozen %d is below 1", o.MaxFrozen)
	case o.FlushInterval <= 0:
		return fmt.Errorf("storage: FlushInterval %v is not positive", o.FlushInterval)
	case o.MaxLevel0Files < 0:
		return fmt.Errorf("storage: MaxLevel0Files %d is negative", o.MaxLevel0Files)
	case o.AppendWait < 0:
		return fmt.Errorf("storage: AppendWait %v is negative", o.AppendWait)
	}
	return validateTemplates(o.Templates)
}

func validateTemplates(templates map[series.Tenant]series.Template) error {
	for tenant, t := range templates {
		if len(t) == 0 {
			return fmt.Errorf("storage: tenant %s has an empty partition template", tenant)
		}
		for _, tag := range t {
			if tag.Label == "" || tag.Buckets < 0 {
				return fmt.Errorf("storage: tenant %s has the bad partition tag %+v", tenant, tag)
			}
		}
	}
	return nil
}

// Clock is Now, or time.Now.
func (o Options) Clock() func() time.Time {
	if o.Now != nil {
		return o.Now
	}
	return time.Now
}

// NoShard is Options.Shard of a node that belongs to none.
const NoShard = -1

// AllTenants stands for every tenant in calls of Options.Others.
const AllTenants series.Tenant = ""
