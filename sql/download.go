package sql

import (
	"errors"

	"herringbone/internal/human"
	"herringbone/sql/plan"
	"herringbone/storage/series"
)

// This file reserves disk space for the whole files that a statement needs from an object store.

// pin is a file that a statement holds in the object cache.
type pin struct {
	bytes    int64
	download bool // It was not fully cached.
	unpin    func()
}

// pinnedBytes returns the size of the statement's whole files, and of those that had to be downloaded.
func (q *query) pinnedBytes() (all, downloads int64) {
	for _, p := range q.pins {
		all += p.bytes
		if p.download {
			downloads += p.bytes
		}
	}
	return all, downloads
}

// pin holds the files of sources in the object cache until the statement has ended, and reserves the disk space for them. All are
// pinned before any is downloaded, so that a statement that cannot fit fails at once. After an error, none of them is pinned.
func (q *query) pin(sources []*plan.Source) error {
	cache, d := q.engine.opts.Cache, q.engine.disk
	if cache == nil {
		return nil
	}
	d.mu.Lock() // Other statements must not count pins that may yet be undone.
	defer d.mu.Unlock()
	var added []string
	downloads := false
	for _, s := range sources {
		if _, ok := q.pins[s.File.ID]; ok {
			continue
		}
		unpin := cache.Pin(s.File.Name, s.File.Size)
		p := pin{bytes: s.File.Size, download: !cache.Has(s.File.Name), unpin: unpin}
		q.pins[s.File.ID] = p
		added = append(added, s.File.ID)
		downloads = downloads || p.download
	}
	cacheMayGrow := downloads || len(added) > 0 && cache.Usage().Overflows
	if !cacheMayGrow {
		return nil
	}
	err := q.checkDownloadsLocked()
	if err != nil {
		for _, id := range added {
			q.unpin(id)
		}
	}
	return err
}

func (q *query) unpin(id string) {
	if p, ok := q.pins[id]; ok {
		p.unpin()
		delete(q.pins, id)
	}
}

// checkDownloads returns an error unless the pinned files still fit on the disk, which other writers may have filled since pin.
func (q *query) checkDownloads() error {
	q.engine.disk.mu.Lock()
	defer q.engine.disk.mu.Unlock()
	return q.checkDownloadsLocked()
}

// heldByOthersLocked returns the disk space of other statements' claims, extracts and pins. This one must not be writing extracts.
func (q *query) heldByOthersLocked() int64 {
	d := q.engine.disk
	held := d.claimed - q.spillBytes + d.extracted.Load() - q.extracted.Load()
	if d.cache != nil {
		own, _ := q.pinnedBytes()
		held += d.cache.Usage().Pinned - own
	}
	return held
}

func (q *query) checkDownloadsLocked() error {
	cache, d := q.engine.opts.Cache, q.engine.disk
	all, downloads := q.pinnedBytes()
	usage := cache.Usage()
	err := d.makeRoomLocked(0, diskUse{small: downloads <= smallBytes && !usage.Overflows})
	var full *diskFullError
	if !errors.As(err, &full) {
		return err
	}
	if full.lacking <= q.heldByOthersLocked() {
		return series.Errorf(errNoDiskSpace, "the query needs %s of files on the local disk, but other SQL queries are using the free space; try again", human.Bytes(all))
	}
	class := series.ErrLimit
	if all <= cache.CacheBytes() { // The statement is not too large: the node lacks the space that it is configured to use.
		class = errNoDiskSpace
	}
	return series.Errorf(class, "the query needs %s of files on the local disk, which lacks %s after leaving %s free for the WAL and flushes: "+
		`add space, query a downsampled table such as "metric@1h", scan the Iceberg tables with an external engine, or %s`,
		human.Bytes(all), human.Bytes(full.lacking), human.Bytes(full.headroom), readLessAdvice)
}
