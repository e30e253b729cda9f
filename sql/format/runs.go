package format

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// The samples of a series are usually adjacent in a result, so its string columns consist of long runs of one value. This
// file lets encoders handle each run once.

// runEnd returns the first row after i that differs from it, or the length of the column.
func runEnd(column *array.String, i int) int {
	value, null, hasNulls := column.Value(i), column.IsNull(i), column.NullN() > 0
	for i++; i < column.Len(); i++ {
		if column.Value(i) != value || hasNulls && column.IsNull(i) != null {
			break
		}
	}
	return i
}

// ReuseRuns takes a function for each column that appends the text of a row, which must depend only on its value. It
// returns functions that together append the same text, but format adjacent string columns only when one of them
// changes. Rows must be printed in ascending order.
func ReuseRuns[P ~func(dst []byte, row int) []byte](columns []arrow.Array, printers []P) (joined []P) {
	var group *stringGroup
	for i, column := range columns {
		strings, isString := column.(*array.String)
		if !isString {
			joined, group = append(joined, printers[i]), nil
			continue
		}
		if group == nil {
			group = &stringGroup{}
			joined = append(joined, group.print)
		}
		group.columns = append(group.columns, stringColumn{values: strings, print: printer(printers[i])})
	}
	return joined
}

// stringGroup prints adjacent string columns.
type stringGroup struct {
	columns []stringColumn
	text    []byte // Of the rows before end.
	end     int
}

type stringColumn struct {
	values *array.String
	print  printer
	end    int // Of its current run.
}

func (g *stringGroup) print(dst []byte, row int) []byte {
	if row < g.end {
		return append(dst, g.text...)
	}
	start := len(dst)
	g.end = g.columns[0].values.Len()
	for i := range g.columns {
		c := &g.columns[i]
		if c.end <= row {
			c.end = runEnd(c.values, row)
		}
		g.end = min(g.end, c.end)
		dst = c.print(dst, row)
	}
	if g.end > row+1 {
		g.text = append(g.text[:0], dst[start:]...)
	}
	return dst
}

// Runs collects one string column of a Parquet row group. The Parquet writer hashes every cell of a string array, but
// uses a dictionary array as it is, provided that the whole row group has the same dictionary. The zero value is empty.
type Runs struct {
	index  map[string]int32 // Into values.
	values []string
	bytes  int // Of values.
	runs   []run
	rows   int
}

type run struct{ value, rows int32 }

const nullRun = -1

// Append adds a value n times. It keeps a reference to the value.
func (r *Runs) Append(value string, n int) {
	i, known := r.index[value]
	if !known {
		if r.index == nil {
			r.index = map[string]int32{}
		}
		i = int32(len(r.values))
		r.index[value], r.values = i, append(r.values, value)
		r.bytes += len(value)
	}
	r.add(i, n)
}

// AppendNulls adds n nulls.
func (r *Runs) AppendNulls(n int) { r.add(nullRun, n) }

func (r *Runs) add(value int32, n int) {
	r.rows += n
	if last := len(r.runs) - 1; last >= 0 && r.runs[last].value == value {
		r.runs[last].rows += int32(n)
	} else {
		r.runs = append(r.runs, run{value, int32(n)})
	}
}

// Array returns the column as a dictionary array in Go memory.
func (r *Runs) Array() arrow.Array {
	indices, valid := make([]int32, r.rows), make([]byte, bitutil.BytesForBits(int64(r.rows)))
	at, nulls := 0, r.rows
	for _, run := range r.runs {
		rows := indices[at : at+int(run.rows)]
		if run.value != nullRun {
			for i := range rows {
				rows[i] = run.value
			}
			bitutil.SetBitsTo(valid, int64(at), int64(len(rows)), true)
			nulls -= len(rows)
		}
		at += len(rows)
	}
	values := array.NewStringBuilder(memory.DefaultAllocator)
	values.AppendValues(r.values, nil)
	buffers := []*memory.Buffer{memory.NewBufferBytes(valid), memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(indices))}
	kind := &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int32, ValueType: arrow.BinaryTypes.String}
	return array.NewDictionaryData(array.NewDataWithDictionary(kind, r.rows, buffers, nulls, 0, values.NewArray().Data().(*array.Data)))
}

// dictionaryOf returns the concatenation of string arrays as a dictionary array, unless its values exceed maxBytes.
func dictionaryOf(parts []arrow.Array, maxBytes int) (_ arrow.Array, ok bool) {
	const lengthBytes = 4 // Of each value in a dictionary page.
	var r Runs
	for _, part := range parts {
		column := part.(*array.String)
		for i := 0; i < column.Len(); {
			end := runEnd(column, i)
			if column.IsNull(i) {
				r.AppendNulls(end - i)
			} else {
				r.Append(column.Value(i), end-i)
			}
			if r.bytes+lengthBytes*len(r.values) > maxBytes {
				return nil, false
			}
			i = end
		}
	}
	return r.Array(), true
}
