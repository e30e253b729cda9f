package block

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block/encoding"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
)

// This file opens a file of exemplars, and finds the row groups that a query has to read.

// Exemplars is an open file of exemplars. All methods may be called from any goroutine.
type Exemplars struct {
	file   source
	size   int64
	footer *exemplarFooter
}

// exemplarFooter is the verified description of a file. It is immutable, and refers to no open object.
type exemplarFooter struct {
	parquet *parquet.File
	sums    blockChecksums
	bytes   int64
}

func (f *exemplarFooter) sizeBytes() int64 { return f.bytes }

// parsedFooterGrowth is how much more memory a parsed footer and page index take than their bytes.
const parsedFooterGrowth = 10

// OpenExemplars reads the footer of a file of exemplars, or finds it in the cache, which may be nil. Here and in all later
// reads, bytes that do not match the tail of the file's Meta are a corruptError.
func OpenExemplars(ctx context.Context, r io.ReaderAt, size int64, name string, tail int64, tailCRC uint32, cache *IndexCache) (*Exemplars, error) {
	if tail != 0 || size < footerEnd {
		return nil, encoding.Corrupt(name, tail, fmt.Sprintf("invalid size for an exemplar file: %d bytes", size))
	}
	x, key := &Exemplars{file: newSource(r, name, nil), size: size}, indexKey{file: name}
	if x.footer, _ = cache.get(key).(*exemplarFooter); x.footer != nil {
		return x, nil
	}
	sums, err := readChecksums(ctx, r, name, size, tailCRC)
	if err != nil {
		return nil, err
	}
	verified := &verifiedReader{file: x, sums: sums}
	x.footer, err = parseExemplarFooter(ctx, verified)
	if err != nil {
		return nil, err
	}
	*verified = verifiedReader{} // The Parquet file keeps it, but pages are read through other readers.
	cache.put(key, x.footer)
	return x, nil
}

func parseExemplarFooter(ctx context.Context, r *verifiedReader) (*exemplarFooter, error) {
	var end [footerEnd]byte
	if _, err := r.ReadAt(end[:], r.file.size-footerEnd); err != nil {
		return nil, err
	}
	f := &exemplarFooter{sums: r.sums, bytes: int64(binary.LittleEndian.Uint32(end[:])) * parsedFooterGrowth}
	release, err := reserve(ctx, f.bytes)
	if err != nil {
		return nil, err
	}
	defer release()
	err = func() (err error) {
		defer recoverAsError(&err)
		f.parquet, err = parquet.OpenFile(r, r.file.size, parquet.SkipMagicBytes(true))
		return err
	}()
	if err != nil {
		return nil, cmp.Or(r.err, r.file.corrupt(fmt.Errorf("footer: %w", err)))
	}
	for _, g := range f.parquet.Metadata().RowGroups {
		if len(g.Columns) != exemplarColumns {
			return nil, r.file.corrupt(fmt.Errorf("footer: %d columns instead of %d", len(g.Columns), exemplarColumns))
		}
	}
	return f, nil
}

func (x *Exemplars) corrupt(err error) error { return encoding.Corrupt(x.file.Name, 0, err.Error()) }

// VerifyBytes compares all bytes of the file with their checksums. It parses no rows.
func (x *Exemplars) VerifyBytes() error {
	r := verifiedReader{file: x, sums: x.footer.sums}
	for block := range r.sums {
		if err := r.load(block); err != nil {
			return err
		}
	}
	return nil
}

// ExemplarQuery selects the exemplars in MinT … MaxT of the series that match any of the selectors.
type ExemplarQuery struct {
	MinT, MaxT int64
	Selectors  [][]*labels.Matcher
	// TimesOnly leaves out the values and labels of the exemplars.
	TimesOnly bool
}

// AllExemplars returns the query for a whole file.
func AllExemplars() ExemplarQuery {
	return ExemplarQuery{MinT: math.MinInt64, MaxT: math.MaxInt64, Selectors: [][]*labels.Matcher{nil}}
}

// exemplarGroup is a row group, with the selectors that may match one of its series.
type exemplarGroup struct {
	meta      *format.RowGroup
	chunks    []parquet.ColumnChunk
	selectors [][]*labels.Matcher
}

// groups returns the row groups whose statistics allow a time and a metric name that q selects.
func (x *Exemplars) groups(q *ExemplarQuery) (found []exemplarGroup) {
	for i, rowGroup := range x.footer.parquet.RowGroups() {
		g := exemplarGroup{meta: &x.footer.parquet.Metadata().RowGroups[i], chunks: rowGroup.ColumnChunks()}
		if first, last, ok := g.bounds(exemplarTime); ok && (last.Int64() < q.MinT || first.Int64() > q.MaxT) {
			continue
		}
		var names manifest.File
		if first, last, ok := g.bounds(exemplarName); ok {
			names.MinName, names.MaxName = string(first.ByteArray()), string(last.ByteArray())
		}
		for _, matchers := range q.Selectors {
			if names.NamesMayMatch(matchers) {
				g.selectors = append(g.selectors, matchers)
			}
		}
		if len(g.selectors) > 0 && g.meta.NumRows > 0 {
			found = append(found, g)
		}
	}
	return found
}

func (g *exemplarGroup) chunk(column int) *parquet.FileColumnChunk {
	return g.chunks[column].(*parquet.FileColumnChunk)
}

func (g *exemplarGroup) bounds(column int) (first, last parquet.Value, ok bool) {
	return g.chunk(column).Bounds()
}

// needsValue reports whether only series with a value for a label other than the metric name satisfy m.
func needsValue(m *labels.Matcher) bool { return m.Name != labels.MetricName && !m.Matches("") }

// needsDictionary reports whether the dictionary of label values can rule out the row group.
func (g *exemplarGroup) needsDictionary() bool {
	return !slices.ContainsFunc(g.selectors, func(matchers []*labels.Matcher) bool { return !slices.ContainsFunc(matchers, needsValue) })
}

// mayMatch reports whether a selector finds all the values that it needs among those of the row group's series.
func (g *exemplarGroup) mayMatch(values []string) bool {
	isUnmet := func(m *labels.Matcher) bool { return needsValue(m) && !slices.ContainsFunc(values, m.Matches) }
	return slices.ContainsFunc(g.selectors, func(matchers []*labels.Matcher) bool { return !slices.ContainsFunc(matchers, isUnmet) })
}

// dictionaryRange returns where the dictionary of label values is.
func (g *exemplarGroup) dictionaryRange() bucket.Range {
	m := &g.meta.Columns[exemplarSeriesValues].MetaData
	start := cmp.Or(m.DictionaryPageOffset, m.DataPageOffset)
	return bucket.Range{Offset: start, Size: m.DataPageOffset - start}
}

// columnsRange returns where the first columns are.
func (g *exemplarGroup) columnsRange(columns int) bucket.Range {
	first := &g.meta.Columns[0].MetaData
	r := bucket.Range{Offset: cmp.Or(first.DictionaryPageOffset, first.DataPageOffset)}
	for i := range columns {
		r.Size += g.meta.Columns[i].MetaData.TotalCompressedSize
	}
	return r
}

// openColumnBytes bounds the memory of an open column without its dictionary: a block, and a page before and after decoding.
const openColumnBytes = checksumBlock + 2*parquet.DefaultPageBufferSize

// memory returns what a scan holds while it reads the row group.
func (g *exemplarGroup) memory() (bytes int64) {
	const decodedValueBytes = 8 // A number, or an offset or index with its levels.
	for i := range g.meta.Columns {
		m := &g.meta.Columns[i].MetaData
		bytes += min(openColumnBytes, checksumBlock+2*m.TotalUncompressedSize+m.NumValues*decodedValueBytes)
		if m.DictionaryPageOffset != 0 {
			bytes += 2 * m.TotalUncompressedSize // The dictionary is not larger than its column, and is copied once.
		}
	}
	return bytes + exemplarPartBytes
}
