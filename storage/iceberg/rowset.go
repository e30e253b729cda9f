package iceberg

import (
	"encoding/binary"
	"io"
	"math/bits"
)

// chunkRows is the number of rows for which a rowSet allocates memory at a time.
const chunkRows = 1 << 15

// rowSet is a set of row positions in a file. It needs at most one bit per row. The zero value is empty.
type rowSet struct {
	chunks []*[chunkRows / 64]uint64
	count  int64
}

// add adds the rows from from up to, but not including, to.
func (s *rowSet) add(from, to int64) {
	for from < to {
		i := int(from / chunkRows)
		for len(s.chunks) <= i {
			s.chunks = append(s.chunks, nil)
		}
		if s.chunks[i] == nil {
			s.chunks[i] = new([chunkRows / 64]uint64)
		}
		n := min(to-from, 64-from%64)
		word, mask := &s.chunks[i][from%chunkRows/64], ^uint64(0)>>(64-n)<<(from%64)
		s.count += int64(bits.OnesCount64(mask &^ *word))
		*word |= mask
		from += n
	}
}

// all yields the rows in ascending order.
func (s *rowSet) all(yield func(int64) bool) {
	for i, chunk := range s.chunks {
		if chunk == nil {
			continue
		}
		for j, word := range chunk {
			for ; word != 0; word &= word - 1 {
				if !yield(int64(i)*chunkRows + int64(j*64+bits.TrailingZeros64(word))) {
					return
				}
			}
		}
	}
}

// hash writes bytes that identify the set.
func (s *rowSet) hash(w io.Writer) {
	var buf []byte
	for i, chunk := range s.chunks {
		if chunk == nil {
			continue
		}
		buf = binary.AppendUvarint(buf[:0], uint64(i))
		for _, word := range chunk {
			buf = binary.LittleEndian.AppendUint64(buf, word)
		}
		_, _ = w.Write(buf) // A hash cannot fail.
	}
}
