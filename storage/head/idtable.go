package head

import (
	"sync"
	"sync/atomic"
)

// pageSize is the number of entries of a page. IDs are given in order, so the
// series that one sender writes share pages.
const pageSize = 4096

// idTable finds entries by the ID of a series. Get needs no lock. IDs that are not
// used take no memory but where others of their page are.
type idTable[T any] struct {
	mu    sync.Mutex // Held by who changes something. Guards live.
	live  []int32    // Entries of each page.
	pages atomic.Pointer[[][]atomic.Pointer[T]]
}

// firstEntries is the size of the first page: a node may have thousands of tenants with few series.
const firstEntries = 32

// Get returns the entry of id, nil if there is none.
func (t *idTable[T]) Get(id uint64) *T {
	if p, i := t.page(id), id%pageSize; i < uint64(len(p)) {
		return p[i].Load()
	}
	return nil
}

func (t *idTable[T]) page(id uint64) []atomic.Pointer[T] {
	pages := t.pages.Load()
	if pages == nil || id/pageSize >= uint64(len(*pages)) {
		return nil
	}
	return (*pages)[id/pageSize]
}

// Set puts the entry of an ID, unless it has one, and returns the bytes of memory that
// it took.
func (t *idTable[T]) Set(id uint64, entry *T) (bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n, i, p := int(id/pageSize), int(id%pageSize), t.page(id)
	if i >= len(p) {
		size := pageSize
		if n == 0 {
			size = min(pageSize, max(firstEntries, 2*len(p), i+1))
		}
		grown := make([]atomic.Pointer[T], size) // Readers may still have the old one.
		for j := range p {
			grown[j].Store(p[j].Load())
		}
		bytes = int64(size-len(p)) * 8
		grown[i].Store(entry)
		t.putPage(n, grown)
	} else if !p[i].CompareAndSwap(nil, entry) {
		return 0
	}
	t.live[n]++
	return bytes
}

// Remove takes the entry of an ID away, and returns the bytes of memory that this
// gives back.
func (t *idTable[T]) Remove(id uint64) (bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n, i, p := int(id/pageSize), int(id%pageSize), t.page(id)
	if i >= len(p) || p[i].Swap(nil) == nil {
		return 0
	}
	if t.live[n]--; t.live[n] > 0 {
		return 0
	}
	t.putPage(n, nil)
	return int64(len(p)) * 8
}

// putPage is for those that hold t.mu. Readers keep the list that they have: it is
// copied, which is 24 bytes for every 4,096 IDs.
func (t *idTable[T]) putPage(n int, p []atomic.Pointer[T]) {
	var list [][]atomic.Pointer[T]
	if old := t.pages.Load(); old != nil {
		list = *old
	}
	copied := make([][]atomic.Pointer[T], max(len(list), n+1))
	copy(copied, list)
	copied[n] = p
	t.live = append(t.live, make([]int32, len(copied)-len(t.live))...)
	t.pages.Store(&copied)
}

// All calls yield with the entries in the order of their IDs.
func (t *idTable[T]) All(yield func(id uint64, entry *T) bool) { t.From(0)(yield) }

// From is All without the entries of IDs below first.
func (t *idTable[T]) From(first uint64) func(yield func(id uint64, entry *T) bool) {
	return func(yield func(id uint64, entry *T) bool) {
		pages := t.pages.Load()
		if pages == nil {
			return
		}
		for n := first / pageSize; n < uint64(len(*pages)); n++ {
			p := (*pages)[n]
			for i := range p {
				id := n*pageSize + uint64(i)
				if e := p[i].Load(); e != nil && id >= first && !yield(id, e) {
					return
				}
			}
		}
	}
}
