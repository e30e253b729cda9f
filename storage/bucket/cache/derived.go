package cache

import (
	"os"
	"path/filepath"
)

// This file caches files that were computed from an object. They count against the limit and are evicted like any other entry.
// They are removed with their object, so that deleted data does not stay on the disk. They have no checksum file, so the next
// start removes them too.

// maxDerived bounds the memory and the inodes for these files, which can be tiny.
const maxDerived = 10_000

func derivedName(object, key string) string { return fileName(object + "\x00" + key) }

// PutDerived caches a hard link to the file at path, with a description for later readers. key identifies how the file was
// computed from the object. A failure only means that it has to be computed again.
func (b *Bucket) PutDerived(object, key, path string, size int64, description any) {
	d := b.disk
	e := &entry{file: derivedName(object, key), size: size, source: fileName(object), description: description}
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.entries.Peek(e.file); old != nil {
		d.dropLocked(old)
	}
	if size > d.limit {
		return
	}
	to := d.path(e.file, dataSuffix)
	if os.MkdirAll(filepath.Dir(to), 0o755) != nil || os.Link(path, to) != nil {
		d.metrics.failures.Inc()
		return
	}
	if d.derived[e.source] == nil {
		d.derived[e.source] = map[*entry]bool{}
	}
	d.derived[e.source][e] = true
	d.derivedOrder.Put(e.file, e, 0)
	d.addLocked(e, size)
	for oldest := range d.derivedOrder.OldestFirst() {
		if d.derivedOrder.Len() <= d.maxDerived {
			break
		}
		d.dropLocked(oldest)
	}
}

// unlistDerivedLocked does nothing unless e is from PutDerived.
func (d *disk) unlistDerivedLocked(e *entry) {
	d.derivedOrder.Remove(e.file)
	delete(d.derived[e.source], e)
	if len(d.derived[e.source]) == 0 {
		delete(d.derived, e.source)
	}
}

// Derived returns the path and description of a file from PutDerived, or a nil description if it is not cached. The file may be
// removed at any time, and the cache does not verify its contents.
func (b *Bucket) Derived(object, key string) (path string, description any) {
	d := b.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.entries.Get(derivedName(object, key))
	if e == nil {
		return "", nil
	}
	d.derivedOrder.Get(e.file)
	return d.path(e.file, dataSuffix), e.description
}
