package head

import (
	"sync"
	"sync/atomic"
	"unsafe"
)

const (
	unitBytes = 32 // The size of a chunk is a multiple of this.
	pageUnits = 1024
)

type arenaPage [pageUnits * unitBytes / 8]uint64

// arena hands out chunks by number, from 1. They never move. It is the memory of one generation and
// is freed with it.
type arena struct {
	pages atomic.Pointer[[]*arenaPage]

	mu   sync.Mutex // Guards used, and changes of pages.
	used uint32     // Units.
}

func (a *arena) newChunk(t int64, units uint8) (n uint32, c *chunk) {
	a.mu.Lock()
	if left := -a.used % pageUnits; left < uint32(units) {
		var list []*arenaPage
		if old := a.pages.Load(); old != nil {
			list = *old
		}
		list = append(list, new(arenaPage)) // Readers of a shorter list never see the new element.
		a.pages.Store(&list)
		a.used += left
	}
	n = a.used + 1
	a.used += uint32(units)
	a.mu.Unlock()
	c = a.chunk(n)
	c.base, c.units = t, units
	return n, c
}

// chunk needs no lock. It does not index the page, because Go's nil check would cost another cache miss.
func (a *arena) chunk(n uint32) *chunk {
	page := (*a.pages.Load())[(n-1)/pageUnits]
	return (*chunk)(unsafe.Add(unsafe.Pointer(page), (n-1)%pageUnits*unitBytes))
}
