package block

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/parquet-go/parquet-go/format"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// Writer writes one file of samples. It is used by one goroutine. After an error
// it can only be dropped, and so can what it wrote.
type Writer struct {
	fileWriter
	samples *sampleColumns
}

// NewWriter begins a file on w. Errors wrap series.ErrInvalid or are w's.
func NewWriter(w io.Writer, o Options) (*Writer, error) {
	o = o.withDefaults()
	b := &Writer{samples: newSampleColumns(o.PageRows)}
	if err := b.start(w, &samples, o, b.samples); err != nil {
		return nil, err
	}
	return b, nil
}

// Columns returns the labels that have a column, __name__ not counted.
func (w *Writer) Columns() []string { return w.labelNames }

// Grow allocates the index for that many more series, which have labelCount labels together. Calling it is optional. It saves the
// copies of a growing index, which add up to four times its size.
func (w *Writer) Grow(seriesCount, labelCount int) { w.index.grow(seriesCount, labelCount) }

// Append adds samples of one series. Series come in the order of series.Compare,
// and their samples in the order of time, one a millisecond; an error that wraps
// series.ErrInvalid says that they did not. A long series may come in parts, one
// after the other. A series without samples is left out. w keeps neither s nor
// what it points to.
func (w *Writer) Append(ls labels.Labels, s *series.Samples) error {
	if w.err == nil && s.Len() > 0 {
		w.err = w.appendSamples(ls, s)
	}
	return w.err
}

func (w *Writer) appendSamples(ls labels.Labels, s *series.Samples) error {
	for i := 1; i < len(s.Times); i++ {
		if s.Times[i] <= s.Times[i-1] {
			return series.Errorf(series.ErrInvalid, "series %v: timestamp %d is out of order after %d", ls, s.Times[i], s.Times[i-1])
		}
	}
	return w.append(part{
		ls: ls, rows: s.Len(), first: s.Times[0], last: s.Times[s.Len()-1], presence: presenceOf(s),
		add: func(from, to int) (int, bool, error) {
			n, err := w.samples.Add(s, from, to)
			return n, w.samples.Full(), err
		},
	})
}

// Close completes the file and says what is in it. It does not close the
// underlying writer, nor sync it.
func (w *Writer) Close() (Meta, error) { return w.close() }

// rowGroupBytes ends a row group early, at the next series or part of one: it
// bounds the writer's memory, which holds one row group's compressed pages.
const rowGroupBytes = 64 << 20

const parquetMagic = "PAR1"

// fileWriter is a file of either form while it is written: all but the columns that
// differ from row to row. It is used by one goroutine.
type fileWriter struct {
	form  *form
	out   *output
	opts  Options
	press *encoding.Press

	labelNames []string                // Of labels with a column, without __name__.
	columnOf   map[string]int          // Label name → position in labels.
	labels     []*encoding.LabelColumn // The first is __name__.
	rest       *encoding.MapColumn
	columns    rowColumns
	resolution int64 // Milliseconds, of aggregates.

	index  *builder
	open   []openGroup // Page groups of the row group being written.
	rows   int64       // Of the row group being written.
	groups []format.RowGroup
	pages  [][]encoding.ChunkIndex // By row group and leaf, for Parquet's page index.

	firstTimes map[int64]bool // Of the series that start in the page being filled, if Options.MinPageRows is set.

	last  labels.Labels
	lastT int64 // Time of the last thing in the last series.
	extra []labels.Label
	meta  Meta
	err   error
}

// rowColumns are the columns of a file that differ from row to row. Their pages
// break at the same rows.
type rowColumns interface {
	Chunks() []*encoding.Chunk // In the order of the form's leaves.
	// Flush ends the page and returns it for the series index; ok is false if there
	// was nothing to flush.
	Flush(p *encoding.Press) (g openGroup, ok bool, err error)
	// Finish completes the chunks of a row group. All pages must have been flushed.
	Finish(p *encoding.Press) error
	PageLen() int // Rows of the page being filled.
}

// pageBytes is the size of the finished pages.
func (w *fileWriter) pageBytes() int {
	n := 0
	for _, c := range w.columns.Chunks() {
		n += c.Bytes()
	}
	return n
}

func (w *fileWriter) labelBytes() int {
	n := w.rest.Key.DictionaryBytes() + w.rest.Value.DictionaryBytes()
	for _, c := range w.labels {
		n += c.DictionaryBytes()
	}
	return n
}

func (w *fileWriter) flushPage() error {
	clear(w.firstTimes)
	g, ok, err := w.columns.Flush(w.press)
	if ok {
		w.open = append(w.open, g)
	}
	return err
}

// chunks are all columns in file order.
func (w *fileWriter) chunks() []*encoding.Chunk {
	var all []*encoding.Chunk
	for _, c := range w.labels {
		all = append(all, &c.Chunk)
	}
	all = append(all, &w.rest.Key, &w.rest.Value)
	return append(all, w.columns.Chunks()...)
}

// flushRowGroup ends the row group and writes it, if it has rows.
func (w *fileWriter) flushRowGroup() error {
	if w.rows == 0 {
		return nil
	}
	if err := w.finishColumns(); err != nil {
		return err
	}
	group := format.RowGroup{
		NumRows:        w.rows,
		FileOffset:     w.out.size,
		Ordinal:        int16(min(len(w.groups), 1<<15-1)),
		SortingColumns: []format.SortingColumn{{ColumnIdx: 0}},
	}
	w.place()
	var indexes []encoding.ChunkIndex
	for _, c := range w.chunks() {
		column := c.ColumnChunk(w.press, w.out.size)
		group.Columns = append(group.Columns, column)
		group.TotalByteSize += c.Uncompressed
		group.TotalCompressedSize += int64(c.Bytes())
		indexes = append(indexes, c.PageIndex(w.out.size))
		if _, err := w.out.Write(c.Buf); err != nil {
			return fmt.Errorf("write column %v: %w", c.Path, err)
		}
		c.Reset()
	}
	w.groups, w.pages = append(w.groups, group), append(w.pages, indexes)
	w.rows = 0
	return nil
}

func (w *fileWriter) finishColumns() error {
	if err := w.flushPage(); err != nil {
		return err
	}
	for _, c := range w.labels {
		if err := c.Finish(w.press, w.rows); err != nil {
			return err
		}
	}
	if err := w.rest.Finish(w.press); err != nil {
		return err
	}
	return w.columns.Finish(w.press)
}

// place moves the open page groups to the index, now that the place of their
// chunks in the file is known.
func (w *fileWriter) place() {
	base := w.out.size
	for _, c := range w.chunks() {
		c.Base = base
		base += int64(c.Bytes())
	}
	columns := w.columns.Chunks()
	for _, g := range w.open {
		w.index.AddGroup(g.Place(w.form, columns))
	}
	w.open = w.open[:0]
}

// start begins the file on w.
func (w *fileWriter) start(out io.Writer, f *form, o Options, c rowColumns) error {
	if err := o.validate(); err != nil {
		return err
	}
	p, err := o.press()
	if err != nil {
		return err
	}
	w.form, w.out, w.opts, w.press, w.columns = f, newOutput(out), o, p, c
	if o.Effort == Snappy {
		w.out.sum = nil
	}
	w.firstTimes = map[int64]bool{}
	w.columnOf = map[string]int{labels.MetricName: 0}
	w.labels = []*encoding.LabelColumn{encoding.NewLabelColumn(encoding.StringLeaf(false, labels.MetricName))}
	w.rest, w.index = encoding.NewMapColumn(labelsColumn), newBuilder(f)
	fields := labelFields(f, o)
	for _, field := range fields {
		w.columnOf[field.Label] = len(w.labels)
		w.labelNames = append(w.labelNames, field.Label)
		w.labels = append(w.labels, encoding.NewLabelColumn(encoding.StringLeaf(true, field.Column)))
	}
	if o.Iceberg {
		w.useIceberg(fields)
	}
	if _, err := w.out.Write([]byte(parquetMagic)); err != nil {
		return fmt.Errorf("write file header: %w", err)
	}
	return nil
}

// part is one call of Append: rows of a series and their times.
type part struct {
	ls          labels.Labels
	rows        int
	first, last int64 // Milliseconds.
	presence    Presence
	// add gives rows [from, to) to the columns and says how many they took; they
	// take less if their page is full.
	add func(from, to int) (n int, full bool, err error)
}

// append adds a series, or more of the last one.
func (w *fileWriter) append(p part) error {
	more, err := w.follows(p)
	if err != nil {
		return err
	}
	if err := w.endShared(p, more); err != nil {
		return err
	}
	if !more && w.opts.MinPageRows > 0 {
		w.firstTimes[p.first] = true
	}
	for from := 0; from < p.rows; {
		take := min(p.rows-from, int(int64(w.opts.RowGroupRows)-w.rows))
		if err := w.addLabels(p.ls, take); err != nil {
			return err
		}
		if err := w.addRows(p, from, from+take); err != nil {
			return err
		}
		from += take
		w.rows += int64(take)
		if w.rows == int64(w.opts.RowGroupRows) {
			if err := w.flushRowGroup(); err != nil {
				return err
			}
		}
	}
	w.count(p, more)
	return nil
}

// follows checks the order of series and times; more says that p goes on with
// the last series.
func (w *fileWriter) follows(p part) (more bool, err error) {
	if !p.ls.Has(labels.MetricName) {
		return false, series.Errorf(series.ErrInvalid, "series %v has no %s", p.ls, labels.MetricName)
	}
	if w.meta.Series == 0 {
		return false, nil
	}
	switch order := series.Compare(w.last, p.ls); {
	case order > 0:
		return false, series.Errorf(series.ErrInvalid, "series %v is out of order after %v", p.ls, w.last)
	case order == 0 && p.first <= w.lastT:
		return true, series.Errorf(series.ErrInvalid, "series %v continues at timestamp %d, which is not after %d", p.ls, p.first, w.lastT)
	default:
		return order == 0, nil
	}
}

// endShared ends what p should not share: the row group in front of a new
// metric, if it is at least half full, or in any case if it is large in bytes;
// the page in front of a series that fills half a page, if it is half full, and in front of a series of another scrape
// target, if it has Options.MinPageRows.
func (w *fileWriter) endShared(p part, more bool) error {
	half := w.rows >= int64(w.opts.RowGroupRows)/2
	switch {
	case half && !more && p.ls.Get(labels.MetricName) != w.last.Get(labels.MetricName):
		return w.flushRowGroup()
	case w.pageBytes() > rowGroupBytes || w.labelBytes() > rowGroupBytes:
		return w.flushRowGroup()
	case !more && min(p.rows, w.columns.PageLen()) >= w.opts.PageRows/2:
		return w.flushPage()
	case !more && w.opts.MinPageRows > 0 && w.columns.PageLen() >= w.opts.MinPageRows && !w.firstTimes[p.first]:
		return w.flushPage()
	default:
		return nil
	}
}

func (w *fileWriter) addLabels(ls labels.Labels, rows int) (err error) {
	w.extra = w.extra[:0]
	ls.Range(func(l labels.Label) {
		i, ok := w.columnOf[l.Name]
		if !ok {
			w.extra = append(w.extra, l)
		} else if err == nil {
			err = w.labels[i].Add(w.press, w.rows, l.Value, rows)
		}
	})
	if err != nil {
		return err
	}
	return w.rest.Add(w.press, w.extra, rows)
}

func (w *fileWriter) addRows(p part, from, to int) error {
	for from < to {
		n, full, err := p.add(from, to)
		if err != nil {
			return err
		}
		from += n
		if full {
			if err := w.flushPage(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *fileWriter) count(p part, more bool) {
	m := &w.meta
	name := p.ls.Get(labels.MetricName)
	if m.Series == 0 {
		m.MinT, m.MaxT, m.MinName = p.first, p.last, name
	}
	m.MinT, m.MaxT, m.MaxName = min(m.MinT, p.first), max(m.MaxT, p.last), name
	m.Rows += int64(p.rows)
	w.last, w.lastT = p.ls, p.last
	if more {
		w.index.Extend(p.rows, p.first, p.last, p.presence)
		return
	}
	m.Series++
	w.index.Add(p.ls, p.rows, p.first, p.last, p.presence)
}

// close completes the file and says what is in it.
func (w *fileWriter) close() (Meta, error) {
	if w.err != nil {
		return Meta{}, w.err
	}
	w.err = series.Errorf(series.ErrInvalid, "file is closed")
	if err := w.flushRowGroup(); err != nil {
		return Meta{}, err
	}
	if err := w.writeTail(); err != nil {
		return Meta{}, err
	}
	if err := w.out.buf.Flush(); err != nil {
		return Meta{}, fmt.Errorf("write file footer: %w", err)
	}
	w.meta.Size = w.out.size
	if w.out.sum != nil {
		w.out.sum.Sum(w.meta.SHA256[:0])
	}
	w.meta.TailCRC = w.out.tail
	w.press.Release()
	w.press = nil
	return w.meta, nil
}

// Layout is how a file looks to a reader of Parquet: which columns and row
// groups there are. It is shared: do not modify it.
type Layout struct {
	Labels []string // Labels with a column, in the file's order; without __name__.
	// Columns are the names of these columns. Where they are not the labels' own, a ^
	// stands before each capital letter, to keep them apart from other labels. In an
	// Iceberg-compatible file, they are the names from Options.Fields.
	Columns []string
	Iceberg bool    // The file is Iceberg-compatible.
	IDs     []int32 // The field IDs of Columns, if Iceberg is set.
	// MapLabels are the labels that series of the file have only in __labels__,
	// sorted.
	MapLabels []string
	RowGroups []RowGroup

	Stale      bool // Some row is a staleness marker, or it is not known.
	Histograms bool // Some row is a native histogram.
	Starts     bool // Some row has a start timestamp.
}

// RowGroup is one row group of a file.
type RowGroup struct {
	FirstRow int64
	Rows     int64
	Bytes    int64 // Compressed, of all columns.
	// Least and greatest of the rows.
	MinName, MaxName string
	MinT, MaxT       int64            // Milliseconds, both included.
	Columns          map[string]int64 // Compressed bytes by name of the top-level column.
}

var errLayout = errors.New("metadata does not match the columns or rows of the file")

func (l *Layout) sizeBytes() int64 {
	const columnBytes = 64
	n := (2*len(l.Labels) + len(l.MapLabels)) * columnBytes
	for i := range l.RowGroups {
		n += (3 + len(l.RowGroups[i].Columns)) * columnBytes
	}
	return int64(n)
}

func makeLayout(x *root, m *format.FileMetaData) (*Layout, error) {
	l := &Layout{Iceberg: x.micros}
	var err error
	if l.Columns, err = labelColumns(m.Schema); err != nil {
		return nil, err
	}
	l.Labels = slices.Clone(l.Columns)
	if l.Iceberg {
		for i := range l.Columns {
			l.IDs = append(l.IDs, m.Schema[2+i].FieldID) // They follow the root and __name__.
		}
	}
	for _, kv := range m.KeyValueMetadata {
		if name, ok := strings.CutPrefix(kv.Key, labelOfColumn); ok && slices.Contains(l.Columns, name) {
			l.Labels[slices.Index(l.Columns, name)] = kv.Value
		}
	}
	for _, label := range x.labels {
		if !slices.Contains(l.Labels, label.name) {
			l.MapLabels = append(l.MapLabels, strings.Clone(label.name))
		}
	}
	l.Histograms, l.Starts = x.histograms, x.starts
	row := int64(0)
	for i := range m.RowGroups {
		g, stale, err := rowGroup(&m.RowGroups[i], row)
		if err != nil {
			return nil, err
		}
		if err := nameRowGroup(x, &g); err != nil {
			return nil, err
		}
		if x.micros {
			g.MinT, g.MaxT = g.MinT/encoding.MicrosPerMilli, g.MaxT/encoding.MicrosPerMilli
		}
		l.Stale = l.Stale || stale
		row += g.Rows
		l.RowGroups = append(l.RowGroups, g)
	}
	if row != x.rows {
		return nil, errLayout
	}
	return l, nil
}

// labelColumns returns the columns between __name__ and __labels__.
func labelColumns(elements []format.SchemaElement) ([]string, error) {
	if len(elements) < 2 || elements[1].Name != labels.MetricName {
		return nil, errLayout
	}
	var names []string
	for _, e := range elements[2:] {
		if e.Name == labelsColumn {
			return names, nil
		}
		names = append(names, e.Name)
	}
	return nil, errLayout
}

// rowGroup describes a row group that begins at row first. stale: it has a
// staleness marker, or its statistics do not tell.
func rowGroup(from *format.RowGroup, first int64) (g RowGroup, stale bool, err error) {
	g = RowGroup{FirstRow: first, Rows: from.NumRows, Columns: map[string]int64{}}
	stale = true
	timed := false
	for i := range from.Columns {
		m := &from.Columns[i].MetaData
		if len(m.PathInSchema) == 0 {
			return g, true, errLayout
		}
		g.Bytes += m.TotalCompressedSize
		g.Columns[m.PathInSchema[0]] += m.TotalCompressedSize
		least, greatest := m.Statistics.MinValue, m.Statistics.MaxValue
		switch m.PathInSchema[0] {
		case columnTime:
			if len(least) != 8 || len(greatest) != 8 {
				return g, true, errLayout
			}
			g.MinT, g.MaxT = int64(binary.LittleEndian.Uint64(least)), int64(binary.LittleEndian.Uint64(greatest))
			timed = true
		case columnStale:
			stale = len(greatest) != 1 || greatest[0] != 0
		case columnStaleTime:
			stale = m.Statistics.NullCount != g.Rows
		}
	}
	if !timed || g.Rows <= 0 {
		return g, true, errLayout
	}
	return g, stale, nil
}

// nameRowGroup sets the names from the series index: long ones are not in the
// statistics.
func nameRowGroup(x *root, g *RowGroup) error {
	if g.FirstRow+g.Rows > x.rows {
		return errLayout
	}
	g.MinName = strings.Clone(x.metricAt(g.FirstRow))
	g.MaxName = strings.Clone(x.metricAt(g.FirstRow + g.Rows - 1))
	return nil
}

// maxLabelColumns is the greatest number of labels of a file that get a column
// of their own, __name__ not counted.
const maxLabelColumns = 200

// Effort is how much CPU time is spent to make a file smaller.
type Effort int

// The efforts. Compared to balanced, quick takes less time for a few percent more bytes.
const (
	balanced Effort = iota
	quick
	// Uncompressed takes half of the time of quick for four times the bytes. Other programs read such
	// a file; a Reader has its index, and no Scan.
	Uncompressed
	// Snappy is between quick and Uncompressed in time and size. A Reader cannot scan it either, and Meta.SHA256 is not computed.
	Snappy
)

// temporary reports whether files are only for other programs, and never part of a store.
func (e Effort) temporary() bool { return e == Uncompressed || e == Snappy }

// Options steer a Writer. Zero fields take the default.
type Options struct {
	// Labels are the names of the labels that get a column, most used first.
	// Writer.Columns tells which of them did.
	Labels []string
	// Spellings are labels in other files, by their names in lower case: as they are
	// written, or "" if in several ways. It keeps columns apart that differ by letter case
	// alone. It may be nil, and is only read.
	Spellings map[string]string

	// Iceberg selects the Iceberg-compatible format. Exactly those of Labels that are in Fields then get a column, so
	// Labels must list every label in the file. Fields must have distinct IDs and column names, and is only read.
	Iceberg bool
	Fields  []series.Field

	Level    int    // Level of compaction. Above 0, encodings are chosen by trying them.
	Writer   string // Who writes: program and node, for people.
	Sequence int64  // Commit sequence if already known, for people and for rebuilding the catalog.
	// CatalogVersion is set by flushes, which do not know their sequence number yet. That number will be greater.
	CatalogVersion int64
	Flushed        bool // CatalogVersion is recorded even if it is 0.

	// MinPageRows, unless it is 0, is the size from which a page accepts only series that start at the same time as one that it
	// already has. Those are usually from the same scrape target, so they compress well together and are queried together.
	MinPageRows  int
	PageRows     int // Samples a page at most; default defaultPageRows.
	RowGroupRows int // Rows a row group at most; default DefaultRowGroupRows.
	Effort       Effort
	// BlockSeries is the number of series in a block of a split index. With 0 the index is not split, and releases up to 0.4.0
	// can read the file.
	BlockSeries int

	small bool // See ForSeries.
}

// Defaults and bounds. A page is read as a whole, also for one series of it:
// pages of 16,000 rows make a file 2 % smaller and a wide scan 5 % faster than
// those of 8,000, but a narrow read takes twice as long; with 4,000 a wide scan
// is 10 % slower.
const (
	defaultPageRows     = 8_000
	DefaultRowGroupRows = 1 << 20

	maxRowGroupRows = 1 << 30
)

func (o Options) withDefaults() Options {
	if o.PageRows == 0 {
		o.PageRows = defaultPageRows
	}
	if o.RowGroupRows == 0 {
		o.RowGroupRows = DefaultRowGroupRows
	}
	return o
}

func (o Options) validate() error {
	switch {
	case o.PageRows < 1 || o.PageRows > maxRows:
		return series.Errorf(series.ErrInvalid, "rows per page is %d, must be between 1 and %d", o.PageRows, maxRows)
	case o.RowGroupRows < 1 || o.RowGroupRows > maxRowGroupRows:
		return series.Errorf(series.ErrInvalid, "rows per row group is %d, must be between 1 and %d", o.RowGroupRows, maxRowGroupRows)
	case o.BlockSeries < 0 || o.BlockSeries > 0 && o.Effort.temporary():
		return series.Errorf(series.ErrInvalid, "cannot split the index into blocks of %d series", o.BlockSeries)
	case o.Effort < balanced || o.Effort > Snappy:
		return series.Errorf(series.ErrInvalid, "unknown compression effort %d", o.Effort)
	}
	return nil
}

func (o Options) press() (*encoding.Press, error) {
	switch o.Effort {
	case Uncompressed:
		return encoding.NewPlainPress(), nil
	case Snappy:
		return encoding.NewSnappyPress(), nil
	}
	return encoding.TakePress(encoding.PressOptions{Dense: o.Effort == balanced, Thorough: o.Level > 0 || o.small, BothFloats: o.small})
}

// labelsColumn has the labels without a column of their own.
const labelsColumn = "__labels__"

// capital stands before each capital letter in the name of a column whose label's name is
// another's in other letters: engines of SQL take such names for one.
const capital = '^'

// LabelsByUse returns the names of the labels of series for Options.Labels.
func LabelsByUse(all iter.Seq[labels.Labels]) []string {
	count := map[string]int{}
	for ls := range all {
		ls.Range(func(l labels.Label) { count[l.Name]++ })
	}
	delete(count, labels.MetricName)
	return slices.SortedFunc(maps.Keys(count), func(a, b string) int {
		return cmp.Or(cmp.Compare(count[b], count[a]), cmp.Compare(a, b))
	})
}

func apart(label string) string {
	var b strings.Builder
	for _, r := range label {
		if unicode.IsUpper(r) {
			b.WriteRune(capital)
		}
		b.WriteRune(r)
	}
	return b.String()
}

// columnNames returns which of o.Labels get a column, and what these are called: the first
// maxLabelColumns that can have one. Others are in __labels__: those of the fixed columns,
// what DuckDB calls the number of a file, and what apart would not keep apart or no statement
// can write.
func columnNames(f *form, o Options) (chosen, names []string) {
	taken := map[string]bool{"": true, labels.MetricName: true, labelsColumn: true, "file_index": true}
	for _, l := range f.Leaves {
		taken[l.Path[0]] = true
	}
	here := map[string]string{}
	for _, label := range o.Labels {
		lower := strings.ToLower(label)
		if other, ok := here[lower]; ok && other != label {
			here[lower] = ""
		} else {
			here[lower] = label
		}
	}
	for _, label := range o.Labels {
		if taken[label] || strings.ContainsAny(label, "\x00"+string(capital)) || len(chosen) == maxLabelColumns {
			continue
		}
		name, lower := label, strings.ToLower(label)
		elsewhere, known := o.Spellings[lower]
		if lower != label && (taken[lower] || here[lower] == "" || known && elsewhere != label) {
			name = apart(label)
		}
		taken[label] = true
		chosen, names = append(chosen, label), append(names, name)
	}
	return chosen, names
}

// LevelOptions are what a file of a level is written with: flushed (0), a part of
// a day (1), a day (2), a week (3), a month (4), a year (5).
//
// Levels 0 and 1 are written during ingestion, read by most dashboards and soon replaced. They are compressed quickly and have
// small pages: with 4,000 rows instead of 8,000, a read of one series takes about half the time, for a few percent more bytes.
//
// Larger pages would make day files and aggregates 10 to 25% smaller, because series would share their timestamps. But a
// dashboard of one host or pod would then fetch and decompress the samples of its neighbours too.
//
// Row groups of 256,000 rows instead
// of 1,000,000 cost 1 % of size and a scan of everything 3 %, but one series is
// found by DuckDB in half the time or less; what is read mostly whole and soon
// replaced does without. Pages of 16,000 rows suit files in which a series has more
// than that.
func LevelOptions(level int) Options {
	o := Options{Level: level, MinPageRows: 4_000, PageRows: defaultPageRows, RowGroupRows: DefaultRowGroupRows, Effort: quick}
	if level >= 2 {
		o.MinPageRows, o.RowGroupRows, o.Effort = 0, 1<<18, balanced
	}
	if level >= 3 {
		o.PageRows = 16_000
	}
	return o
}

// ForSeries adapts o to a file with about n series. Small files favour size over the CPU time of writes and reads, which is
// low in total.
func (o Options) ForSeries(n int) Options {
	const fewSeries = 1_000
	if n <= fewSeries && o.Level < 2 {
		o.MinPageRows, o.Effort, o.small = 0, balanced, true
	}
	return o
}

// output counts and checksums what is written.
type output struct {
	buf  *bufio.Writer
	size int64
	sum  hash.Hash // nil if it is not needed.
	tail uint32    // CRC-32C since the last beginTail.
}

func newOutput(w io.Writer) *output {
	return &output{buf: bufio.NewWriterSize(w, 1<<16), sum: sha256.New()}
}

func (o *output) beginTail() { o.tail = 0 }

func (o *output) Write(b []byte) (int, error) {
	n, err := o.buf.Write(b)
	o.size += int64(n)
	if o.sum != nil {
		o.sum.Write(b[:n])
	}
	o.tail = crc32.Update(o.tail, encoding.Castagnoli, b[:n])
	return n, err
}

// Meta is what the catalog must know of a file.
type Meta struct {
	Size    int64    // Bytes.
	SHA256  [32]byte // Of the whole file.
	Tail    int64    // Offset of the tail (series index and footer), for Open.
	TailCRC uint32   // CRC-32C of the bytes from Tail to the end.

	Rows   int64
	Series int64

	// Least and greatest of the file; zero if it has no rows.
	MinT, MaxT       int64 // Milliseconds, both included.
	MinName, MaxName string
}
