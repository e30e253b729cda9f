package block

import (
	"context"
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
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// corruptError says that bytes of a file are damaged or missing. It wraps
// series.ErrCorrupt.
type corruptError = encoding.CorruptError

// File is the series index of a file of either kind. It is safe for concurrent use.
//
// Methods that take a context read the parts of the index that they need. If those are corrupt, the error wraps series.ErrCorrupt.
type File struct {
	file    source
	tail    tail
	indexes *IndexCache   // It holds the root and the other parts, unless it is nil.
	mask    manifest.Mask // See WithMask.

	// Without a cache, the file keeps these.
	own    *root
	layout *atomic.Pointer[Layout]
}

// Reader reads a file of samples.
type Reader struct{ File }

// tail is where the end of the file begins, and what the catalog knows of it.
type tail struct {
	offset, size int64
	crc          uint32
}

const footerEnd = 8 // Bytes of the footer's length and the magic number.

// Open reads the root of a file's index. The tail begins at offset tail and has the CRC-32C
// tailCRC (both from Meta). r must stay readable as long as
// the Reader is used; name is for errors. A file that is not as recorded is a
// corruptError.
func Open(r io.ReaderAt, size int64, name string, tail int64, tailCRC uint32) (*Reader, error) {
	opened := OpenCached(r, size, name, tail, tailCRC, nil, nil)
	if err := opened.keepRoot(); err != nil {
		return nil, err
	}
	return opened, nil
}

// OpenCached is Open for a file whose index is held only by a cache. It reads nothing. pages may be nil.
func OpenCached(r io.ReaderAt, size int64, name string, tailOffset int64, tailCRC uint32, indexes *IndexCache, pages *Cache) *Reader {
	return &Reader{File{
		file: newSource(r, name, pages), tail: tail{tailOffset, size - tailOffset, tailCRC}, indexes: indexes,
	}}
}

func (f *File) keepRoot() (err error) {
	f.layout = new(atomic.Pointer[Layout])
	f.own, _, err = f.root(context.Background())
	return err
}

// HasSplitIndex reports whether the tail at an offset starts with the root of a split index. It verifies nothing.
func HasSplitIndex(r io.ReaderAt, name string, tail int64) (bool, error) {
	header := make([]byte, blobHeaderBytes)
	err := encoding.ReadAt(r, name, header, tail)
	version, _, _ := blobHeader(header)
	return version >= splitIndexVersion, err
}

// Name is what Open was given.
func (f *File) Name() string { return f.file.Name }

// Summary describes the contents of a file.
type Summary struct {
	Series, Rows int64
	Metrics      []MetricSize // Sorted by name.
	// Labels has the number of series with each label, except for __name__.
	Labels map[string]int
}

// MetricSize is the size of one metric in a file. A page that metrics share is divided among them by rows.
type MetricSize struct {
	Name        string
	Rows, Bytes int64
}

// Summary needs only the root of the index.
func (f *File) Summary(ctx context.Context) (Summary, error) {
	t, release, err := f.root(ctx)
	if err != nil {
		return Summary{}, err
	}
	defer release()
	s := Summary{Series: int64(t.series), Labels: make(map[string]int, len(t.labels))}
	for _, m := range t.metrics {
		s.Metrics, s.Rows = append(s.Metrics, MetricSize{strings.Clone(m.name), m.endRow - s.Rows, m.pageBytes}), m.endRow
	}
	for _, l := range t.labels {
		s.Labels[strings.Clone(l.name)] = l.series
	}
	return s, nil
}

// Layout returns the file's layout, which it reads from the footer.
func (f *File) Layout(ctx context.Context) (*Layout, error) {
	if f.layout != nil && f.layout.Load() != nil {
		return f.layout.Load(), nil
	}
	key := indexKey{file: f.file.Name, offset: layoutOffset}
	if l, ok := f.indexes.get(key).(*Layout); ok {
		return l, nil
	}
	t, release, err := f.root(ctx)
	if err != nil {
		return nil, fmt.Errorf("read layout: %w", err)
	}
	defer release()
	releaseTail, err := reserve(ctx, 2*f.tail.size)
	if err != nil {
		return nil, fmt.Errorf("read layout: %w", err)
	}
	defer releaseTail()
	if err := f.fetchTail(ctx, f.tail.size); err != nil {
		return nil, fmt.Errorf("read layout: %w", err)
	}
	return loadPart(ctx, f.indexes, key, func() (*Layout, error) {
		footer, err := f.readFooter()
		if err != nil {
			return nil, fmt.Errorf("read layout: %w", err)
		}
		l, err := makeLayout(t, footer)
		if err != nil {
			return nil, fmt.Errorf("read layout: %w", f.footerFault(err))
		}
		if f.layout != nil {
			f.layout.Store(l)
		}
		return l, nil
	})
}

func (f *File) readFooter() (*format.FileMetaData, error) {
	b, err := f.readTail()
	if err != nil {
		return nil, err
	}
	n := int(binary.LittleEndian.Uint32(b[len(b)-footerEnd:]))
	m := &format.FileMetaData{}
	// Strings in m can share the memory of the input, which must not include the index.
	if err := thrift.Unmarshal(new(thrift.CompactProtocol), slices.Clone(b[len(b)-footerEnd-n:len(b)-footerEnd]), m); err != nil {
		return nil, f.footerFault(err)
	}
	return m, nil
}

func (f *File) footerFault(err error) error {
	if _, ok := errors.AsType[*corruptError](err); ok {
		return err
	}
	return encoding.Corrupt(f.file.Name, f.tail.offset, fmt.Sprintf("footer: %v", err))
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
	at         int32 // In labelled.
}

// labelled has the labels of series by their number. Those of a file are made when they
// are first asked for: to count series takes none.
type labelled interface {
	Labels(number int) labels.Labels
	Identity(number int) series.Identity
}

// single is a series that is in no file.
type single struct{ labels labels.Labels }

func (s single) Labels(int) labels.Labels { return s.labels }

func (s single) Identity(int) series.Identity {
	return series.IdentityOf(series.AppendKey(nil, s.labels))
}

// RefOf returns the Ref of a series that is in no file.
func RefOf(ls labels.Labels, rows, minT, maxT int64) Ref {
	return Ref{labelled: single{ls}, Rows: rows, MinT: minT, MaxT: maxT}
}

// Labels are those of the series.
func (r *Ref) Labels() labels.Labels { return r.labelled.Labels(int(r.at)) }

// Identity returns the identity of the series.
func (r *Ref) Identity() series.Identity { return r.labelled.Identity(int(r.at)) }

// index returns the part of the index that has a series of a file.
func (r *Ref) index() *Index { return r.labelled.(*Index) }

// groups yields the page groups that may hold rows of the series in minT … maxT.
func (r *Ref) groups(minT, maxT int64) iter.Seq[*Group] {
	return func(yield func(*Group) bool) {
		if r.MinT > maxT || r.MaxT < minT {
			return
		}
		wanted := series.TimeRange{MinT: minT, MaxT: maxT}
		groups := r.narrowedGroups(wanted)
		for i := range groups {
			if g := &groups[i]; g.FirstRow+int64(g.Rows) > r.FirstRow && g.overlaps(wanted) && !yield(g) {
				return
			}
		}
	}
}

// narrowedGroups returns the page groups of the series, without those that its other groups prove to be outside a time range.
//
// The bounds of a group that two series share say little: it has the last rows of one and the first rows of the other, so it
// usually spans the whole file. But the timestamps of a series are strictly increasing, and the bounds of a group are those of its
// rows. So if a group has only this series, all earlier rows of the series are before its MinT, and all later ones after its MaxT.
// This also holds for an index of copied series, which lacks some groups.
func (r *Ref) narrowedGroups(wanted series.TimeRange) []Group {
	x, endRow := r.index(), r.FirstRow+r.Rows
	from := x.GroupAt(r.FirstRow)
	to := from
	for to < len(x.Groups) && x.Groups[to].FirstRow < endRow {
		g := &x.Groups[to]
		to++
		if r.shares(g) {
			continue
		}
		if g.MinT <= wanted.MinT {
			from = to - 1
		}
		if g.MaxT >= wanted.MaxT {
			break
		}
	}
	return x.Groups[from:to]
}

// PageBounds yields times of rows of the series that the index has: the bounds of its unshared page groups that meet minT … maxT.
func (r *Ref) PageBounds(minT, maxT int64) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for g := range r.groups(minT, maxT) {
			if !r.shares(g) && (!yield(g.MinT) || !yield(g.MaxT)) {
				return
			}
		}
	}
}

// shares reports whether a page group has rows of another series.
func (r *Ref) shares(g *Group) bool {
	return g.FirstRow < r.FirstRow || g.FirstRow+int64(g.Rows) > r.FirstRow+r.Rows
}

// bucketGroups is groups for the buckets that end in minEnd … maxEnd.
func (r Ref) bucketGroups(minEnd, maxEnd int64) iter.Seq[*Group] {
	r.MaxT = math.MaxInt64 // A bucket can end after the last sample of the series.
	return r.groups(minEnd, maxEnd)
}

// Scan reads samples of a time range. It is used by one goroutine. Reading
// series in file order is the fast way: the page decoded last is kept. Close
// must be called once.
type Scan struct {
	minT, maxT int64
	pages      sampleReader
}

// Scan begins to read samples of minT … maxT, both included.
func (r *Reader) Scan(minT, maxT int64) *Scan {
	return &Scan{minT: minT, maxT: maxT, pages: newSampleReader(&r.file)}
}

// Count makes the scan count what it reads in r, which may be nil. It must be
// called before Prefetch and Read.
func (s *Scan) Count(r *series.Reads) { s.pages.Count(r) }

// Limit makes the scan hold pages between reads only within a budget. It must be called before Prefetch and Read.
func (s *Scan) Limit(b *PageBudget) { s.pages.account.budget = b }

// Close lets go of memory and waits for what runs ahead. The file stays open.
func (s *Scan) Close() { s.pages.Close() }

// errBeyondLookup prevents a result that would silently lack samples. See File.Find.
var errBeyondLookup = errors.New("BUG: samples are read outside the time range for which their series was found")

// Read appends the series' samples in the range to dst, in the order of time.
// A damaged file is a corruptError; dst may then hold a part.
func (s *Scan) Read(ref Ref, dst *series.Samples) error {
	if r := ref.index().readable; r != nil && (s.minT < r.MinT || s.maxT > r.MaxT) {
		return errBeyondLookup
	}
	for group := range ref.groups(s.minT, s.maxT) {
		if err := s.appendGroup(&ref, group, dst); err != nil {
			return err
		}
	}
	s.pages.pause()
	return nil
}

func (s *Scan) appendGroup(ref *Ref, group *Group, dst *series.Samples) error {
	from := max(ref.FirstRow-group.FirstRow, 0)
	to := min(ref.FirstRow+ref.Rows-group.FirstRow, int64(group.Rows))
	if err := s.pages.Append(dst, group, int(from), int(to), ref.MinT, s.minT, s.maxT); err != nil {
		return fmt.Errorf("read samples: %w", err)
	}
	return nil
}

// Holds reports whether a series from File.Match has a sample in the range that its mask does not hide.
func (s *Scan) Holds(ref Ref, mask manifest.Mask) (bool, error) {
	return s.Until(ref, mask, func(part *series.Samples) bool { return part.Len() > 0 })
}

// Until passes those samples to found, one page group at a time, until it returns true. It reports whether that has happened.
func (s *Scan) Until(ref Ref, mask manifest.Mask, found func(part *series.Samples) bool) (bool, error) {
	var part series.Samples
	for group := range ref.groups(s.minT, s.maxT) {
		part.Reset()
		if err := s.appendGroup(&ref, group, &part); err != nil {
			return false, err
		}
		mask.Cut(&part)
		if found(&part) {
			return true, nil
		}
	}
	return false, nil
}

// Prefetch says that the given series will be read, in the order of Select, so
// that their pages are decoded on another processor. Series may be left out.
// It starts nothing if it was called before or if there is little to read.
//
// If the series are many, or fill at least half of their pages, the scan decodes whole pages from then on.
func (s *Scan) Prefetch(refs iter.Seq[Ref]) {
	const manySeries = 64
	var plan []*Group // The page groups of refs, each once.
	var count, needed, planned int64
	for ref := range refs {
		count++
		for group := range ref.groups(s.minT, s.maxT) {
			needed += min(ref.FirstRow+ref.Rows, group.FirstRow+int64(group.Rows)) - max(ref.FirstRow, group.FirstRow)
			if n := len(plan); n == 0 || plan[n-1].Key < group.Key {
				plan, planned = append(plan, group), planned+int64(group.Rows)
			}
		}
	}
	if count >= manySeries || 2*needed >= planned {
		s.pages.Prefetch(plan)
	}
}

// Each calls fn for every series in file order with all of its samples, which
// are valid until fn returns. It stops at the first error and returns it.
func (r *Reader) Each(ctx context.Context, fn func(labels.Labels, *series.Samples) error) error {
	s := r.Scan(minTime, maxTime)
	defer s.Close()
	var samples series.Samples
	return r.EachRef(ctx, func(ref Ref) error {
		samples.Reset()
		if err := s.Read(ref, &samples); err != nil {
			return err
		}
		return fn(ref.Labels(), &samples)
	})
}

// Examined is what a file tells of itself.
type Examined struct {
	Meta
	Level    int
	Sequence int64  // Commit sequence; 0 where it was not known yet, as in flushed files.
	Writer   string // "" for exemplars.
	Iceberg  bool   // The file is Iceberg-compatible.
	// Format is the lowest format version of a store that can hold the file.
	Format series.StoreFormat
	// CatalogVersion is Options.CatalogVersion.
	CatalogVersion    int64
	HasCatalogVersion bool
}

// Examine reads a whole file of which no catalog knows anything: of samples, aggregates or
// exemplars. There is no checksum to compare it with, so only damage that contradicts itself
// is found; it is a corruptError.
func Examine(r io.ReaderAt, size int64, name string) (Examined, error) {
	e := Examined{Format: series.BaseFormat}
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
	if number("format") > LatestFormat {
		return e, series.Errorf(series.ErrInvalid, "file %s has format version %s, but this binary supports only up to %d; upgrade Herringbone", name, says["format"], LatestFormat)
	}
	_, samples := says["index_offset"] // Or aggregates.
	if samples {
		e.Writer, e.Level = says["writer"], int(number("level"))
		e.Tail, e.MinT, e.MaxT = number("index_offset"), number("min_time"), number("max_time")
	}
	if _, ok := says["sequence"]; ok || samples {
		e.Sequence = number("sequence")
	}
	if _, ok := says["catalog_version"]; ok {
		e.CatalogVersion, e.HasCatalogVersion = number("catalog_version"), true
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
	f := OpenCached(r, e.Size, name, e.Tail, e.TailCRC, nil, nil)
	if aggregates {
		f.file.Form = &Aggregates
	}
	if err := f.keepRoot(); err != nil {
		return err
	}
	e.Rows, e.Series, e.Iceberg = f.own.rows, int64(f.own.series), f.own.micros
	if f.own.whole == nil {
		e.Format = series.SplitIndexFormat
	}
	if metrics := f.own.metrics; len(metrics) > 0 {
		e.MinName, e.MaxName = strings.Clone(metrics[0].name), strings.Clone(metrics[len(metrics)-1].name)
	}
	return nil
}

func (e *Examined) countExemplars(r io.ReaderAt, name string) error {
	x, err := OpenExemplars(context.Background(), r, e.Size, name, 0, e.TailCRC, nil)
	if err != nil {
		return err
	}
	m, err := x.Count(context.Background())
	m.Size, m.SHA256, m.TailCRC = e.Size, e.SHA256, e.TailCRC
	e.Meta = m
	return err
}
