package block

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/singleflight"

	"herringbone/internal/lru"
	"herringbone/storage/block/encoding"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// IndexCache holds the recently used parts of series indexes: roots, series blocks, postings, layouts and resolved selectors. Parts are
// immutable, and stay valid after their eviction. It is safe for concurrent use. A nil IndexCache holds nothing.
type IndexCache struct {
	loading singleflight.Group

	mu    sync.Mutex
	limit int64
	parts lru.Cache[indexKey, indexPart]
}

type indexKey struct {
	file     string
	offset   int64           // Of the part in the file, or one of the constants below.
	selector series.Identity // For selectionOffset.
}

// Offsets of parts that are computed.
const (
	layoutOffset    = -1
	selectionOffset = -2
)

type indexPart interface{ sizeBytes() int64 }

// indexEntryBytes is the cache's own memory for an entry.
const indexEntryBytes = 192

// NewIndexCache returns a cache of at most limit bytes.
func NewIndexCache(limit int64) *IndexCache {
	return &IndexCache{limit: limit}
}

// Bytes returns the size of the cached parts.
func (c *IndexCache) Bytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.parts.Bytes()
}

// Resize changes the limit.
func (c *IndexCache) Resize(limit int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = limit
	c.parts.Evict(limit)
}

// Drop removes the parts of the named files.
func (c *IndexCache) Drop(files map[string]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.parts.RemoveFunc(func(key indexKey) bool { return files[key.file] })
}

// fits reports whether a part of that size could be cached.
func (c *IndexCache) fits(bytes int64) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return bytes <= c.limit
}

// get returns nil unless the part is cached.
func (c *IndexCache) get(key indexKey) indexPart {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.parts.Get(key)
}

// put adds or replaces a part, unless it is larger than the cache.
func (c *IndexCache) put(key indexKey, part indexPart) {
	if c == nil {
		return
	}
	bytes := part.sizeBytes() + indexEntryBytes
	c.mu.Lock()
	defer c.mu.Unlock()
	if bytes > c.limit {
		return
	}
	c.parts.Put(key, part, bytes)
	c.parts.Evict(c.limit)
}

// loadPart calls load and caches its result. Concurrent calls for one key share a load, which therefore must not depend on
// the caller's context.
func loadPart[T indexPart](ctx context.Context, c *IndexCache, key indexKey, load func() (T, error)) (part T, err error) {
	if err := ctx.Err(); err != nil {
		return part, err
	}
	if c == nil {
		return load()
	}
	shared, err, _ := c.loading.Do(fmt.Sprint(key.offset, key.file), func() (any, error) {
		part, err := load()
		if err == nil {
			c.put(key, part)
		}
		return part, err
	})
	if err != nil {
		return part, err
	}
	return shared.(T), nil
}

// reserve takes memory from the budget of the context's query until release is called.
func reserve(ctx context.Context, bytes int64) (release func(), err error) {
	r := budget.ReservationOf(ctx)
	if err := r.Grow(ctx, bytes); err != nil {
		return nil, err
	}
	return func() { r.Shrink(bytes) }, nil
}

// readPart returns a part of a split index from the cache, or reads, verifies and parses it. parse must not keep its argument.
func readPart[T indexPart](ctx context.Context, f *File, at location, parse func(body []byte) (T, error)) (part T, err error) {
	key := indexKey{file: f.file.Name, offset: at.offset}
	if part, ok := f.indexes.get(key).(T); ok {
		return part, nil
	}
	release, err := reserve(ctx, int64(at.raw)*expansion)
	if err != nil {
		return part, err
	}
	defer release()
	return loadPart(ctx, f.indexes, key, func() (part T, err error) {
		p := pageReader{file: &f.file}
		p.open()
		defer p.close()
		p.stored = resize(p.stored, int(at.size))
		crc, err := encoding.Read(f.file.File, f.file.Name, p.stored, at.offset, at.crc, nil)
		if err != nil {
			return part, err
		}
		if crc != at.crc {
			return part, f.corrupt(at.offset, fmt.Errorf("series index: checksum is %08x, expected %08x", crc, at.crc))
		}
		p.body = resize(p.body, int(at.raw)+encoding.Slack)
		body, err := p.inflater.Inflate(p.body, p.stored, int(at.raw))
		if err == nil {
			part, err = parse(body)
		}
		if err != nil {
			return part, f.corrupt(at.offset, fmt.Errorf("series index: %w", err))
		}
		return part, nil
	})
}
