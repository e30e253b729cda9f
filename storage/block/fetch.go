package block

import (
	"context"
	"fmt"
	"io"
	"iter"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"herringbone/internal/work"
	"herringbone/storage/aggregate"
	"herringbone/storage/bucket"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// This file brings what a query is about to read from an object store into the local cache, with concurrent requests. The
// reads that follow are the same as on a local disk, and still fetch anything that is missing by then.

const (
	// LookupFetchBytes bounds the memory for the running requests of a lookup in one file.
	LookupFetchBytes = 2 << 20
	// pageFetchBytes bounds the memory for the running requests of a PagePlan.
	pageFetchBytes = 64 << 20
	// maxFetchers bounds the goroutines of one fetch. The bucket has its own limit for the requests of all queries.
	maxFetchers = 512
)

// request is one request to the object store.
type request struct {
	file    string
	fetcher bucket.Fetcher
	bucket.Range
}

// appendRequests appends the requests for those parts of some ranges that are not cached.
func (s *source) appendRequests(dst []request, ranges []bucket.Range) []request {
	for _, r := range s.fetcher.Missing(ranges) {
		dst = append(dst, request{s.Name, s.fetcher, r})
	}
	return dst
}

// fetch makes requests, as many at a time as fit in maxBytes and in the query's allowance. reads may be nil.
func fetch(ctx context.Context, requests []request, maxBytes int64, reads *series.Reads) error {
	var total int64
	for _, r := range requests {
		total += r.Size
	}
	if total == 0 {
		return nil
	}
	allowed, release, err := reserveBuffers(ctx, total, maxBytes)
	if err != nil {
		return err
	}
	return work.Wait(ctx, func() error {
		defer release() // Before this call needs a core again, because those who have one may be waiting for memory.
		memory := semaphore.NewWeighted(allowed)
		g, running := errgroup.WithContext(ctx)
		g.SetLimit(maxFetchers)
		for r := range splitRequests(requests, allowed) {
			if memory.Acquire(running, r.Size) != nil {
				break // A request has failed, or the query has ended.
			}
			g.Go(func() error {
				defer memory.Release(r.Size)
				n, err := r.fetcher.Fetch(running, r.Range)
				reads.Fetched(n)
				if err != nil {
					return fmt.Errorf("read %d bytes from %s at offset %d: %w", r.Size, r.file, r.Offset, err)
				}
				return nil
			})
		}
		if err := g.Wait(); err != nil {
			return err
		}
		return ctx.Err()
	})
}

// busyFetchShare is the fraction of its usual memory that a fetch waits for if the node has none to spare.
const busyFetchShare = 32

// reserveBuffers takes memory for running requests of a total size, in whole chunks. It is spare memory, unless there is so little
// of that that the fetch would hardly make progress.
func reserveBuffers(ctx context.Context, total, maxBytes int64) (bytes int64, release func(), err error) {
	memory := budget.ReservationOf(ctx)
	usual := max(budget.Allowance(ctx, maxBytes)/bucket.ChunkBytes, 1)
	chunks := min(usual, (total+bucket.ChunkBytes-1)/bucket.ChunkBytes)
	least := min(chunks, max(usual/busyFetchShare, 1))
	for ; chunks >= least; chunks /= 2 {
		spare := chunks * bucket.ChunkBytes
		if memory.TakeSpare(spare) {
			return spare, func() { memory.ReturnSpare(spare) }, nil
		}
	}
	bytes = least * bucket.ChunkBytes
	release, err = reserve(ctx, bytes)
	return bytes, release, err
}

// splitRequests yields requests of at most size bytes.
func splitRequests(requests []request, size int64) iter.Seq[request] {
	return func(yield func(request) bool) {
		for _, r := range requests {
			for end := r.End(); r.Offset < end; r.Offset += size {
				r.Size = min(size, end-r.Offset)
				if !yield(r) {
					return
				}
			}
		}
	}
}

// fetch brings parts of the index into the cache. It does nothing for a local file.
func (s *source) fetch(ctx context.Context, ranges ...bucket.Range) error {
	if s.fetcher == nil {
		return nil
	}
	return fetch(ctx, s.appendRequests(nil, ranges), LookupFetchBytes, nil)
}

func newSource(r io.ReaderAt, name string, pages *Cache) source {
	fetcher, _ := r.(bucket.Fetcher)
	return source{File: r, fetcher: fetcher, Name: name, Form: &samples, Cache: pages}
}

// Numbers of index parts that are fetched together.
const (
	firstWindow  = 8 // If the reader may stop early.
	windowGrowth = 8
	maxWindow    = 1024
)

// partWindow fetches a sequence of index parts ahead of their reader, in growing windows.
type partWindow struct {
	size int // Of the next window.
	left int // The number of parts that were fetched and have not been read yet.
}

// advance is called before each part is read. rest yields that part and those after it.
func (w *partWindow) advance(ctx context.Context, f *File, rest iter.Seq[location]) error {
	if w.left > 0 {
		w.left--
		return nil
	}
	var ranges []bucket.Range
	count := 0
	for at := range rest {
		if f.indexes.get(indexKey{file: f.file.Name, offset: at.offset}) == nil {
			ranges = append(ranges, bucket.Range{Offset: at.offset, Size: int64(at.size)})
		}
		count++
		if count == w.size {
			break
		}
	}
	w.left, w.size = count-1, min(w.size*windowGrowth, maxWindow)
	return f.file.fetch(ctx, ranges...)
}

// PagePlan collects the pages of some series in any number of files, so that they can be fetched together. It ignores local
// files, and pages that are in memory. The zero value is empty.
type PagePlan struct {
	// MaxBytes, unless it is 0, is the size from which further pages are left to be fetched when they are read.
	MaxBytes int64

	files map[*source]*plannedFile
	order []*source
	bytes int64
}

// plannedFile has the pages of one file in a PagePlan.
type plannedFile struct {
	lastGroup int
	columns   [pageStaleTime + 1][]bucket.Range
}

// Bytes estimates how much of the local cache the pages take.
func (p *PagePlan) Bytes() int64 { return p.bytes }

// AddSamples adds the pages that Scan.Read needs for a series.
func (p *PagePlan) AddSamples(r *Reader, ref Ref, minT, maxT int64) {
	f := p.file(&r.file)
	if f == nil {
		return
	}
	for g := range ref.groups(minT, maxT) {
		if g.Key == f.lastGroup {
			continue
		}
		f.lastGroup = g.Key
		if !r.file.Cache.has(r.file.Name, g.Key, 0) {
			for kind := range g.Pages {
				p.add(f, g, kind)
			}
		}
	}
}

// AddAggregates adds the pages that AggregateScan.Read needs for a series.
func (p *PagePlan) AddAggregates(r *AggregateReader, ref Ref, columns aggregate.Columns, minEnd, maxEnd int64) {
	f := p.file(&r.file)
	if f == nil {
		return
	}
	for g := range ref.bucketGroups(minEnd, maxEnd) {
		if g.Key == f.lastGroup {
			continue
		}
		f.lastGroup = g.Key
		for _, kind := range aggregateKinds(columns) {
			if !r.file.Cache.has(r.file.Name, g.Key, kind) {
				p.add(f, g, kind)
			}
		}
	}
}

// file returns nil for a local file.
func (p *PagePlan) file(s *source) *plannedFile {
	f := p.files[s]
	if f == nil && s.fetcher != nil {
		if p.files == nil {
			p.files = map[*source]*plannedFile{}
		}
		f = &plannedFile{lastGroup: -1}
		p.files[s], p.order = f, append(p.order, s)
	}
	return f
}

// add adds one page. A gap of less than a chunk to the column's previous page would be fetched anyway.
func (p *PagePlan) add(f *plannedFile, g *Group, kind int) {
	page := bucket.Range{Offset: g.Pages[kind].Offset, Size: int64(g.Pages[kind].Size)}
	if page.Size == 0 || p.MaxBytes > 0 && p.bytes >= p.MaxBytes {
		return
	}
	if ranges := f.columns[kind]; len(ranges) > 0 {
		last := &ranges[len(ranges)-1]
		if gap := page.Offset - last.End(); gap >= 0 && gap < bucket.ChunkBytes {
			last.Size += gap + page.Size
			p.bytes += gap + page.Size
			return
		}
	}
	f.columns[kind] = append(f.columns[kind], page)
	p.bytes += page.Size + bucket.ChunkBytes
}

// Fetch brings the pages into the local cache, and counts the requested bytes in reads, which may be nil.
func (p *PagePlan) Fetch(ctx context.Context, reads *series.Reads) error {
	var requests []request
	var ranges []bucket.Range
	for _, s := range p.order {
		ranges = ranges[:0]
		for _, column := range p.files[s].columns {
			ranges = append(ranges, column...)
		}
		requests = s.appendRequests(requests, ranges)
	}
	return fetch(ctx, requests, pageFetchBytes, reads)
}
