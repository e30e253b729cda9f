// Package read finds series and reads their samples, in memory and in files together.
//
// Series are found by indexes alone (select.go). The catalog's snapshot prunes files before one is opened, and
// filecache.go keeps them open. In an object store, many files are searched at once (eachfile.go), and pages are fetched
// in batches (fetch.go). Samples are decoded when the caller asks for a series: what is in several places is
// put together by series.Merge, and rows that tombstones hide are cut out. Where compaction made aggregates,
// aggregates.go returns them for the time in which they cover all samples of a series, and samples elsewhere.
//
// The series index of a large file has a small root, blocks of series, and postings per label. A lookup reads the root, the
// postings of its selective matchers, and the blocks that they name. One cache holds these parts, and whatever a query keeps of
// them counts against its memory. Memory that only makes a query faster, such as that for concurrent requests, is spare: it is
// granted if it is available, and never waited for.
package read

import (
	"context"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Reader is a series.Source, a series.ExemplarSource and an aggregate.Source. It is safe for concurrent use.
type Reader struct {
	files *FileCache
	from  Sources

	coverages coverageCache
}

// NewReader returns a reader that opens files through the given cache.
func NewReader(files *FileCache, from Sources) *Reader { return &Reader{files: files, from: from} }

// Sources is what a Reader needs from its store.
type Sources struct {
	// View returns memory and files in a state in which no needed sample is missing from both. The caller closes the view.
	View func(context.Context, series.Tenant, head.Need, AskShards) (*head.View, *manifest.Snapshot, error)
	// Snapshot returns the live files without waiting for anything.
	Snapshot func() *manifest.Snapshot
	Shards   Shards
}

// AskShards sends a read's request to the other shards. Sources.View calls it at the point where a concurrent flush on
// those shards cannot hide a sample. If it is called again, only the last response counts.
type AskShards func() error

// MemorySeries is the unflushed samples of one series, in this node's head or in the response of another shard.
// See head.Chunks for its methods.
type MemorySeries interface {
	Labels() promlabels.Labels
	Identity() series.Identity
	Read(dst *series.Samples, minT, maxT int64)
	Holds(minT, maxT int64) bool
	TimeRange() (minT, maxT int64, ok bool)
	Continuous(millis int64) (minT, maxT int64, ok bool)
}

// Shards reads the unflushed samples of the tenant's other shards.
type Shards interface {
	// Select returns each shard's series, in the order of SelectInMemory.
	Select(ctx context.Context, t series.Tenant, q series.Query) ([][]MemorySeries, error)
	Exemplars(ctx context.Context, t series.Tenant, minT, maxT int64, sets ...[]*promlabels.Matcher) ([]series.ExemplarSeries, error)
	// Labels returns each shard's sorted values of a label, or its label names if name is "".
	Labels(ctx context.Context, t series.Tenant, name string, q series.Query) ([][]string, error)
}
