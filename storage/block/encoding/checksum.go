package encoding

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"herringbone/storage/series"
)

// This file reads pieces of files whose checksums are recorded elsewhere.

// Castagnoli is the table of CRC-32C, which the processor computes itself.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

// CorruptError says that bytes of a file are damaged or missing. It wraps
// series.ErrCorrupt.
type CorruptError struct {
	File   string
	Offset int64 // Of the damaged piece (tail, page), in bytes from the start.
	What   string
}

// Corrupt makes a CorruptError.
func Corrupt(file string, offset int64, what string) error {
	return &CorruptError{File: file, Offset: offset, What: what}
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("file %s is corrupt at offset %d: %s", e.File, e.Offset, e.What)
}

// Unwrap makes errors.Is(err, series.ErrCorrupt) true.
func (e *CorruptError) Unwrap() error { return series.ErrCorrupt }

// copied is an io.ReaderAt that may answer from a copy. Refresh makes the next ReadAt
// of these bytes read the original. ReadCounted is ReadAt, and returns how many bytes
// were fetched for it.
type copied interface {
	Refresh(off, n int64)
	ReadCounted(p []byte, off int64) (n int, fetched int64, err error)
}

// counted is a copied that counts what is fetched.
type counted struct {
	copied
	reads *series.Reads
}

func (c counted) ReadAt(p []byte, off int64) (int, error) {
	n, fetched, err := c.ReadCounted(p, off)
	c.reads.Fetched(fetched)
	return n, err
}

// Read is ReadAt for bytes of a known CRC-32C. It returns the checksum of what it read:
// if that is another one, neither a copy nor the original has the right bytes. reads
// may be nil.
func Read(r io.ReaderAt, name string, b []byte, off int64, want uint32, reads *series.Reads) (crc uint32, err error) {
	if c, ok := r.(copied); ok && reads != nil {
		r = counted{c, reads}
	}
	if err := ReadAt(r, name, b, off); err != nil {
		return 0, err
	}
	crc = crc32.Checksum(b, Castagnoli)
	if c, ok := r.(interface{ Refresh(off, n int64) }); ok && crc != want {
		c.Refresh(off, int64(len(b)))
		if err := ReadAt(r, name, b, off); err != nil {
			return 0, err
		}
		crc = crc32.Checksum(b, Castagnoli)
	}
	return crc, nil
}

// ReadAt fills b from offset off. A file that ends too early is corrupt; any
// other error is the reader's own.
func ReadAt(r io.ReaderAt, name string, b []byte, off int64) error {
	n, err := r.ReadAt(b, off)
	switch {
	case n == len(b):
		return nil
	case err == nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return &CorruptError{name, off, fmt.Sprintf("file is truncated: read %d of %d bytes", n, len(b))}
	default:
		return fmt.Errorf("read %d bytes from %s at offset %d: %w", len(b), name, off, err)
	}
}

// ConcatCRC returns the CRC-32C of two consecutive pieces, given their checksums and the length of the second.
func ConcatCRC(first, second uint32, length int64) uint32 {
	// Appending n bytes multiplies the first checksum by x^(8n). Bit 31 is the coefficient of x^0.
	for power := uint32(1 << 23); length > 0; length >>= 1 {
		if length&1 == 1 {
			first = multiplyPolynomials(first, power)
		}
		power = multiplyPolynomials(power, power)
	}
	return first ^ second
}

func multiplyPolynomials(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= (a >> 31) * b
		b = b>>1 ^ (b&1)*crc32.Castagnoli
	}
	return product
}
