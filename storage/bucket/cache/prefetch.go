package cache

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/storage/manifest"
)

const (
	// prefetchShare limits the prefetched files to a quarter of the cache.
	prefetchShare = 4
	// prefetchInterval is how often the files are chosen again while the catalog does not change.
	prefetchInterval = time.Minute
)

// Catalog lists the live files.
type Catalog interface {
	Snapshot() *manifest.Snapshot
	// NextSnapshot returns a channel that is closed when Snapshot changes.
	NextSnapshot() <-chan struct{}
}

// Prefetcher keeps the files with recent samples in the cache, whichever node wrote them, so that they can be queried while
// the object store is unavailable. It pins them, because one large query would otherwise evict them.
type Prefetcher struct {
	cache   *Bucket
	catalog Catalog
	window  time.Duration
	pinned  map[string]pinnedFile // By object name.

	fetched prometheus.Counter
	missing prometheus.Gauge
}

type pinnedFile struct {
	file  *manifest.File
	unpin func()
}

// NewPrefetcher returns a prefetcher for the samples that are at most window old. reg may be nil.
func NewPrefetcher(b *Bucket, c Catalog, window time.Duration, reg prometheus.Registerer) *Prefetcher {
	f := instrument.New(reg, "herringbone_object_cache_")
	return &Prefetcher{
		cache: b, catalog: c, window: window, pinned: map[string]pinnedFile{},
		fetched: f.Counter("prefetched_bytes_total", "Total bytes downloaded to keep recent files in the local cache (cache.prefetch)."),
		missing: f.Gauge("prefetch_missing_bytes", "Size of the recent files (cache.prefetch) that are not in the local cache, because they do not fit or could not be downloaded."),
	}
}

// Run follows the catalog until ctx ends, and then returns nil.
func (p *Prefetcher) Run(ctx context.Context, log *slog.Logger) error {
	tries := work.Retry{What: "prefetch of recent files", First: time.Second, Most: prefetchInterval, Log: log}
	for ctx.Err() == nil {
		changed, pause := p.catalog.NextSnapshot(), prefetchInterval
		if err := p.update(ctx); err == nil {
			tries.Succeeded()
		} else if ctx.Err() == nil {
			pause = tries.Failed(err)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(pause):
		}
	}
	return nil
}

// update pins and downloads the recent files of the current snapshot.
func (p *Prefetcher) update(ctx context.Context) (failed error) {
	snapshot := p.catalog.Snapshot()
	recent := recentFiles(snapshot, time.Now(), p.window)
	chosen := fitting(recent, p.cache.CacheBytes()/prefetchShare)
	p.pinOnly(chosen, snapshot)
	defer p.reportMissing(recent)
	for _, f := range chosen {
		fetched, err := p.download(ctx, f)
		p.fetched.Add(float64(fetched))
		if err != nil {
			failed = fmt.Errorf("fetch object %s: %w", f.Name, err)
		}
		affectsAllFiles := err != nil && (ctx.Err() != nil || p.cache.disk.failing.Load())
		mayHaveNewerFiles := fetched > 0 && p.catalog.Snapshot() != snapshot
		if affectsAllFiles || mayHaveNewerFiles {
			break
		}
	}
	return failed
}

// recentFiles returns the files of at most a day that have samples within window of now, newest first.
func recentFiles(snapshot *manifest.Snapshot, now time.Time, window time.Duration) (files []*manifest.File) {
	for _, t := range snapshot.Tenants() {
		for _, kind := range snapshot.Kinds(t) {
			files = append(files, snapshot.Files(t, kind, now.Add(-window).UnixMilli(), now.Add(window).UnixMilli())...)
		}
	}
	files = slices.DeleteFunc(files, func(f *manifest.File) bool { return f.Days > 1 })
	slices.SortFunc(files, func(a, b *manifest.File) int { return cmp.Or(cmp.Compare(b.MaxT, a.MaxT), cmp.Compare(b.ID, a.ID)) })
	return files
}

// fitting returns the files that fit in a budget, in order. A large file does not exclude the smaller ones after it.
func fitting(files []*manifest.File, budget int64) (chosen []*manifest.File) {
	for _, f := range files {
		if f.Size <= budget {
			chosen = append(chosen, f)
			budget -= f.Size
		}
	}
	return chosen
}

// pinOnly pins some files and releases the others. Live files stay as ordinary entries. Compacted ones do not wait for Sweep,
// because they would displace what queries have read.
func (p *Prefetcher) pinOnly(files []*manifest.File, snapshot *manifest.Snapshot) {
	released := p.pinned
	p.pinned = make(map[string]pinnedFile, len(files))
	for _, f := range files {
		pin, ok := released[f.Name]
		if !ok {
			pin = pinnedFile{f, p.cache.Pin(f.Name, f.Size)}
		}
		p.pinned[f.Name] = pin
		delete(released, f.Name)
	}
	for name, pin := range released {
		pin.unpin()
		if !snapshot.Has(pin.file) {
			p.cache.disk.dropUnlessPinned(fileName(name))
		}
	}
}

// download fetches what the cache lacks of a file. Unlike Bucket.File, it makes one request at a time, which leaves the
// bandwidth to queries and flushes, and it cancels that request when ctx ends.
func (p *Prefetcher) download(ctx context.Context, f *manifest.File) (fetched int64, err error) {
	b := p.cache
	if b.Has(f.Name) {
		if _, err := os.Stat(b.disk.path(fileName(f.Name), dataSuffix)); err == nil {
			return 0, nil
		}
		b.Drop(f.Name) // The directory was emptied.
	}
	e := b.disk.entry(f.Name, f.Size)
	for next := 0; next < len(e.states); {
		there, request, mine := e.plan(next, len(e.states)-1, false)
		if request == nil {
			next = there + 1
			continue
		}
		next = request.first + (len(request.data)+chunkBytes-1)/chunkBytes
		if mine {
			e.endStream(next)
			b.fetch(ctx, f.Name, e, request)
		}
		select {
		case <-request.done:
		case <-ctx.Done():
			return fetched, ctx.Err()
		}
		if err := cmp.Or(request.err, request.kept); err != nil {
			return fetched, err
		}
		if mine {
			fetched += int64(len(request.data))
		}
	}
	return fetched, nil
}

func (p *Prefetcher) reportMissing(recent []*manifest.File) {
	var bytes int64
	for _, f := range recent {
		if !p.cache.Has(f.Name) {
			bytes += f.Size
		}
	}
	p.missing.Set(float64(bytes))
}
