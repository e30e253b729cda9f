package transfer

import (
	"errors"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
)

// textReader reads a column of strings. Arrow's reader copies every cell into an array, although a label usually has the
// value of the previous row. This one then returns the same string again.
type textReader struct {
	file   *file.Reader
	column int

	nextGroup int
	chunk     *file.ByteArrayColumnChunkReader
	left      int64 // Rows of chunk.

	values   []parquet.ByteArray // They refer to the current page.
	levels   []int16
	texts    []string
	previous string
}

// newTextReader returns nil unless the field is a plain column of strings.
func newTextReader(from *pqarrow.FileReader, n int, batchRows int64) *textReader {
	field := from.Manifest.Fields[n]
	if id := field.Field.Type.ID(); id != arrow.STRING && id != arrow.LARGE_STRING {
		return nil
	}
	return &textReader{file: from.ParquetReader(), column: field.ColIndex, values: make([]parquet.ByteArray, batchRows), levels: make([]int16, batchRows)}
}

// next reads exactly that many rows, with "" for a null. The list is valid until the next call, and its strings forever.
func (r *textReader) next(rows int64) ([]string, error) {
	r.texts = r.texts[:0]
	for rows > 0 {
		if err := r.findRows(); err != nil {
			return nil, err
		}
		read, present, err := r.chunk.ReadBatchInPage(min(rows, r.left), r.values, r.levels, nil)
		if err != nil {
			return nil, err
		}
		if read == 0 {
			return nil, errTooFewRows
		}
		rows, r.left = rows-read, r.left-read
		values, defined := r.values[:present], r.chunk.Descriptor().MaxDefinitionLevel()
		for _, level := range r.levels[:read] {
			if level < defined {
				r.texts = append(r.texts, "")
				continue
			}
			if string(values[0]) != r.previous {
				r.previous = string(values[0])
			}
			r.texts, values = append(r.texts, r.previous), values[1:]
		}
	}
	return r.texts, nil
}

// findRows moves to the next row group that has rows, unless the current one has more.
func (r *textReader) findRows() error {
	for ; r.left <= 0; r.nextGroup++ {
		if r.nextGroup == r.file.NumRowGroups() {
			return errTooFewRows
		}
		group := r.file.RowGroup(r.nextGroup)
		if group.NumRows() == 0 {
			continue
		}
		column, err := group.Column(r.column)
		if err != nil {
			return err
		}
		chunk, ok := column.(*file.ByteArrayColumnChunkReader)
		if !ok {
			return errors.New("its strings are not stored as byte arrays")
		}
		r.chunk, r.left = chunk, group.NumRows()
	}
	return nil
}
