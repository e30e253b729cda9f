package block

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// corruptError says that bytes of a file are damaged or missing. It wraps
// series.ErrCorrupt.
type corruptError = encoding.CorruptError

// Reader answers from one file. The series index is in memory; samples are read
// from the file by a Scan. All methods may be called from any goroutine.
type Reader struct {
	file   source
	index  *Index
	tail   tail
	layout atomic.Pointer[Layout] // nil until asked for.
}

// tail is where the end of the file begins, and what the catalog knows of it.
type tail struct {
	offset, size int64
	crc          uint32
}

const footerEnd = 8 // Bytes of the footer's length and the magic number.

// Open reads the tail of a file, which begins at offset tail and has the CRC-32C
// tailCRC (both from Meta), and nothing else. r must stay readable as long as
// the Reader is used; name is for errors. A file that is not as recorded is a
// corruptError.
func Open(r io.ReaderAt, size int64, name string, tail int64, tailCRC uint32) (*Reader, error) {
	return open(&samples, r, size, name, tail, tailCRC)
}

func open(f *form, r io.ReaderAt, size int64, name string, tail int64, tailCRC uint32) (*Reader, error) {
	corrupt := func(what string) error { return encoding.Corrupt(name, tail, what) }
	if tail < int64(len(parquetMagic)) || tail > size-footerEnd || size-tail > maxBytes {
		return nil, corrupt(fmt.Sprintf("tail offset is outside the file (%d bytes)", size))
	}
	b := make([]byte, size-tail)
	crc, err := encoding.Read(r, name, b, tail, tailCRC, nil)
	if err != nil {
		return nil, err
	}
	if crc != tailCRC {
		return nil, corrupt(fmt.Sprintf("tail checksum is %08x, expected %08x", crc, tailCRC))
	}
	if string(b[len(b)-4:]) != parquetMagic {
		return nil, corrupt("missing Parquet footer")
	}
	if n := binary.LittleEndian.Uint32(b[len(b)-footerEnd:]); int64(n) > int64(len(b)-footerEnd) {
		return nil, corrupt("footer is longer than the tail")
	}
	z, err := encoding.TakeInflater()
	if err != nil {
		return nil, err
	}
	defer z.Release()
	x, err := parse(f, b, tail, z)
	if err != nil {
		return nil, corrupt(err.Error())
	}
	opened := newReader(f, r, name, x)
	opened.tail.offset, opened.tail.size, opened.tail.crc = tail, size-tail, tailCRC
	return opened, nil
}

func newReader(f *form, r io.ReaderAt, name string, x *Index) *Reader {
	return &Reader{file: source{File: r, Name: name, Form: f, Groups: x.Groups, Micros: x.micros}, index: x}
}

// UseCache makes scans keep and look for decoded pages in c. It must be called
// before the first Scan.
func (r *Reader) UseCache(c *Cache) { r.file.Cache = c }

// Name is what Open was given.
func (r *Reader) Name() string { return r.file.Name }

// Series is the number of series.
func (r *Reader) Series() int { return r.index.Series() }

// Rows is the number of samples.
func (r *Reader) Rows() int64 { return r.index.Rows() }

// Sizes is that of the index.
func (r *Reader) Sizes(fn func(metric string, rows, bytes int64)) { r.index.Sizes(fn) }

// SizeBytes is the memory that r takes when every series has been asked for.
func (r *Reader) SizeBytes() int64 { return r.index.SizeBytes() }

// Layout returns the file's layout. It is read from the file at the first call
// and then kept. A file that is not as recorded is a corruptError.
func (r *Reader) Layout() (*Layout, error) {
	if l := r.layout.Load(); l != nil {
		return l, nil
	}
	footer, err := r.readFooter()
	if err != nil {
		return nil, fmt.Errorf("read layout: %w", err)
	}
	l, err := makeLayout(r.index, footer)
	if err != nil {
		return nil, fmt.Errorf("read layout: %w", r.footerFault(err))
	}
	r.layout.Store(l) // Of two at a time, either is right.
	return l, nil
}

// readFooter reads the tail again, whose checksum covers the footer.
func (r *Reader) readFooter() (*format.FileMetaData, error) {
	if r.tail.size < footerEnd {
		return nil, r.footerFault(errLayout) // The Reader was not opened from a file.
	}
	b := make([]byte, r.tail.size)
	crc, err := encoding.Read(r.file.File, r.file.Name, b, r.tail.offset, r.tail.crc, nil)
	if err != nil {
		return nil, err
	}
	if crc != r.tail.crc {
		return nil, r.footerFault(fmt.Errorf("tail checksum is %08x, expected %08x", crc, r.tail.crc))
	}
	n := int(binary.LittleEndian.Uint32(b[len(b)-footerEnd:]))
	if n > len(b)-footerEnd {
		return nil, r.footerFault(errLayout)
	}
	m := &format.FileMetaData{}
	if err := thrift.Unmarshal(new(thrift.CompactProtocol), b[len(b)-footerEnd-n:len(b)-footerEnd], m); err != nil {
		return nil, r.footerFault(err)
	}
	return m, nil
}

func (r *Reader) footerFault(err error) error {
	if errors.As(err, new(*corruptError)) {
		return err
	}
	return encoding.Corrupt(r.file.Name, r.tail.offset, fmt.Sprintf("footer: %v", err))
}

const (
	minTime = math.MinInt64
	maxTime = math.MaxInt64
)

// Ref is one series of a file, or of rows in memory, and where its rows are.
type Ref struct {
	labelled   labelled
	FirstRow   int64
	Rows       int64
	MinT, MaxT int64 // Milliseconds; of the first and last sample.
	Presence   Presence
	Number     int32 // In the file.
}

// labelled has the labels of series by their number. Those of a file are made when they
// are first asked for: to count series takes none.
type labelled interface {
	Labels(number int) labels.Labels
}

// single is a series that is in no file.
type single struct{ labels labels.Labels }

func (s single) Labels(int) labels.Labels { return s.labels }

// RefOf returns the Ref of a series that is in no file.
func RefOf(ls labels.Labels, rows, minT, maxT int64) Ref {
	return Ref{labelled: single{ls}, Rows: rows, MinT: minT, MaxT: maxT}
}

// Labels are those of the series.
func (r *Ref) Labels() labels.Labels { return r.labelled.Labels(int(r.Number)) }

// Select returns the series that match all matchers and whose time range (first
// to last sample) meets minT … maxT, in the order of series.Compare. limit is
// the greatest number of them; 0 is all. It reads nothing from the file.
func (r *Reader) Select(matchers []*labels.Matcher, minT, maxT int64, limit int) []Ref {
	var refs []Ref
	r.Match(matchers, minT, maxT, func(number int32) bool {
		if len(refs) == cap(refs) {
			refs = slices.Grow(refs, max(len(refs), 1)) // append copies long lists four times as often.
		}
		refs = append(refs, r.Ref(number))
		return limit <= 0 || len(refs) < limit
	})
	return refs
}

// Match calls fn with the number of each series that Select returns, in the same order,
// until it returns false.
func (r *Reader) Match(matchers []*labels.Matcher, minT, maxT int64, fn func(number int32) bool) {
	r.index.Each(matchers, minT, maxT, func(i int) bool { return fn(int32(i)) })
}

// Ref returns that of the series with a number, which is cheap to make again.
func (r *Reader) Ref(number int32) Ref {
	i := int(number)
	firstRow, rows, minT, maxT := r.index.Of(i)
	return Ref{r.index, firstRow, rows, minT, maxT, r.index.Presence(i), number}
}

// Identity returns that of the series with a Ref.Number.
func (r *Reader) Identity(number int32) series.Identity { return r.index.Identity(int(number)) }

// LabelNames returns the sorted names of labels of the series that Select
// returns.
func (r *Reader) LabelNames(matchers []*labels.Matcher, minT, maxT int64) []string {
	return r.index.LabelNames(matchers, minT, maxT)
}

// LabelValues returns the sorted values of one label in the series that Select
// returns.
func (r *Reader) LabelValues(name string, matchers []*labels.Matcher, minT, maxT int64) []string {
	return r.index.LabelValues(name, matchers, minT, maxT)
}

// groups yields the page groups that hold rows of ref in minT … maxT.
func (r *Reader) groups(ref Ref, minT, maxT int64) func(yield func(g int) bool) {
	return func(yield func(g int) bool) {
		if ref.MinT > maxT || ref.MaxT < minT {
			return
		}
		groups := r.index.Groups
		for g := r.index.GroupAt(ref.FirstRow); g < len(groups) && groups[g].FirstRow < ref.FirstRow+ref.Rows; g++ {
			if groups[g].MinT <= maxT && groups[g].MaxT >= minT && !yield(g) {
				return
			}
		}
	}
}

// Scan reads samples of a time range. It is used by one goroutine. Reading
// series in file order is the fast way: the page decoded last is kept. Close
// must be called once.
type Scan struct {
	reader     *Reader
	minT, maxT int64
	pages      sampleReader
}

// Scan begins to read samples of minT … maxT, both included.
func (r *Reader) Scan(minT, maxT int64) *Scan {
	return &Scan{reader: r, minT: minT, maxT: maxT, pages: newSampleReader(&r.file)}
}

// Count makes the scan count what it reads in r, which may be nil. It must be
// called before Prefetch and Read.
func (s *Scan) Count(r *series.Reads) { s.pages.Count(r) }

// Close lets go of memory and waits for what runs ahead. The file stays open.
func (s *Scan) Close() { s.pages.Close() }

// Read appends the series' samples in the range to dst, in the order of time.
// Histograms that samples point to are shared: do not modify them. A damaged
// file is a corruptError; dst may then hold a part.
func (s *Scan) Read(ref Ref, dst *series.Samples) error {
	end := ref.FirstRow + ref.Rows
	for g := range s.reader.groups(ref, s.minT, s.maxT) {
		group := &s.reader.index.Groups[g]
		from := max(ref.FirstRow-group.FirstRow, 0)
		to := min(end-group.FirstRow, int64(group.Rows))
		if err := s.pages.Append(dst, g, int(from), int(to), ref.MinT, s.minT, s.maxT); err != nil {
			return fmt.Errorf("read samples: %w", err)
		}
	}
	return nil
}

// Prefetch says that the given series will be read, in the order of Select, and
// begins to decode their pages on another processor. Series may be left out.
// It starts nothing if it was called before or if there is little to read.
//
// If the series are many, or fill at least half of their pages, the scan decodes whole pages from then on.
func (s *Scan) Prefetch(refs iter.Seq[Ref]) {
	const manySeries = 64
	var plan []int // The page groups of refs, each once.
	var count, needed, planned int64
	for ref := range refs {
		count++
		for g := range s.reader.groups(ref, s.minT, s.maxT) {
			group := &s.reader.index.Groups[g]
			needed += min(ref.FirstRow+ref.Rows, group.FirstRow+int64(group.Rows)) - max(ref.FirstRow, group.FirstRow)
			if n := len(plan); n == 0 || plan[n-1] < g {
				plan, planned = append(plan, g), planned+int64(group.Rows)
			}
		}
	}
	if count >= manySeries || 2*needed >= planned {
		s.pages.Prefetch(plan)
	}
}

// Each calls fn for every series in file order with all of its samples, which
// are valid until fn returns. It stops at the first error and returns it.
func (r *Reader) Each(fn func(labels.Labels, *series.Samples) error) error {
	s := r.Scan(minTime, maxTime)
	defer s.Close()
	var samples series.Samples
	for i := range r.Series() {
		ref := r.Ref(int32(i))
		samples.Reset()
		if err := s.Read(ref, &samples); err != nil {
			return err
		}
		if err := fn(ref.Labels(), &samples); err != nil {
			return err
		}
	}
	return nil
}

// Examined is what a file tells of itself.
type Examined struct {
	Meta
	Level    int
	Sequence int64  // Commit sequence; 0 where it was not known yet, as in flushed files.
	Writer   string // "" for exemplars.
	Iceberg  bool   // The file is Iceberg-compatible.
	// CatalogVersion is Options.CatalogVersion.
	CatalogVersion int64
}

// Examine reads a whole file of which no catalog knows anything: of samples, aggregates or
// exemplars. There is no checksum to compare it with, so only damage that contradicts itself
// is found; it is a corruptError.
func Examine(r io.ReaderAt, size int64, name string) (Examined, error) {
	var e Examined
	m, err := footerOf(r, size, name)
	if err != nil {
		return e, err
	}
	says := map[string]string{}
	for _, pair := range m.KeyValueMetadata {
		if key, ours := strings.CutPrefix(pair.Key, "herringbone."); ours {
			says[key] = pair.Value
		}
	}
	number := func(key string) int64 {
		n, parseErr := strconv.ParseInt(says[key], 10, 64)
		if parseErr != nil && err == nil {
			err = encoding.Corrupt(name, size, fmt.Sprintf("footer: invalid value for herringbone.%s: %.40q", key, says[key]))
		}
		return n
	}
	if number("format") > IcebergFormat {
		return e, series.Errorf(series.ErrInvalid, "file %s has format version %s, but this binary supports only up to %d; upgrade Herringbone", name, says["format"], IcebergFormat)
	}
	_, samples := says["index_offset"] // Or aggregates.
	if samples {
		e.Writer, e.Level, e.Sequence = says["writer"], int(number("level")), number("sequence")
		e.Tail, e.MinT, e.MaxT = number("index_offset"), number("min_time"), number("max_time")
	}
	if _, ok := says["catalog_version"]; ok {
		e.CatalogVersion = number("catalog_version")
	}
	if err == nil && (e.Tail < 0 || e.Tail > size) {
		err = encoding.Corrupt(name, size, fmt.Sprintf("footer: invalid series index offset %d", e.Tail))
	}
	if err != nil {
		return e, err
	}
	if err := e.sum(r, size); err != nil {
		return e, fmt.Errorf("read file %s: %w", name, err)
	}
	if !samples {
		return e, e.countExemplars(r, name)
	}
	_, aggregates := says["resolution"]
	return e, e.readIndex(r, name, aggregates)
}

// footerOf reads the footer of a Parquet file. What decodes it may panic at bytes that no
// checksum has spoken for.
func footerOf(r io.ReaderAt, size int64, name string) (m *format.FileMetaData, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = encoding.Corrupt(name, size, fmt.Sprintf("footer: %v", p))
		}
	}()
	corrupt := func(what string) error { return encoding.Corrupt(name, size, what) }
	end := make([]byte, footerEnd)
	if size < int64(len(parquetMagic)+footerEnd) {
		return nil, corrupt(fmt.Sprintf("invalid size for a Parquet file: %d bytes", size))
	}
	if _, err := r.ReadAt(end, size-footerEnd); err != nil && err != io.EOF {
		return nil, fmt.Errorf("read file %s: %w", name, err)
	}
	n := int64(binary.LittleEndian.Uint32(end))
	if string(end[4:]) != parquetMagic || n > size-footerEnd || n > maxBytes {
		return nil, corrupt("missing Parquet footer")
	}
	footer := make([]byte, n)
	if _, err := r.ReadAt(footer, size-footerEnd-n); err != nil && err != io.EOF {
		return nil, fmt.Errorf("read file %s: %w", name, err)
	}
	m = &format.FileMetaData{}
	if err := thrift.Unmarshal(new(thrift.CompactProtocol), footer, m); err != nil {
		return nil, corrupt(fmt.Sprintf("footer: %v", err))
	}
	return m, nil
}

// sum reads all bytes for the checksums.
func (e *Examined) sum(r io.ReaderAt, size int64) error {
	whole, tail := sha256.New(), crc32.New(encoding.Castagnoli)
	if _, err := io.Copy(whole, io.NewSectionReader(r, 0, e.Tail)); err != nil {
		return err
	}
	n, err := io.Copy(io.MultiWriter(whole, tail), io.NewSectionReader(r, e.Tail, size-e.Tail))
	if err == nil && n != size-e.Tail {
		err = io.ErrUnexpectedEOF
	}
	e.Size, e.TailCRC = size, tail.Sum32()
	whole.Sum(e.SHA256[:0])
	return err
}

func (e *Examined) readIndex(r io.ReaderAt, name string, aggregates bool) error {
	form := &samples
	if aggregates {
		form = &Aggregates
	}
	opened, err := open(form, r, e.Size, name, e.Tail, e.TailCRC)
	if err != nil {
		return err
	}
	e.Rows, e.Series, e.Iceberg = opened.Rows(), int64(opened.Series()), opened.index.micros
	if metrics := opened.index.Metrics(); len(metrics) > 0 {
		e.MinName, e.MaxName = metrics[0].Name, metrics[len(metrics)-1].Name
	}
	return nil
}

func (e *Examined) countExemplars(r io.ReaderAt, name string) error {
	all, err := OpenExemplars(r, e.Size, name, 0, e.TailCRC)
	if err != nil {
		return err
	}
	for _, s := range all.Series() {
		countExemplars(&e.Meta, s)
	}
	return nil
}
