package cache

import (
	"cmp"
	"context"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/manifest"
)

const sweepInterval = 30 * time.Minute

// Sweep removes the copies of files that have left the catalog, until ctx ends. Garbage collection does that only on its own
// node, so deleted data would stay on the others until their caches are full.
//
// A copy is removed when two consecutive sweeps find it unlisted. That spares the files that are about to be committed, and those
// that a running query reads. Removing one too early only costs a download.
func (b *Bucket) Sweep(ctx context.Context, c Catalog) {
	var unlisted map[*entry]bool
	for {
		if snapshot := c.Snapshot(); snapshot.Version() > 0 { // Otherwise the catalog may not have been read yet.
			unlisted = b.disk.sweep(snapshot, unlisted)
		}
		if work.Sleep(ctx, sweepInterval) != nil {
			return
		}
	}
}

// sweep returns the entries that a snapshot does not list, and removes those that the previous sweep has returned too.
func (d *disk) sweep(snapshot *manifest.Snapshot, previous map[*entry]bool) (unlisted map[*entry]bool) {
	live := make(map[string]bool, snapshot.Len())
	for f := range snapshot.All() {
		live[fileName(f.Name)] = true
	}
	unlisted = map[*entry]bool{}
	d.mu.Lock()
	for e := range d.entries.OldestFirst() {
		if !live[cmp.Or(e.source, e.file)] {
			unlisted[e] = true
		}
	}
	d.mu.Unlock()
	for e := range unlisted {
		if previous[e] {
			d.dropUnlessPinned(e.file)
		}
	}
	return unlisted
}

func (d *disk) dropUnlessPinned(file string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if e := d.entries.Peek(file); e != nil && d.pins[file] == 0 {
		d.dropLocked(e)
	}
}
