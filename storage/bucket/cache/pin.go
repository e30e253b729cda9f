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

// Pin exempts an object from eviction until unpin is called, whether or not it is cached yet. The pinned objects may exceed the
// size of the cache, so the caller checks with Usage that the disk has room before it downloads them.
//
// A hard link to the result of File keeps the bytes on the disk after an eviction, where nothing would count them. So an object
// must be pinned for as long as it has such a link.
func (b *Bucket) Pin(name string, size int64) (unpin func()) {
	d, file := b.disk, fileName(name)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.pins[file] == 0 {
		d.pinnedBytes += size
		d.pinnedStored += d.entries.Size(file)
	}
	d.pins[file]++
	return func() { d.unpin(file, size) }
}

func (d *disk) unpin(file string, size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pins[file]--
	if d.pins[file] == 0 {
		delete(d.pins, file)
		d.pinnedBytes -= size
		d.pinnedStored -= d.entries.Size(file)
		d.evictAllButLocked(0, d.capacityLocked())
	}
}

// countPinnedLocked records a change in the bytes that are stored of an entry.
func (d *disk) countPinnedLocked(e *entry, delta int64) {
	if d.pins[e.file] > 0 {
		d.pinnedStored += delta
	}
}

// maxWorkingSpace is enough for the pages that several queries fetch ahead.
const maxWorkingSpace = 512 << 20

// workingSpaceLocked returns the space that other readers get while the pinned objects exceed the limit. Without it, whatever they
// fetch would be evicted before they have read it.
func (d *disk) workingSpaceLocked() int64 {
	if d.pinnedBytes <= d.limit {
		return 0
	}
	return min(d.limit/4, maxWorkingSpace)
}

// capacityLocked returns how many bytes the directory may hold now.
func (d *disk) capacityLocked() int64 { return max(d.limit, d.pinnedBytes+d.workingSpaceLocked()) }

// Usage describes the disk space that pins need, in bytes.
type Usage struct {
	Pinned    int64 // The full size of the pinned objects.
	Overflows bool  // They exceed the size of the cache.
	Pending   int64 // What is not on the disk yet of them, and of the working space for other readers.
	Evictable int64 // What Evict can free without adding to Pending.
}

// Usage returns the current usage.
func (b *Bucket) Usage() Usage {
	d := b.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	spare := d.entries.Bytes() - d.pinnedStored - d.workingSpaceLocked()
	return Usage{
		Pinned: d.pinnedBytes, Overflows: d.pinnedBytes > d.limit,
		Pending: d.pinnedBytes - d.pinnedStored + max(-spare, 0), Evictable: max(spare, 0),
	}
}

// Evict removes the least recently used objects that are not pinned, until it has removed some bytes or none is left.
func (b *Bucket) Evict(bytes int64) {
	d := b.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	d.evictAllButLocked(0, d.entries.Bytes()-bytes)
}
