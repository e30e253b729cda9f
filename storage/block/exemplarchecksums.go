package block

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// This file lets a query verify the parts of an exemplar file that it reads, without reading the rest.
//
// The catalog has one CRC-32C for the whole file. Parquet's own checksums cover neither the page headers nor the footer, where a
// wrong statistic would hide rows silently. So the reader needs the state of the catalog's checksum at the end of every block:
// two consecutive states verify the block between them.
//
// The writer lists these states in the footer, as far as it has got. The reader continues from the last one to the end of the
// file, and must arrive at the catalog's checksum. That verifies the footer, and with it the list. A file without a list is
// the same case, continued from its first byte.

const (
	checksumsKey  = "herringbone.block_checksums"
	checksumBlock = 64 << 10
	// checksumReadBytes is the size of the reads that continue a list.
	checksumReadBytes = 16 * checksumBlock
)

// blockChecksums has, for each block of a file, the CRC-32C of all bytes up to its end.
type blockChecksums []uint32

// before returns the CRC-32C of all bytes before a block.
func (c blockChecksums) before(block int) uint32 {
	if block == 0 {
		return 0
	}
	return c[block-1]
}

func (c blockChecksums) String() string {
	var b []byte
	for _, sum := range c {
		b = binary.BigEndian.AppendUint32(b, sum)
	}
	return base64.StdEncoding.EncodeToString(b)
}

// checksumWriter computes the checksums of the complete blocks that pass through it.
type checksumWriter struct {
	to     io.Writer
	sums   blockChecksums
	crc    uint32
	filled int // Bytes of the current block.
}

func (w *checksumWriter) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		n := min(len(rest), checksumBlock-w.filled)
		w.crc, w.filled, rest = crc32.Update(w.crc, encoding.Castagnoli, rest[:n]), w.filled+n, rest[n:]
		if w.filled == checksumBlock {
			w.sums, w.filled = append(w.sums, w.crc), 0
		}
	}
	return w.to.Write(b)
}

// readChecksums returns the verified checksums of all blocks of a file whose CRC-32C is want.
func readChecksums(ctx context.Context, r io.ReaderAt, name string, size int64, want uint32) (blockChecksums, error) {
	read := func() (blockChecksums, error) {
		listed, err := listedChecksums(ctx, r, name, size)
		if err != nil {
			return nil, err
		}
		return listed.complete(ctx, r, name, size, want)
	}
	sums, err := read()
	if cached, ok := r.(interface{ Refresh(off, n int64) }); ok && errors.Is(err, series.ErrCorrupt) {
		cached.Refresh(0, size) // Only the local copy may be corrupt.
		return read()
	}
	return sums, err
}

// complete extends c to the end of the file, and compares the result with want.
func (c blockChecksums) complete(ctx context.Context, r io.ReaderAt, name string, size int64, want uint32) (blockChecksums, error) {
	from := int64(len(c)) * checksumBlock
	buf := make([]byte, min(size-from, checksumReadBytes))
	release, err := reserve(ctx, int64(len(buf)))
	if err != nil {
		return nil, err
	}
	defer release()
	w := checksumWriter{to: io.Discard, sums: c, crc: c.before(len(c))}
	for at := from; at < size; at += checksumReadBytes {
		b := buf[:min(size-at, checksumReadBytes)]
		if err := errors.Join(ctx.Err(), encoding.ReadAt(r, name, b, at)); err != nil {
			return nil, err
		}
		_, _ = w.Write(b) // io.Discard cannot fail.
	}
	if w.crc != want {
		return nil, encoding.Corrupt(name, from, fmt.Sprintf("file checksum is %08x, expected %08x", w.crc, want))
	}
	if w.filled > 0 {
		return append(w.sums, w.crc), nil
	}
	return w.sums, nil
}

// listedChecksums returns the list in a footer that is not verified yet. It covers only blocks before the footer.
func listedChecksums(ctx context.Context, r io.ReaderAt, name string, size int64) (blockChecksums, error) {
	var end [footerEnd]byte
	if err := encoding.ReadAt(r, name, end[:], size-footerEnd); err != nil {
		return nil, err
	}
	length := int64(binary.LittleEndian.Uint32(end[:]))
	start := size - footerEnd - length
	if start < 0 {
		return nil, encoding.Corrupt(name, size, "missing Parquet footer")
	}
	release, err := reserve(ctx, length*parsedFooterGrowth)
	if err != nil {
		return nil, err
	}
	defer release()
	footer := make([]byte, length)
	if err := encoding.ReadAt(r, name, footer, start); err != nil {
		return nil, err
	}
	list, err := checksumsOfFooter(footer)
	if err == nil && int64(len(list))*checksumBlock > start {
		err = errors.New("too many block checksums")
	}
	if err != nil {
		return nil, encoding.Corrupt(name, start, fmt.Sprintf("footer: %v", err))
	}
	return list, nil
}

func checksumsOfFooter(footer []byte) (list blockChecksums, err error) {
	defer recoverAsError(&err)
	var m format.FileMetaData
	if err := thrift.NewDecoder(shortLists{new(thrift.CompactProtocol).NewReaderFromBytes(footer), len(footer)}).Decode(&m); err != nil {
		return nil, err
	}
	for _, pair := range m.KeyValueMetadata {
		if pair.Key != checksumsKey {
			continue
		}
		b, err := base64.StdEncoding.DecodeString(pair.Value)
		if err != nil {
			return nil, err
		}
		for ; len(b) >= 4; b = b[4:] {
			list = append(list, binary.BigEndian.Uint32(b))
		}
	}
	return list, nil
}

// thriftReader renames the interface, which has a method called Reader, so that it can be embedded.
type thriftReader = thrift.Reader

// shortLists keeps a corrupt length from making the Thrift decoder allocate gigabytes.
type shortLists struct {
	thriftReader
	limit int
}

func (r shortLists) ReadList() (thrift.List, error) {
	list, err := r.thriftReader.ReadList()
	if int(list.Size) > r.limit {
		return list, fmt.Errorf("invalid list length %d", list.Size)
	}
	return list, err
}

// recoverAsError is deferred around calls of parquet-go, which panics on some malformed files.
func recoverAsError(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("%v", p)
	}
}

// verifiedReader returns only bytes whose checksum is right. It holds one block, and is used by one goroutine.
type verifiedReader struct {
	file *Exemplars
	sums blockChecksums
	// err is the first error of a read. It is kept because parquet-go does not wrap all errors.
	err error

	block []byte // Empty if it holds none.
	at    int64  // The offset of block.
}

func (r *verifiedReader) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		at := off + int64(n)
		if at < 0 || at >= r.file.size {
			return n, io.EOF
		}
		if isHeld := at >= r.at && at < r.at+int64(len(r.block)); !isHeld {
			if err := r.load(int(at / checksumBlock)); err != nil {
				r.block, r.err = r.block[:0], err
				return n, err
			}
		}
		n += copy(p[n:], r.block[at-r.at:])
	}
	return n, nil
}

func (r *verifiedReader) load(block int) error {
	f := &r.file.file
	r.at = int64(block) * checksumBlock
	r.block = resize(r.block, int(min(checksumBlock, r.file.size-r.at)))
	// The checksum of two pieces is that of the first, shifted, XOR that of the second.
	want := r.sums[block] ^ encoding.ConcatCRC(r.sums.before(block), 0, int64(len(r.block)))
	crc, err := encoding.Read(f.File, f.Name, r.block, r.at, want, nil)
	if err == nil && crc != want {
		err = encoding.Corrupt(f.Name, r.at, fmt.Sprintf("block checksum is %08x, expected %08x", crc, want))
	}
	return err
}
