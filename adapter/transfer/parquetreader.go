package transfer

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/metadata"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"

	"herringbone/storage/block/foreign"
)

// This file makes Arrow's Parquet reader safe for arbitrary files. That reader ignores page checksums, and panics on
// corrupt input and on some valid input.

var errUnreadableParquet = errors.New("the Parquet file is corrupt or uses an unsupported feature")

var errTooFewRows = errors.New("it has fewer rows than the file")

// recoverUnreadable turns a panic of the reader into an error. Call it with defer.
func recoverUnreadable(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("%w: %v", errUnreadableParquet, cause)
	}
}

// emptyPageCodec accepts version 2 pages that have only nulls. Java writers mark them as compressed, but write no data.
type emptyPageCodec struct{ compress.Codec }

func (c emptyPageCodec) Decode(dst, src []byte) []byte {
	if len(src) == 0 && len(dst) == 0 {
		return dst
	}
	return c.Codec.Decode(dst, src)
}

func init() { // The registry has no lock, so it cannot be changed later.
	for _, kind := range []compress.Compression{compress.Codecs.Snappy, compress.Codecs.Gzip, compress.Codecs.Brotli, compress.Codecs.Lz4Raw} {
		if codec, err := compress.GetCodec(kind); err == nil {
			compress.RegisterCodec(kind, emptyPageCodec{codec})
		}
	}
}

// openVerified opens a Parquet file and verifies all its page checksums.
func openVerified(ctx context.Context, f *os.File) (*file.Reader, error) {
	properties := parquet.NewReaderProperties(memory.DefaultAllocator)
	properties.BufferedStreamEnabled = true // Otherwise a whole row group is read at once.
	// DuckDB writes pages above Arrow's default limits.
	properties.MaxCompressedPageSize, properties.MaxUncompressedPageSize = math.MaxInt32, math.MaxInt32
	open := func(footer *metadata.FileMetaData) (_ *file.Reader, err error) {
		defer recoverUnreadable(&err)
		return file.NewParquetReader(f, file.WithReadProps(properties), file.WithMetadata(footer))
	}
	r, err := open(nil)
	if errors.Is(err, errUnreadableParquet) {
		if footer, footerErr := footerWithKnownTypes(f); footerErr == nil {
			r, err = open(footer)
		}
	}
	if err != nil {
		return nil, err
	}
	buffer := bufio.NewReaderSize(nil, 64<<10)
	for g := range r.NumRowGroups() {
		group := r.MetaData().RowGroup(g)
		for c := range group.NumColumns() {
			chunk, err := group.ColumnChunk(c)
			if err = errors.Join(err, ctx.Err()); err != nil {
				return nil, err
			}
			if err := verifyPages(f, chunk, buffer); err != nil {
				return nil, fmt.Errorf("the Parquet file is corrupt: column %.100q in row group %d: %w", chunk.PathInSchema().String(), g+1, err)
			}
		}
	}
	return r, nil
}

// footerWithKnownTypes reads the footer without the logical types that Arrow does not know. Such columns are then
// read by their physical types. Arrow has already checked the footer's length.
func footerWithKnownTypes(f *os.File) (*metadata.FileMetaData, error) {
	const trailer = 8 // The length of the footer, and the magic number.
	end, err := f.Seek(-trailer, io.SeekEnd)
	var length uint32
	if err = errors.Join(err, binary.Read(f, binary.LittleEndian, &length)); err != nil {
		return nil, err
	}
	encoded, err := foreign.WithoutUnknownTypes(io.NewSectionReader(f, end-int64(length), int64(length)))
	if err != nil {
		return nil, err
	}
	known, err := metadata.NewFileMetaData(encoded, nil)
	if err == nil {
		known.SetSourceFileSize(end + trailer)
	}
	return known, err
}

// verifyPages checks the pages of a column chunk.
func verifyPages(f io.ReaderAt, chunk *metadata.ColumnChunkMetaData, r *bufio.Reader) error {
	start := chunk.DataPageOffset()
	if at := chunk.DictionaryPageOffset(); at > 0 && at < start {
		start = at
	}
	const slack = 100 // Old Java writers left the header of the dictionary page out of the size.
	r.Reset(io.NewSectionReader(f, start, chunk.TotalCompressedSize()+slack))
	return foreign.VerifyPages(r, chunk.NumValues())
}

// useReadableTypes replaces the types that Arrow restores from a file's metadata, but cannot always read.
func useReadableTypes(fields []pqarrow.SchemaField) {
	for _, f := range fields {
		switch t := f.Field.Type.(type) {
		case *arrow.DurationType:
			f.Field.Type = arrow.PrimitiveTypes.Int64
		case *arrow.DictionaryType: // Several row groups can have more values than the writer's index type.
			f.Field.Type = &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int32, ValueType: t.ValueType}
		}
		useReadableTypes(f.Children)
	}
}

// columnReader reads one column in the calling goroutine. Arrow's readers of records and maps start goroutines, whose
// panics cannot be recovered, so a map is read as a list of keys and a list of values.
type columnReader []*pqarrow.ColumnReader

func newColumnReader(ctx context.Context, from *pqarrow.FileReader, n int) (r columnReader, err error) {
	field := from.Manifest.Fields[n]
	defer func() { from.Manifest.Fields[n] = field }()
	parts := []pqarrow.SchemaField{field}
	if field.Field.Type.ID() == arrow.MAP {
		parts = nil
		for _, child := range field.Children[0].Children {
			list := field
			list.Field = &arrow.Field{Name: field.Field.Name, Type: arrow.ListOfField(*child.Field), Nullable: field.Field.Nullable}
			list.Children = []pqarrow.SchemaField{child}
			parts = append(parts, list)
		}
	}
	groups := make([]int, from.ParquetReader().NumRowGroups())
	for g := range groups {
		groups[g] = g
	}
	leaves := map[int]bool{}
	addLeaves(leaves, field)
	for _, part := range parts {
		from.Manifest.Fields[n] = part
		reader, err := from.GetFieldReader(ctx, n, leaves, groups)
		if err != nil {
			return nil, err
		}
		r = append(r, reader)
	}
	return r, nil
}

func addLeaves(leaves map[int]bool, f pqarrow.SchemaField) {
	if len(f.Children) == 0 {
		leaves[f.ColIndex] = true
	}
	for _, child := range f.Children {
		addLeaves(leaves, child)
	}
}

// next reads exactly that many rows. For a map, it returns a struct of the two lists. The arrays are in Go memory, and
// need not be released.
func (r columnReader) next(rows int64) (arrow.Array, error) {
	parts := make([]arrow.Array, len(r))
	for i, reader := range r {
		chunks, err := reader.NextBatch(rows)
		switch {
		case err != nil:
			return nil, err
		case int64(chunks.Len()) != rows:
			return nil, errTooFewRows
		case len(chunks.Chunks()) == 1:
			parts[i] = chunks.Chunk(0)
		default:
			if parts[i], err = array.Concatenate(chunks.Chunks(), memory.DefaultAllocator); err != nil {
				return nil, err
			}
		}
	}
	if len(parts) == 1 {
		return parts[0], nil
	}
	return array.NewStructArray(parts, []string{"keys", "values"})
}
