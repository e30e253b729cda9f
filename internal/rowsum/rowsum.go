// Package rowsum computes the checksums of the catalog's rows. They are part of the stored format.
package rowsum

import (
	"encoding/binary"
	"hash/crc32"
)

// Fields collects the fields of a row: texts with their length before them,
// numbers as varints, so that no two lists of fields have the same bytes.
type Fields struct{ Bytes []byte }

// New has space for a usual file.
func New() Fields { return Fields{Bytes: make([]byte, 0, 384)} }

func (c *Fields) Text(values ...string) {
	for _, v := range values {
		c.Bytes = binary.AppendUvarint(c.Bytes, uint64(len(v)))
		c.Bytes = append(c.Bytes, v...)
	}
}

func (c *Fields) Numbers(values ...int64) {
	for _, v := range values {
		c.Bytes = binary.AppendVarint(c.Bytes, v)
	}
}

// Sum is the CRC-32C of what was collected.
func (c *Fields) Sum() uint32 {
	return crc32.Checksum(c.Bytes, crc32.MakeTable(crc32.Castagnoli))
}

// Flag returns the number that stands for b.
func Flag(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
