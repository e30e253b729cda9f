package remote

import (
	"hash/maphash"
	"math/bits"
)

// slots has a hash of the series and timestamp of each sample of a write. Unless two are equal, the write has no conflict, and
// the exact search for one, which parses every sample's labels again, is not needed.
type slots []uint64

// hashOfTag hashes one encoded label. The hash of a line's tags is the sum of theirs, because tags can be in any order.
func hashOfTag(encoded []byte) uint64 { return maphash.Bytes(slotSeed, encoded) }

var slotSeed = maphash.MakeSeed()

// hashOfLine returns what the slots of a line's fields have in common.
func hashOfLine(tags uint64, t int64) uint64 { return mixHashes(tags, uint64(t)) }

func mixHashes(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a^0x9e3779b97f4a7c15, b^0xc2b2ae3d27d4eb4f)
	return hi ^ lo
}

func (s *slots) add(line uint64, metric []byte) {
	*s = append(*s, line+maphash.Bytes(slotSeed, metric))
}

// slotBytes bounds the memory of a sample in slots and in the table of mayRepeat, with its fraction.
const slotBytes = 56

// mayRepeat reports whether two hashes may be equal. A Go map would cost as much as decoding the samples.
func (s slots) mayRepeat() bool {
	const maxProbes = 64 // So that no input makes this quadratic.
	table := make([]uint64, 2<<bits.Len(uint(len(s))))
	mask := uint64(len(table) - 1)
	for _, h := range s {
		at, h := h&mask, h|1<<63 // 0 marks a free entry.
		for probes := 0; table[at] != 0; probes, at = probes+1, (at+1)&mask {
			if table[at] == h || probes == maxProbes {
				return true
			}
		}
		table[at] = h
	}
	return false
}
