package block

import (
	"bytes"
	"errors"
	"io"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
)

// exemplarColumn reads one column of a row group of exemplars, a page at a time. It only moves forwards, and reads no page
// until one of its rows is needed. The columns of a row group end their pages at different rows.
type exemplarColumn struct {
	reader verifiedReader
	pages  *parquet.FilePages
	// dictionary is nil until readDictionary is called.
	dictionary []string

	page                    parquet.Page
	data                    encoding.Values // Of page, without its nulls.
	repetitions, definition []byte          // The levels from row on. They are empty unless the column belongs to a map.
	row, end                int64           // The next row, and the first after page.
	value                   int             // The position of row in data.
}

func (c *exemplarColumn) open(chunk *parquet.FileColumnChunk) {
	c.close()
	c.pages = chunk.PagesFrom(&c.reader)
}

func (c *exemplarColumn) close() {
	if c.pages != nil {
		parquet.Release(c.page)
		_ = c.pages.Close() // It only returns buffers.
	}
	*c = exemplarColumn{reader: c.reader}
}

var errNoDictionary = errors.New("a column of labels has no dictionary")

// readDictionary reads the dictionary, unless that is done. It has no entries if all maps of the column are empty.
func (c *exemplarColumn) readDictionary() error {
	if c.dictionary != nil {
		return nil
	}
	d, err := c.pages.ReadDictionary()
	if err != nil {
		return err
	}
	if d == nil {
		return errNoDictionary
	}
	c.dictionary = make([]string, d.Len())
	for i := range c.dictionary {
		c.dictionary[i] = string(d.Index(int32(i)).ByteArray())
	}
	return nil
}

// seek returns the positions in c.data of the values of a row, which comes after the rows that were read before.
func (c *exemplarColumn) seek(row int64) (from, to int, err error) {
	if row >= c.end {
		if err := c.readPage(row); err != nil {
			return 0, 0, err
		}
	}
	if len(c.repetitions) == 0 {
		c.value += int(row-c.row) + 1
		c.row = row + 1
		return c.value - 1, c.value, nil
	}
	for ; c.row <= row; c.row++ {
		// A row ends before the next repetition level of 0. An empty map has one level, and no value.
		levels := bytes.IndexByte(c.repetitions[1:], 0) + 1
		if levels == 0 {
			levels = len(c.repetitions)
		}
		from = c.value
		if c.definition[0] > 0 {
			c.value += levels
		}
		c.repetitions, c.definition = c.repetitions[levels:], c.definition[levels:]
	}
	return from, c.value, nil
}

// readPage reads the page that has a row, from that row on.
func (c *exemplarColumn) readPage(row int64) error {
	if row > c.end {
		if err := c.pages.SeekToRow(row); err != nil {
			return err
		}
	}
	page, err := c.pages.ReadPage()
	if errors.Is(err, io.EOF) {
		return errors.New("a column has too few rows")
	}
	if err != nil {
		return err
	}
	parquet.Release(c.page)
	c.page, c.data = page, page.Data()
	c.repetitions, c.definition = page.RepetitionLevels(), page.DefinitionLevels()
	c.row, c.end, c.value = row, row+page.NumRows(), 0
	return nil
}

// indexes returns the positions in the dictionary of the values of a row. They are valid until the next call.
func (c *exemplarColumn) indexes(row int64) ([]int32, error) {
	from, to, err := c.seek(row)
	if err != nil {
		return nil, err
	}
	return c.data.Int32()[from:to], nil
}
