// Package lru keeps cache entries in order of use and counts their bytes.
//
// The common libraries do not fit. hashicorp/golang-lru limits the number of entries, not their size. Ristretto and Otter
// choose what to admit and evict in the background, so they can exceed their limit, and can drop an entry that was just added.
package lru

import (
	"container/list"
	"iter"
)

// Cache maps keys to values that each have a size in bytes. The zero value is an empty cache.
//
// It is not safe for concurrent use, and evicts only when asked to. That lets its owner hold one lock for the cache and for
// whatever goes with an entry, such as a file on disk.
type Cache[K comparable, V any] struct {
	entries map[K]*list.Element
	recent  list.List // Of *entry, most recently used first.
	bytes   int64
}

type entry[K comparable, V any] struct {
	key   K
	value V
	bytes int64
}

// Len returns the number of entries.
func (c *Cache[K, V]) Len() int { return len(c.entries) }

// Bytes returns the total size of the entries.
func (c *Cache[K, V]) Bytes() int64 { return c.bytes }

// Get returns the value of a key, or the zero value, and marks the entry as the most recently used.
func (c *Cache[K, V]) Get(key K) (value V) {
	e := c.entries[key]
	if e == nil {
		return value
	}
	c.recent.MoveToFront(e)
	return e.Value.(*entry[K, V]).value
}

// Peek is like Get, but does not count as a use.
func (c *Cache[K, V]) Peek(key K) (value V) {
	e := c.entries[key]
	if e == nil {
		return value
	}
	return e.Value.(*entry[K, V]).value
}

// Size returns the size of an entry, or 0 if there is none. This does not count as a use.
func (c *Cache[K, V]) Size(key K) int64 {
	e := c.entries[key]
	if e == nil {
		return 0
	}
	return e.Value.(*entry[K, V]).bytes
}

// OldestFirst yields the values, starting with the least recently used. The caller may remove the current entry.
func (c *Cache[K, V]) OldestFirst() iter.Seq[V] {
	return func(yield func(V) bool) {
		for e := c.recent.Back(); e != nil; {
			value := e.Value.(*entry[K, V]).value
			e = e.Prev()
			if !yield(value) {
				return
			}
		}
	}
}

// Put adds or replaces an entry, which becomes the most recently used.
func (c *Cache[K, V]) Put(key K, value V, bytes int64) {
	if c.entries == nil {
		c.entries = map[K]*list.Element{}
	}
	c.Remove(key)
	c.entries[key] = c.recent.PushFront(&entry[K, V]{key, value, bytes})
	c.bytes += bytes
}

// Grow adds delta, which may be negative, to the size of an entry if it exists. This does not count as a use.
func (c *Cache[K, V]) Grow(key K, delta int64) {
	if e := c.entries[key]; e != nil {
		e.Value.(*entry[K, V]).bytes += delta
		c.bytes += delta
	}
}

// Remove removes an entry if it exists.
func (c *Cache[K, V]) Remove(key K) {
	if e := c.entries[key]; e != nil {
		c.remove(e)
	}
}

// RemoveFunc removes the entries whose keys match.
func (c *Cache[K, V]) RemoveFunc(match func(K) bool) {
	for key, e := range c.entries {
		if match(key) {
			c.remove(e)
		}
	}
}

// Evict removes the least recently used entries until the rest has at most limit bytes.
func (c *Cache[K, V]) Evict(limit int64) {
	for c.bytes > limit && c.Len() > 0 {
		c.remove(c.recent.Back())
	}
}

func (c *Cache[K, V]) remove(e *list.Element) {
	removed := c.recent.Remove(e).(*entry[K, V])
	delete(c.entries, removed.key)
	c.bytes -= removed.bytes
}
