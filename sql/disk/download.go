package disk

import (
	"errors"

	"herringbone/internal/human"
	"herringbone/storage/manifest"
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
func (a *Account) pinnedBytes() (all, downloads int64) {
	for _, p := range a.pins {
		all += p.bytes
		if p.download {
			downloads += p.bytes
		}
	}
	return all, downloads
}

// Pin holds files in the object cache until the statement has ended, and reserves the disk space for them. All are
// pinned before any is downloaded, so that a statement that cannot fit fails at once. After an error, none of them is pinned.
func (a *Account) Pin(files []*manifest.File) error {
	cache, d := a.disk.cache, a.disk
	if cache == nil {
		return nil
	}
	d.mu.Lock() // Other statements must not count pins that may yet be undone.
	defer d.mu.Unlock()
	var added []string
	downloads := false
	for _, f := range files {
		if _, ok := a.pins[f.ID]; ok {
			continue
		}
		unpin := cache.Pin(f.Name, f.Size)
		p := pin{bytes: f.Size, download: !cache.Has(f.Name), unpin: unpin}
		a.pins[f.ID] = p
		added = append(added, f.ID)
		downloads = downloads || p.download
	}
	cacheMayGrow := downloads || len(added) > 0 && cache.Usage().Overflows
	if !cacheMayGrow {
		return nil
	}
	err := a.checkDownloadsLocked()
	if err != nil {
		for _, id := range added {
			a.Unpin(id)
		}
	}
	return err
}

// Unpin releases a file before the statement ends.
func (a *Account) Unpin(id string) {
	if p, ok := a.pins[id]; ok {
		p.unpin()
		delete(a.pins, id)
	}
}

// CheckDownloads returns an error unless the pinned files still fit on the disk, which other writers may have filled since Pin.
func (a *Account) CheckDownloads() error {
	a.disk.mu.Lock()
	defer a.disk.mu.Unlock()
	return a.checkDownloadsLocked()
}

// heldByOthersLocked returns the disk space of other statements' claims, extracts and pins. This one must not be writing extracts.
func (a *Account) heldByOthersLocked() int64 {
	d := a.disk
	held := d.claimed - a.spillBytes + d.extracts.held.Load() - a.extracted.Load()
	if d.cache != nil {
		own, _ := a.pinnedBytes()
		held += d.cache.Usage().Pinned - own
	}
	return held
}

func (a *Account) checkDownloadsLocked() error {
	cache, d := a.disk.cache, a.disk
	all, downloads := a.pinnedBytes()
	usage := cache.Usage()
	err := d.makeRoomLocked(0, diskUse{small: downloads <= smallBytes && !usage.Overflows})
	full, ok := errors.AsType[*diskFullError](err)
	if !ok {
		return err
	}
	if full.lacking <= a.heldByOthersLocked() {
		return series.Errorf(ErrNoSpace, "the query needs %s of files on the local disk, but other SQL queries are using the free space; try again", human.Bytes(all))
	}
	class := series.ErrLimit
	if all <= cache.CacheBytes() { // The statement is not too large: the node lacks the space that it is configured to use.
		class = ErrNoSpace
	}
	return series.Errorf(class, "the query needs %s of files on the local disk, which lacks %s after leaving %s free for the WAL and flushes: "+
		`add space, query a downsampled table such as "metric@1h", scan the Iceberg tables with an external engine, or %s`,
		human.Bytes(all), human.Bytes(full.lacking), human.Bytes(full.headroom), ReadLessAdvice)
}
