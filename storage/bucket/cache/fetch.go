package cache

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

var _ bucket.Fetcher = (*object)(nil)

// chunksOf returns the first and the last chunk of a range. last is less than first if the range is outside the object.
func (o *object) chunksOf(r bucket.Range) (first, last int) {
	if r.Offset < 0 || r.Size <= 0 || r.End() > o.size {
		return 0, -1
	}
	return int(r.Offset / chunkBytes), int((r.End() - 1) / chunkBytes)
}

// Missing implements bucket.Fetcher. It returns nothing while the cache cannot be written, because the reads would fetch the
// same bytes again.
func (o *object) Missing(ranges []bucket.Range) (requests []bucket.Range) {
	if len(ranges) == 0 || o.copies.disk.failing.Load() {
		return nil
	}
	slices.SortFunc(ranges, func(a, b bucket.Range) int { return cmp.Compare(a.Offset, b.Offset) })
	e := o.copies.disk.entry(o.name, o.size)
	e.mu.Lock()
	defer e.mu.Unlock()
	next := 0 // Earlier chunks have been checked.
	for _, r := range ranges {
		first, last := o.chunksOf(r)
		for i := max(first, next); i <= last; i++ {
			next = i + 1
			if e.states[i] != missing {
				continue
			}
			from, to := e.chunk(i)
			if n := len(requests) - 1; n >= 0 && requests[n].End() == from && requests[n].Size < mostChunks*chunkBytes {
				requests[n].Size += to - from
			} else {
				requests = append(requests, bucket.Range{Offset: from, Size: to - from})
			}
		}
	}
	return requests
}

// Fetch implements bucket.Fetcher.
//
// It waits for a slot before it starts a request. However many queries run, the store's own queue therefore holds none of their
// requests, and an upload waits for at most one of them to end. A query that is cancelled leaves no queued requests behind.
func (o *object) Fetch(ctx context.Context, r bucket.Range) (requested int64, err error) {
	c := o.copies
	e := c.disk.entry(o.name, o.size)
	for first, last := o.chunksOf(r); first <= last; {
		select {
		case c.fetches <- struct{}{}:
		case <-ctx.Done():
			return requested, ctx.Err()
		}
		there, f, mine := e.plan(first, last, false)
		if !mine {
			<-c.fetches
		}
		if f == nil {
			first = there + 1
			continue
		}
		first = f.first + (len(f.data)+chunkBytes-1)/chunkBytes
		if mine {
			requested += int64(len(f.data))
			e.endStream(first)
			c.ahead.running.Go(func() {
				defer func() { <-c.fetches }()
				c.fetch(context.Background(), o.name, e, f) // Other readers may wait for it too.
			})
		}
		series.YieldTurn(ctx)
		select {
		case <-f.done:
		case <-ctx.Done():
			return requested, ctx.Err()
		}
		if f.err != nil {
			return requested, fmt.Errorf("read object %s: %w", o.name, f.err)
		}
	}
	return requested, nil
}

// endStream prevents read-ahead from a chunk on. The caller of Fetch requests all that it needs.
func (e *entry) endStream(chunk int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.streams, chunk)
}
