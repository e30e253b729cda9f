package queryable

import (
	"encoding/binary"
	"math"
	"math/bits"
)

// This file writes the XOR chunks of the Prometheus TSDB format from whole columns.
//
// A chunk starts with the number of samples, the first timestamp and value, and the distance to the second timestamp. The
// rest is a stream of bits: each timestamp as the change of that distance, and each value as its XOR with the previous one.

// appendXORChunk appends a chunk of 1 to 65,535 samples.
func appendXORChunk(b []byte, times []int64, values []float64) []byte {
	previous := math.Float64bits(values[0])
	b = binary.BigEndian.AppendUint16(b, uint16(len(times)))
	b = binary.AppendVarint(b, times[0])
	b = binary.BigEndian.AppendUint64(b, previous)
	if len(times) == 1 {
		return b
	}
	distance := times[1] - times[0]
	w := bitWriter{bytes: binary.AppendUvarint(b, uint64(distance))}

	// The window is the part of an XOR that is written. It stays while it covers all the bits that are set. No XOR fits the first.
	leading, trailing := uint(64), uint(64)
	for i := 1; i < len(times); i++ {
		if i > 1 {
			next := times[i] - times[i-1]
			if next == distance {
				w.write(0, 1)
			} else {
				w.writeDistanceChange(next - distance)
				distance = next
			}
		}
		value := math.Float64bits(values[i])
		xor := value ^ previous
		previous = value
		if xor == 0 {
			w.write(0, 1)
			continue
		}
		before, after := min(uint(bits.LeadingZeros64(xor)), 1<<5-1), uint(bits.TrailingZeros64(xor))
		if before >= leading && after >= trailing {
			w.write(0b10, 2)
		} else {
			leading, trailing = before, after
			width := (64 - leading - trailing) % 64 // 0 stands for 64.
			w.write(0b11<<11|uint64(leading)<<6|uint64(width), 2+5+6)
		}
		w.write(xor>>trailing, 64-leading-trailing)
	}
	return w.padded()
}

// distanceChangeWidths are the sizes that a change can have, apart from 0 and 64 bits. The n-th has a prefix of n ones and a zero.
var distanceChangeWidths = [...]uint{14, 17, 20}

// writeDistanceChange writes a change that is not 0.
func (w *bitWriter) writeDistanceChange(change int64) {
	for i, width := range distanceChangeWidths {
		if half := int64(1) << (width - 1); -half < change && change <= half { // Unlike two's complement, it includes the upper end.
			prefixBits := uint(i) + 2
			w.write((1<<prefixBits-2)<<width|uint64(change)&(1<<width-1), prefixBits+width)
			return
		}
	}
	w.write(0b1111, 4)
	w.write(uint64(change), 64)
}

// bitWriter appends bits to bytes, the most significant first.
type bitWriter struct {
	bytes   []byte
	pending uint64 // Filled from the top.
	used    uint   // Bits of pending; less than 64.
}

// write appends v as 1 to 64 bits. Its higher bits must be 0.
func (w *bitWriter) write(v uint64, n uint) {
	v <<= 64 - n
	w.pending |= v >> w.used
	w.used += n
	if w.used >= 64 {
		w.bytes = binary.BigEndian.AppendUint64(w.bytes, w.pending)
		w.used -= 64
		w.pending = v << (n - w.used)
	}
}

// padded returns the bytes, with zeros after the last bit.
func (w *bitWriter) padded() []byte {
	return binary.BigEndian.AppendUint64(w.bytes, w.pending)[:len(w.bytes)+int(w.used+7)/8]
}
