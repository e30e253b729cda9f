package remote

import (
	"slices"
	"strings"
)

// This file has memory that serves one request after the other: for keys that are put
// together and for texts that come with every request.
//
// Concurrency: an arena and an interner are used by one goroutine at a time.

// arena hands out byte slices that stay where they are until reset. Its blocks
// are kept for the next request.
type arena struct {
	Blocks  [][]byte // As long as they are in use.
	current int      // Index of the block in use.
	reserve func(int64) error
}

// arenaBlock is the least size of a block, in bytes.
const arenaBlock = 64 << 10

// Reset takes all slices back. reserve is asked before each block is used.
func (a *arena) Reset(reserve func(int64) error) {
	for i := range a.Blocks {
		a.Blocks[i] = a.Blocks[i][:0]
	}
	a.current, a.reserve = -1, reserve
}

// Take returns an empty slice of capacity n.
func (a *arena) Take(n int) ([]byte, error) {
	if a.current < 0 || cap(a.Blocks[a.current])-len(a.Blocks[a.current]) < n {
		if err := a.next(n); err != nil {
			return nil, err
		}
	}
	b := a.Blocks[a.current]
	from := len(b)
	a.Blocks[a.current] = b[:from+n]
	return b[from : from : from+n], nil
}

// next moves on to a block with space for n bytes.
func (a *arena) next(n int) error {
	a.current++
	if a.current == len(a.Blocks) {
		a.Blocks = append(a.Blocks, nil)
	}
	size := max(n, cap(a.Blocks[a.current]), arenaBlock)
	if err := a.reserve(int64(size)); err != nil {
		a.current--
		return err
	}
	a.Blocks[a.current] = slices.Grow(a.Blocks[a.current], size)
	return nil
}

// Size is the memory held, in bytes.
func (a *arena) Size() int {
	n := 0
	for _, b := range a.Blocks {
		n += cap(b)
	}
	return n
}

// interner keeps one string for equal bytes, so that a text which comes with
// every request is allocated once.
type interner struct {
	known map[string]string
	bytes int
}

// maxInterned bounds the bytes of kept texts; beyond it the interner forgets
// them all.
const maxInterned = 1 << 20

// Text returns b as a string, with U+FFFD for what is no UTF-8.
func (n *interner) Text(b []byte) string {
	if s, ok := n.known[string(b)]; ok {
		return s
	}
	if n.known == nil {
		n.known = make(map[string]string)
	}
	s := strings.ToValidUTF8(string(b), "\uFFFD")
	n.known[string(b)] = s
	n.bytes += len(s) + 64 // The map's own share, about.
	return s
}

// Trim forgets all texts if they have become too many.
func (n *interner) Trim() {
	if n.bytes > maxInterned {
		n.known, n.bytes = nil, 0
	}
}
