package block

import "herringbone/storage/series"

// prefetcher is a file in an object store, where reads that wait for each other add up their latencies.
type prefetcher interface {
	// Prefetch starts to fetch a range in the background, and returns the number of bytes that it has requested.
	Prefetch(off, n int64) int64
}

// maxPrefetches is the number of series blocks or page groups that one lookup requests in advance. Longer reads are mostly
// sequential, and the object cache reads ahead of those.
const maxPrefetches = 32

// prefetch requests the first series blocks of the candidates.
func (l *lookup) prefetch() {
	p, remote := l.file.file.File.(prefetcher)
	if !remote || l.root.whole != nil {
		return
	}
	count := 0
	for n := range l.blocks(l.candidates) {
		if count++; count > maxPrefetches {
			return
		}
		if b := &l.root.blocks[n]; l.file.indexes.get(indexKey{l.file.file.Name, b.offset}) == nil {
			p.Prefetch(b.offset, int64(b.size))
		}
	}
}

// PrefetchPages requests the pages of some series in minT … maxT, if the file is in an object store and they are few. reads
// may be nil.
func (r *Reader) PrefetchPages(found []Entry, minT, maxT int64, reads *series.Reads) {
	p, remote := r.file.File.(prefetcher)
	if !remote {
		return
	}
	var groups []*Group
	for _, e := range found {
		ref := e.Ref()
		for g := range ref.groups(minT, maxT) {
			if len(groups) > 0 && groups[len(groups)-1].Key == g.Key {
				continue
			}
			if groups = append(groups, g); len(groups) > maxPrefetches {
				return
			}
		}
	}
	if c := r.file.Cache; c != nil {
		groups = c.missing(r.file.Name, groups)
	}
	for _, g := range groups {
		for _, page := range g.Pages {
			reads.Fetched(p.Prefetch(page.Offset, int64(page.Size)))
		}
	}
}
