package plan

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"herringbone/sql/syntax"
	"herringbone/storage/block"
	"herringbone/storage/series"
)

// This file makes Arrow record batches of rows that are not in sample files:
// samples that are not flushed yet, exemplars, and the tables that describe the
// store. They are handed to DuckDB as Arrow IPC streams.
//
// Life story: WriteMemory and WriteTable read the series that an engine hands over and
// write their rows in batches of bounded size, with the columns that the files of the same
// table have; Values does it as SQL text where there are few. Write makes a table of any
// list of Go values by its Columns.

// batchRows is the number of rows in a batch: enough to make its own cost small.
const batchRows = 16 << 10

// Memory is what a stream of samples held.
type Memory struct {
	Rows  int64
	Bytes int64       // As Arrow.
	Stale bool        // Some row is a staleness marker.
	Refs  []block.Ref // Series with rows, in the order of series.Compare.
}

// WriteMemory writes the samples of list as rows of t, with the columns that views
// of package plan expect of a memory source. It leaves out the unused labels.
func WriteMemory(w io.Writer, t Table, unused map[string]bool, list []series.Series) (Memory, error) {
	return write(w, t, unused, list, false)
}

// WriteTable writes the samples of list, staleness markers aside, as the very rows
// and columns of the table of one metric.
func WriteTable(w io.Writer, t Table, list []series.Series) (Memory, error) {
	return write(w, t, nil, list, true)
}

// Nearest makes of each series one of its at most n newest samples (desc; oldest
// otherwise) that are no staleness markers.
func Nearest(list []series.Series, n int64, desc bool) []series.Series {
	out := make([]series.Series, len(list))
	for i, s := range list {
		out[i] = nearest{s, n, desc}
	}
	return out
}

type nearest struct {
	series.Series
	n    int64
	desc bool
}

// Read implements series.Series.
func (s nearest) Read(dst *series.Samples) error {
	if err := s.Series.Read(dst); err != nil {
		return err
	}
	dropStale(dst)
	from, to := 0, dst.Len()
	if int64(to) > s.n {
		if s.desc {
			from = to - int(s.n)
		} else {
			to = int(s.n)
		}
	}
	dst.Times, dst.Values = dst.Times[from:to], dst.Values[from:to]
	if dst.Starts != nil {
		dst.Starts = dst.Starts[from:to]
	}
	if dst.Histograms != nil {
		dst.Histograms = dst.Histograms[from:to]
	}
	return nil
}

func write(w io.Writer, t Table, unused map[string]bool, list []series.Series, final bool) (Memory, error) {
	m := newMemoryWriter(w, t, unused, list, final)
	defer m.release()
	var samples series.Samples
	for i, s := range list {
		if err := s.Read(&samples); err != nil {
			return Memory{}, fmt.Errorf("read series %s: %w", s.Labels(), err)
		}
		if final {
			dropStale(&samples)
		}
		if samples.Len() == 0 {
			continue
		}
		m.seen(s, &samples)
		if err := m.series(i, &samples); err != nil {
			return Memory{}, err
		}
	}
	if err := m.close(); err != nil {
		return Memory{}, err
	}
	slices.SortFunc(m.out.Refs, func(a, b block.Ref) int { return series.Compare(a.Labels(), b.Labels()) })
	return m.out, nil
}

// dropStale takes the staleness markers out of s.
func dropStale(s *series.Samples) {
	n := 0
	for i := range s.Len() {
		if s.IsStale(i) {
			continue
		}
		s.Times[n], s.Values[n] = s.Times[i], s.Values[i]
		if s.Starts != nil {
			s.Starts[n] = s.Starts[i]
		}
		if s.Histograms != nil {
			s.Histograms[n] = s.Histograms[i]
		}
		n++
	}
	s.Times, s.Values = s.Times[:n], s.Values[:n]
	if s.Starts != nil {
		s.Starts = s.Starts[:n]
	}
	if s.Histograms != nil {
		s.Histograms = s.Histograms[:n]
	}
}

// memoryWriter writes batches of samples.
type memoryWriter struct {
	ipc      *ipc.Writer
	schema   *arrow.Schema
	t        Table
	final    bool          // The columns are the table's, not those that views expect.
	labels   []*dictionary // By column of t; nil for others.
	key      int64         // Of the current series, if t has that column.
	builders []array.Builder
	rows     int
	out      Memory
}

func newMemoryWriter(w io.Writer, t Table, unused map[string]bool, list []series.Series, final bool) *memoryWriter {
	m := &memoryWriter{t: t, final: final, labels: make([]*dictionary, len(t.Columns))}
	fields := []arrow.Field{{Name: "t", Type: timestamp}, {Name: "v", Type: arrow.PrimitiveTypes.Float64, Nullable: true}}
	if final {
		fields[0].Name, fields[1].Name = timeColumn, valueColumn
	} else {
		fields = append(fields, arrow.Field{Name: "s", Type: arrow.FixedWidthTypes.Boolean})
	}
	for i, c := range t.Columns {
		f := arrow.Field{Name: c.Name, Nullable: true}
		if !final {
			f.Name = inner(i, c)
		}
		switch c.Kind {
		case count, Sum:
			f.Type = arrow.PrimitiveTypes.Float64
		case start:
			f.Type = timestamp
		case Key:
			f.Type = arrow.PrimitiveTypes.Int64
		case Name:
			f.Type, m.labels[i] = dictionaryType, newDictionary(list, "__name__")
		case Label:
			if unused[c.Label] {
				continue
			}
			f.Type, m.labels[i] = dictionaryType, newDictionary(list, c.Label)
		default:
			continue
		}
		fields = append(fields, f)
	}
	m.schema = arrow.NewSchema(fields, nil)
	for _, f := range fields {
		if f.Type == dictionaryType {
			m.builders = append(m.builders, array.NewInt32Builder(memory.DefaultAllocator))
		} else {
			m.builders = append(m.builders, array.NewBuilder(memory.DefaultAllocator, f.Type))
		}
	}
	m.ipc = ipc.NewWriter(w, ipc.WithSchema(m.schema), ipc.WithDictionaryDeltas(false))
	return m
}

var (
	timestamp      = &arrow.TimestampType{Unit: arrow.Millisecond, TimeZone: "UTC"}
	dictionaryType = &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int32, ValueType: arrow.BinaryTypes.String}
)

// dictionary is the values of one label over all series of the stream.
type dictionary struct {
	values  arrow.Array
	indexes []int32 // By series; -1: it has no such label.
}

func newDictionary(list []series.Series, label string) *dictionary {
	d := &dictionary{indexes: make([]int32, len(list))}
	b := array.NewStringBuilder(memory.DefaultAllocator)
	defer b.Release()
	known := map[string]int32{}
	for i, s := range list {
		v := s.Labels().Get(label)
		if v == "" {
			d.indexes[i] = -1
			continue
		}
		at, ok := known[v]
		if !ok {
			at = int32(len(known))
			known[v] = at
			b.Append(v)
		}
		d.indexes[i] = at
	}
	d.values = b.NewArray()
	return d
}

// seen notes what a source of package plan says of its series.
func (m *memoryWriter) seen(s series.Series, samples *series.Samples) {
	n := samples.Len()
	if m.t.HasSeriesKey() {
		m.key = SeriesKey(s.Labels())
	}
	m.out.Rows += int64(n)
	m.out.Refs = append(m.out.Refs, block.RefOf(s.Labels(), int64(n), samples.Times[0], samples.Times[n-1]))
}

// series appends the samples of series number at.
func (m *memoryWriter) series(at int, s *series.Samples) error {
	for from := 0; from < s.Len(); {
		to := min(s.Len(), from+batchRows-m.rows)
		m.fill(at, s, from, to)
		m.rows += to - from
		from = to
		if m.rows == batchRows {
			if err := m.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m *memoryWriter) fill(at int, s *series.Samples, from, to int) {
	times := m.builders[0].(*array.TimestampBuilder)
	values := m.builders[1].(*array.Float64Builder)
	for i := from; i < to; i++ {
		times.Append(arrow.Timestamp(s.Times[i]))
		if s.IsHistogram(i) {
			values.AppendNull()
		} else {
			values.Append(s.Values[i])
		}
	}
	k := 2
	if !m.final {
		m.fillStale(s, from, to)
		k = 3
	}
	for i, c := range m.t.Columns {
		switch c.Kind {
		case count, Sum:
			fillHistogram(m.builders[k].(*array.Float64Builder), s, from, to, c.Kind)
		case start:
			fillStarts(m.builders[k].(*array.TimestampBuilder), s, from, to)
		case Key:
			fillKey(m.builders[k].(*array.Int64Builder), m.key, to-from)
		case Name, Label:
			if m.labels[i] == nil { // It is unused.
				continue
			}
			fillLabel(m.builders[k].(*array.Int32Builder), m.labels[i].indexes[at], to-from)
		default:
			continue
		}
		k++
	}
}

func (m *memoryWriter) fillStale(s *series.Samples, from, to int) {
	stale := m.builders[2].(*array.BooleanBuilder)
	for i := from; i < to; i++ {
		marker := s.IsStale(i)
		stale.Append(marker)
		m.out.Stale = m.out.Stale || marker
	}
}

func fillHistogram(b *array.Float64Builder, s *series.Samples, from, to int, kind Kind) {
	for i := from; i < to; i++ {
		if !s.IsHistogram(i) {
			b.AppendNull()
			continue
		}
		count, sum := s.Histograms[i].CountAndSum()
		if kind == Sum {
			count = sum
		}
		b.Append(count)
	}
}

func fillStarts(b *array.TimestampBuilder, s *series.Samples, from, to int) {
	for i := from; i < to; i++ {
		if s.Starts == nil || s.Starts[i] == 0 {
			b.AppendNull()
		} else {
			b.Append(arrow.Timestamp(s.Starts[i]))
		}
	}
}

func fillKey(b *array.Int64Builder, key int64, n int) {
	b.Reserve(n)
	for range n {
		b.UnsafeAppend(key)
	}
}

func fillLabel(b *array.Int32Builder, index int32, n int) {
	b.Reserve(n)
	for range n {
		if index < 0 {
			b.UnsafeAppendBoolToBitmap(false)
		} else {
			b.UnsafeAppend(index)
		}
	}
}

// flush writes the rows so far as one batch.
func (m *memoryWriter) flush() error {
	if m.rows == 0 {
		return nil
	}
	columns := make([]arrow.Array, len(m.builders))
	defer func() {
		for _, c := range columns {
			c.Release()
		}
	}()
	label := m.dictionaries()
	for i, b := range m.builders {
		columns[i] = b.NewArray()
		m.out.Bytes += int64(columns[i].Data().SizeInBytes())
		if m.schema.Field(i).Type == dictionaryType {
			indexes := columns[i]
			columns[i] = array.NewDictionaryArray(dictionaryType, indexes, label())
			indexes.Release()
		}
	}
	batch := array.NewRecordBatch(m.schema, columns, int64(m.rows))
	defer batch.Release()
	m.rows = 0
	if err := m.ipc.Write(batch); err != nil {
		return fmt.Errorf("write Arrow batch: %w", err)
	}
	return nil
}

// dictionaries returns a function that gives the dictionaries one after another.
func (m *memoryWriter) dictionaries() func() arrow.Array {
	next := 0
	return func() arrow.Array {
		for m.labels[next] == nil {
			next++
		}
		next++
		return m.labels[next-1].values
	}
}

func (m *memoryWriter) close() error {
	if err := m.flush(); err != nil {
		return err
	}
	if err := m.ipc.Close(); err != nil {
		return fmt.Errorf("end Arrow stream: %w", err)
	}
	return nil
}

func (m *memoryWriter) release() {
	for _, b := range m.builders {
		b.Release()
	}
	for _, d := range m.labels {
		if d != nil {
			d.values.Release()
		}
	}
}

// ArrowColumn is one column of a table of Rs.
type ArrowColumn[R any] struct {
	Name   string
	Type   arrow.DataType
	Append func(array.Builder, R)
}

// The columns that tables are made of. Zero times and empty texts of Maybe
// columns are null.

// TextColumn is a column of strings.
func TextColumn[R any](name string, of func(R) string) ArrowColumn[R] {
	return ArrowColumn[R]{name, arrow.BinaryTypes.String, func(b array.Builder, r R) { b.(*array.StringBuilder).Append(of(r)) }}
}

// OptionalTextColumn is a column of strings in which an empty one is null.
func OptionalTextColumn[R any](name string, of func(R) string) ArrowColumn[R] {
	return ArrowColumn[R]{name, arrow.BinaryTypes.String, func(b array.Builder, r R) {
		if s := of(r); s != "" {
			b.(*array.StringBuilder).Append(s)
		} else {
			b.AppendNull()
		}
	}}
}

// IntColumn is a column of integers.
func IntColumn[R any](name string, of func(R) int64) ArrowColumn[R] {
	return ArrowColumn[R]{name, arrow.PrimitiveTypes.Int64, func(b array.Builder, r R) { b.(*array.Int64Builder).Append(of(r)) }}
}

// FloatColumn is a column of doubles.
func FloatColumn[R any](name string, of func(R) float64) ArrowColumn[R] {
	return ArrowColumn[R]{name, arrow.PrimitiveTypes.Float64, func(b array.Builder, r R) { b.(*array.Float64Builder).Append(of(r)) }}
}

// MillisColumn is a column of times, in milliseconds since the epoch.
func MillisColumn[R any](name string, of func(R) int64) ArrowColumn[R] {
	return ArrowColumn[R]{name, timestamp, func(b array.Builder, r R) { b.(*array.TimestampBuilder).Append(arrow.Timestamp(of(r))) }}
}

// DaysColumn is a column of dates, in days since the epoch.
func DaysColumn[R any](name string, of func(R) int64) ArrowColumn[R] {
	return ArrowColumn[R]{name, arrow.FixedWidthTypes.Date32, func(b array.Builder, r R) { b.(*array.Date32Builder).Append(arrow.Date32(of(r))) }}
}

// MapColumn is a column of maps of strings. of calls add for each pair.
func MapColumn[R any](name string, of func(r R, add func(key, value string))) ArrowColumn[R] {
	return ArrowColumn[R]{name, arrow.MapOf(arrow.BinaryTypes.String, arrow.BinaryTypes.String), func(b array.Builder, r R) {
		m := b.(*array.MapBuilder)
		m.Append(true)
		of(r, func(k, v string) {
			m.KeyBuilder().(*array.StringBuilder).Append(k)
			m.ItemBuilder().(*array.StringBuilder).Append(v)
		})
	}}
}

// WriteRows writes list as an Arrow IPC stream.
func WriteRows[R any](w io.Writer, columns []ArrowColumn[R], list []R) error {
	return WriteChunks(w, columns, list, 1)
}

// WriteChunks is WriteRows for columns that append up to chunkRows rows for each element of list.
func WriteChunks[R any](w io.Writer, columns []ArrowColumn[R], list []R, chunkRows int) error {
	return WriteBatches(w, columns, list, max(1, batchRows/chunkRows))
}

// WriteBatches is WriteRows with perBatch elements of list in each batch.
func WriteBatches[R any](w io.Writer, columns []ArrowColumn[R], list []R, perBatch int) error {
	fields := make([]arrow.Field, len(columns))
	for i, c := range columns {
		fields[i] = arrow.Field{Name: c.Name, Type: c.Type, Nullable: true}
	}
	schema := arrow.NewSchema(fields, nil)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	out := ipc.NewWriter(w, ipc.WithSchema(schema))
	for from := 0; from == 0 || from < len(list); from += perBatch {
		for _, r := range list[from:min(len(list), from+perBatch)] {
			for i, c := range columns {
				c.Append(b.Field(i), r)
			}
		}
		batch := b.NewRecordBatch()
		err := out.Write(batch)
		batch.Release()
		if err != nil {
			return fmt.Errorf("write Arrow batch: %w", err)
		}
	}
	if err := out.Close(); err != nil {
		return fmt.Errorf("end Arrow stream: %w", err)
	}
	return nil
}

// maxValues is the number of rows up to which text is faster than Arrow.
const maxValues = 12

// MemoryValues writes the samples of list, staleness markers aside, as a query of SQL
// that gives the rows and columns of the table of one metric. It gives "" if they
// are too many for that, or if text cannot say them exactly: not-a-number has
// many bit patterns, and histograms have more columns.
func MemoryValues(t Table, list []series.Series) (text string, m Memory, err error) {
	if t.Histograms || t.Starts || len(list) == 0 || len(list) > maxValues {
		return "", m, nil
	}
	var out []string
	var samples series.Samples
	for _, s := range list {
		if err := s.Read(&samples); err != nil {
			return "", m, fmt.Errorf("read series %s: %w", s.Labels(), err)
		}
		dropStale(&samples)
		n := samples.Len()
		if n == 0 {
			continue
		}
		if len(out)+n > maxValues {
			return "", Memory{}, nil
		}
		for i := range n {
			v := samples.Values[i]
			if math.IsNaN(v) || math.IsInf(v, 0) || samples.IsHistogram(i) {
				return "", Memory{}, nil
			}
			out = append(out, valuesRow(t, s, samples.Times[i], v))
		}
		m.Rows += int64(n)
		m.Refs = append(m.Refs, block.RefOf(s.Labels(), int64(n), samples.Times[0], samples.Times[n-1]))
	}
	if len(out) == 0 {
		return "", Memory{}, nil
	}
	names := make([]string, len(t.Columns))
	for i, c := range t.Columns {
		names[i] = syntax.QuoteName(c.Name)
	}
	return "SELECT * FROM (VALUES " + strings.Join(out, ", ") + ") t(" + strings.Join(names, ", ") + ")", m, nil
}

func valuesRow(t Table, s series.Series, at int64, v float64) string {
	cells := make([]string, len(t.Columns))
	for i, c := range t.Columns {
		switch c.Kind {
		case Time:
			cells[i] = "make_timestamptz(" + strconv.FormatInt(at, 10) + "::BIGINT * 1000)"
		case value:
			cells[i] = "'" + strconv.FormatFloat(v, 'g', -1, 64) + "'::DOUBLE"
		case Key:
			cells[i] = "'" + strconv.FormatInt(SeriesKey(s.Labels()), 10) + "'::BIGINT"
		default:
			cells[i] = "NULL::VARCHAR"
			if text := s.Labels().Get(c.Label); text != "" {
				cells[i] = Text(text)
			}
		}
	}
	return "(" + strings.Join(cells, ", ") + ")"
}
