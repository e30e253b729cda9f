package head

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/prometheus/prometheus/tsdb/record"
)

// A series starts with short chunks and moves on to longer ones while its samples arrive in order, so that little
// memory is wasted however many samples it gets. The capacity of every chunk is a multiple of shortChunk.
const (
	shortChunk    = 16 // Floats in any order.
	longChunk     = 64 // Floats in time order.
	constantChunk = 80 // Floats in time order that have the same value, which is stored once.

	// maxInterval is the longest time between two floats of a long or constant chunk whose pace is not steady.
	maxInterval = math.MaxUint16
)

// chunk is the header of a part of one series, in the order of arrival. Its floats follow it in memory, or it refers to
// a list of histograms in the series. It has no pointers, so the garbage collector does not scan it.
//
// While floats arrive at a steady pace, forwards or backwards in time, their timestamps follow from the first one and
// step. Otherwise the arena stores them: as offsets from base for short chunks, and as intervals for the others.
type chunk struct {
	base      int64  // The earliest time. Of a list: its number in the series.
	maxOffset uint32 // From there to the latest one.
	step      int32
	link      uint32 // The numbers of the series' chunks before and behind it, XORed; 0 is none.
	offsets   uint32 // Where the arena keeps the offsets or intervals, 0 while the pace is steady.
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

func chunkBytes(room uint8) int64 {
	if room == constantChunk {
		return 2 * headBytes // Chunks are allocated in units of headBytes.
	}
	return headBytes + 8*int64(room)
}

func (c *chunk) isList() bool     { return c.room == 0 }
func (c *chunk) isShort() bool    { return c.room == shortChunk }
func (c *chunk) isConstant() bool { return c.room == constantChunk }

// floats returns the stored values: a single one for a constant chunk.
func (c *chunk) floats() []float64 {
	if c.isList() {
		return nil // What follows is not its own, if there is anything.
	}
	n := c.n
	if c.isConstant() {
		n = 1
	}
	return unsafe.Slice((*float64)(unsafe.Add(unsafe.Pointer(c), headBytes)), n)
}

// value returns the value of float i.
func (c *chunk) value(i int) float64 {
	if c.isConstant() {
		i = 0
	}
	return c.floats()[i]
}

// appendValues adds the values of all floats to dst.
func (c *chunk) appendValues(dst []float64) []float64 {
	if !c.isConstant() {
		return append(dst, c.floats()...)
	}
	from, v := len(dst), c.value(0)
	dst = slices.Grow(dst, int(c.n))[:from+int(c.n)]
	for i := from; i < len(dst); i++ {
		dst[i] = v
	}
	return dst
}

// allEqual reports whether every float has the same bits as v.
func (c *chunk) allEqual(v float64) bool {
	for _, other := range c.floats() {
		if math.Float64bits(other) != math.Float64bits(v) {
			return false
		}
	}
	return true
}

func (c *chunk) minT() int64 { return c.base }
func (c *chunk) maxT() int64 { return c.base + int64(c.maxOffset) }

// fits reports whether a float can be appended.
func (c *chunk) fits(s *record.RefSample) bool {
	switch {
	case c.n == c.room: // Also of a list.
		return false
	case c.isShort():
		return max(s.T, c.maxT())-min(s.T, c.base) <= math.MaxUint32
	}
	return c.keepsPace(s) && (!c.isConstant() || c.allEqual(s.V))
}

// keepsPace reports whether a long or constant chunk can store the timestamp of s after those of c.
func (c *chunk) keepsPace(s *record.RefSample) bool {
	switch interval := s.T - c.maxT(); {
	case interval <= 0 || !c.sorted || c.starts != 0 || s.ST != 0:
		return false
	case c.offsets == 0 && interval == int64(c.step):
		return interval*constantChunk <= math.MaxUint32
	default:
		return interval <= maxInterval && c.step <= maxInterval
	}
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
	if c.offsets == 0 || !c.isShort() {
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
	mu        sync.Mutex // Guards the taking of more.
	chunks    pages[chunk]
	offsets   pages[[shortChunk]uint32]
	intervals pages[[shortChunk]uint16]
	starts    pages[[shortChunk]int64]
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
		grown = a.keepOffsets(c)
	}
	if s.T < c.base {
		a.rebase(c, s.T)
	}
	offset := uint32(s.T - c.base)
	switch {
	case c.offsets == 0:
	case c.isShort():
		a.offsets.get(c.offsets)[c.n] = offset
	default:
		a.intervalsOf(c)[c.n] = uint16(offset - c.maxOffset)
	}
	c.maxOffset = max(c.maxOffset, offset)
	c.n++
	values := c.floats()
	values[len(values)-1] = s.V
	return grown
}

// intervalsOf returns the time before each float of a long or constant chunk whose pace is not steady. The first is 0.
func (a *arena) intervalsOf(c *chunk) []uint16 {
	return unsafe.Slice((*uint16)(unsafe.Pointer(a.intervals.get(c.offsets))), c.room)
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

// keepOffsets writes down the offsets or intervals of a chunk's floats, and returns the bytes of memory that it took.
func (a *arena) keepOffsets(c *chunk) (grown int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !c.isShort() {
		c.offsets, _ = a.intervals.take(uint32(c.room / shortChunk))
		intervals := a.intervalsOf(c)[1:c.n]
		for i := range intervals {
			intervals[i] = uint16(c.step)
		}
		return 2 * int64(c.room)
	}
	n, offsets := a.offsets.take(1)
	for i := range int64(c.n) {
		offsets[i] = uint32(c.first() + i*int64(c.step) - c.base)
	}
	c.offsets = n
	return offsetsBytes
}

// appendTimes adds the times of a chunk's floats to dst.
func (a *arena) appendTimes(dst []int64, c *chunk) []int64 {
	from, n := len(dst), int(c.n)
	dst = slices.Grow(dst, n)[:from+n]
	times := dst[from:]
	switch {
	case c.offsets == 0:
		t, step := c.first(), int64(c.step)
		for i := range times {
			times[i] = t
			t += step
		}
	case c.isShort():
		for i, o := range a.offsets.get(c.offsets)[:n] {
			times[i] = c.base + int64(o)
		}
	default:
		t := c.base
		for i, interval := range a.intervalsOf(c)[:n] {
			t += int64(interval)
			times[i] = t
		}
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
