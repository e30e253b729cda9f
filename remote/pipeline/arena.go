package pipeline

import (
	"slices"
)

// Arena hands out byte slices that stay where they are until reset. Its blocks
// are kept for the next request. It is not safe for concurrent use.
type Arena struct {
	Blocks  [][]byte // As long as they are in use.
	current int      // Index of the block in use.
	reserve func(int64) error
}

// ArenaBlock is the least size of a block, in bytes.
const ArenaBlock = 64 << 10

// Reset takes all slices back. reserve is asked before each block is used.
func (a *Arena) Reset(reserve func(int64) error) {
	for i := range a.Blocks {
		a.Blocks[i] = a.Blocks[i][:0]
	}
	a.current, a.reserve = -1, reserve
}

// Take returns an empty slice of capacity n.
func (a *Arena) Take(n int) ([]byte, error) {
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
func (a *Arena) next(n int) error {
	a.current++
	if a.current == len(a.Blocks) {
		a.Blocks = append(a.Blocks, nil)
	}
	size := max(n, cap(a.Blocks[a.current]), ArenaBlock)
	if err := a.reserve(int64(size)); err != nil {
		a.current--
		return err
	}
	a.Blocks[a.current] = slices.Grow(a.Blocks[a.current], size)
	return nil
}

// Size is the memory held, in bytes.
func (a *Arena) Size() int {
	n := 0
	for _, b := range a.Blocks {
		n += cap(b)
	}
	return n
}
