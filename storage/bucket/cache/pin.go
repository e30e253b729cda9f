package cache

import "slices"

// Has reports whether the cache holds all of an object.
func (b *Bucket) Has(name string) bool {
	b.disk.mu.Lock()
	e := b.disk.entries.Peek(fileName(name))
	b.disk.mu.Unlock()
	if e == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return !slices.Contains(e.states, missing)
}

// Pin exempts an object from eviction until unpin is called, whether or not it is cached yet. It fails if the pinned objects
// would exceed the size of the cache.
//
// A hard link to the result of File keeps the bytes on the disk after an eviction, where nothing would count them. So an object
// must be pinned for as long as it has such a link.
func (b *Bucket) Pin(name string, size int64) (unpin func(), ok bool) {
	d, file := b.disk, fileName(name)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.pins[file] == 0 {
		if d.pinnedBytes+size > d.limit {
			return nil, false
		}
		d.pinnedBytes += size
	}
	d.pins[file]++
	return func() { d.unpin(file, size) }, true
}

func (d *disk) unpin(file string, size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pins[file]--
	if d.pins[file] == 0 {
		delete(d.pins, file)
		d.pinnedBytes -= size
		d.evictLocked(d.limit)
	}
}
