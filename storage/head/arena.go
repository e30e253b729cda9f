package head

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/prometheus/prometheus/tsdb/record"
)

// Series of a minute's samples and those of hours both waste little: a sample takes 10 bytes in a full short
// chunk, and 8.5 in a long one.
const (
	shortChunk = 16 // Floats. Every chunk has room for a multiple of it.
	longChunk  = 64
)

// chunk is the head of a piece of one series, in the order of arrival. Its floats follow it in memory; or it
// is a list of histograms that the series keeps beside it. Floats mostly come at a
// steady pace, forwards or backwards in time, so their times are the first one and
// multiples of step; others are offsets from base that the arena keeps, of short chunks only. There is no
// pointer in it, so the collector has nothing to follow.
type chunk struct {
	base      int64  // The earliest time. Of a list: its number in the series.
	maxOffset uint32 // From there to the latest one.
	step      int32
	link      uint32 // The numbers of the series' chunks before and behind it, XORed; 0 is none.
	offsets   uint32 // Where the arena keeps the offsets, 0 while the pace is steady.
	starts    uint32 // Where the arena keeps its start timestamps, 0 while there are none.
	room      uint8  // For how many floats; 0: it is a list of histograms.
	n         uint8  // Floats.
	late      bool   // Its first sample was not the newest of the series: see arena.startsBefore.
	sorted    bool   // Times strictly increase.
}

const (
	headBytes    = 32
	offsetsBytes = shortChunk * 4
	startsBytes  = shortChunk * 8
)

func chunkBytes(room uint8) int64 { return headBytes + 8*int64(room) }

func (c *chunk) isList() bool { return c.room == 0 }

// floats are those of the chunk.
func (c *chunk) floats() []float64 {
	if c.isList() {
		return nil // What follows is not its own, if there is anything.
	}
	return unsafe.Slice((*float64)(unsafe.Add(unsafe.Pointer(c), headBytes)), c.room)[:c.n]
}

func (c *chunk) minT() int64 { return c.base }
func (c *chunk) maxT() int64 { return c.base + int64(c.maxOffset) }

// fits reports whether a float can be appended.
func (c *chunk) fits(s *record.RefSample) bool {
	switch {
	case c.n == c.room: // Also of a list.
		return false
	case c.room > shortChunk:
		return c.keepsPace(s)
	}
	return max(s.T, c.maxT())-min(s.T, c.base) <= math.MaxUint32
}

// keepsPace reports whether a float comes as long after the last one of a chunk as that after the one before.
func (c *chunk) keepsPace(s *record.RefSample) bool {
	return c.offsets == 0 && c.starts == 0 && s.ST == 0 && c.step > 0 && s.T == c.maxT()+int64(c.step)
}

// continues reports whether all floats of a full chunk came at a steady pace, which s keeps.
func (c *chunk) continues(s *record.RefSample) bool {
	return !c.isList() && c.n == c.room && c.keepsPace(s) && int64(c.step)*longChunk <= math.MaxUint32
}

// first is the time of the first float while the pace is steady.
func (c *chunk) first() int64 {
	if c.step < 0 {
		return c.maxT()
	}
	return c.base
}

// firstTime is the time of a chunk's first float in the order of arrival.
func (a *arena) firstTime(c *chunk) int64 {
	if c.offsets == 0 {
		return c.first()
	}
	return c.base + int64(a.offsets.get(c.offsets)[0])
}

// startsBefore reports whether c was started before minT with the newest sample of its series. If so, no earlier chunk
// has samples at minT or later.
func (a *arena) startsBefore(c *chunk, minT int64) bool {
	return !c.late && !c.isList() && a.firstTime(c) < minT
}

// arena hands out chunks by number, from 1. It is the memory of one generation and
// is freed with it.
type arena struct {
	mu      sync.Mutex // Guards the taking of more.
	chunks  pages[chunk]
	offsets pages[[shortChunk]uint32]
	starts  pages[[shortChunk]int64]
}

func (a *arena) newChunk(t int64, room uint8) (n uint32, c *chunk) {
	a.mu.Lock()
	n, c = a.chunks.take(uint32(chunkBytes(room) / headBytes))
	a.mu.Unlock()
	c.base, c.room = t, room
	return n, c
}

func (a *arena) newStarts() (n uint32, starts *[shortChunk]int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.starts.take(1)
}

// appendFloat adds one that fits, but for its start timestamp, and returns the bytes of memory that
// it took.
func (a *arena) appendFloat(c *chunk, s record.RefSample) (grown int64) {
	c.sorted = c.n == 0 || c.sorted && s.T > c.maxT()
	if step := s.T - c.base; c.n == 1 && step == int64(int32(step)) {
		c.step = int32(step)
	}
	if c.offsets == 0 && s.T != c.first()+int64(c.n)*int64(c.step) {
		a.keepOffsets(c)
		grown = offsetsBytes
	}
	if s.T < c.base {
		a.rebase(c, s.T)
	}
	offset := uint32(s.T - c.base)
	c.maxOffset = max(c.maxOffset, offset)
	if c.offsets != 0 {
		a.offsets.get(c.offsets)[c.n] = offset
	}
	c.n++
	c.floats()[c.n-1] = s.V
	return grown
}

// rebase makes t, which is before all floats of a chunk, its earliest time.
func (a *arena) rebase(c *chunk, t int64) {
	earlier := uint32(c.base - t)
	if c.offsets != 0 {
		for i := range a.offsets.get(c.offsets)[:c.n] {
			a.offsets.get(c.offsets)[i] += earlier
		}
	}
	c.base, c.maxOffset = t, c.maxOffset+earlier
}

// keepOffsets writes down the offsets of a chunk's floats.
func (a *arena) keepOffsets(c *chunk) {
	a.mu.Lock()
	n, offsets := a.offsets.take(1)
	a.mu.Unlock()
	for i := range int64(c.n) {
		offsets[i] = uint32(c.first() + i*int64(c.step) - c.base)
	}
	c.offsets = n
}

// appendTimes adds the times of a chunk's floats to dst.
func (a *arena) appendTimes(dst []int64, c *chunk) []int64 {
	from, n := len(dst), int(c.n)
	dst = slices.Grow(dst, n)[:from+n]
	times := dst[from:]
	if c.offsets == 0 {
		t, step := c.first(), int64(c.step)
		for i := range times {
			times[i] = t
			t += step
		}
		return dst
	}
	for i, o := range a.offsets.get(c.offsets)[:n] {
		times[i] = c.base + int64(o)
	}
	return dst
}

// pages keeps values that never move. get needs no lock.
type pages[T any] struct {
	list atomic.Pointer[[]*[pageLen]T]
	used uint32
}

const pageLen = 1024

// take returns the first of some values that lie side by side, at most pageLen, and its number, from 1. The next
// ones have the next numbers. Callers take turns.
func (p *pages[T]) take(count uint32) (n uint32, v *T) {
	if left := -p.used % pageLen; left < count {
		var list []*[pageLen]T
		if old := p.list.Load(); old != nil {
			list = *old
		}
		list = append(list, new([pageLen]T)) // Readers of a shorter list never see the new element.
		p.list.Store(&list)
		p.used += left
	}
	n = p.used + 1
	p.used += count
	return n, p.get(n)
}

// get does not index the page: Go would first read its beginning, to see that it is there, and wait for another
// place of memory.
func (p *pages[T]) get(n uint32) *T {
	page := (*p.list.Load())[(n-1)/pageLen]
	return (*T)(unsafe.Add(unsafe.Pointer(page), uintptr((n-1)%pageLen)*unsafe.Sizeof(page[0])))
}
