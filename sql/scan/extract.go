package scan

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/oklog/ulid/v2"
	"golang.org/x/sync/semaphore"

	"herringbone/sql/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file writes extracts. An extract has the format of the file that it is copied from, and replaces that file in the
// view. So it keeps staleness markers, overwritten rows and partly deleted series, which the view removes.

const (
	// extractMemory is the memory for all extracts that one statement writes at a time.
	extractMemory = 32 << 20
	// extractGroup is the number of rows in a row group of an extract, and about how many samples of a series are read at a time.
	extractGroup = 1 << 17
	// extractBatch is the number of index blocks for whose series the pages are requested together. They stay in memory meanwhile.
	extractBatch = 64
	// maxFetchAhead bounds those requests, which need memory while they run.
	maxFetchAhead = 4 << 20

	// The memory for writing an extract: a fixed amount, one for each series, and one for each row of the current row group.
	extractBytes, extractSeriesBytes, extractRowBytes = 1 << 20, 600, 48
)

// errTempLimit means that the extracts of a statement exceed sql.max_temp. It then uses whole files.
var errTempLimit = errors.New("the copied rows exceed sql.max_temp")

// candidate is an extract that a statement is about to write or to take from the cache.
type candidate struct {
	source    *plan.Source
	selected  selection
	groupRows int64 // At most extractGroup.
	cacheable bool
	required  bool // The whole file must not be used instead, so sql.max_temp does not apply.
}

// extractInfo describes a finished extract.
type extractInfo struct {
	path        string // In the worker's directory.
	rows, bytes int64
	id          identity
	tail        int64 // As in block.Meta.
	tailCRC     uint32

	// As in plan.Source.
	columns, names, mapped []string
	stale                  bool
}

// addTo makes s describe the extract, and any that were added before, instead of the whole file.
func (x *extractInfo) addTo(s *plan.Source) {
	if s.Extract == nil {
		s.Extract, s.Mapped, s.Stale = &plan.Extract{}, nil, false
	}
	s.Extract.Paths = append(s.Extract.Paths, x.path)
	s.Extract.Rows += x.rows
	s.Extract.Bytes += x.bytes
	s.Columns, s.Names = x.columns, x.names
	s.Mapped = slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.Mapped, x.mapped))))
	s.Stale = s.Stale || x.stale
}

// extractBudget limits the memory of the extracts that a statement writes at the same time. A larger one is written on its own.
type extractBudget struct {
	*semaphore.Weighted
	size int64
}

// newExtractBudget stays well within the statement's memory limit, so that concurrency does not make it fail.
func (st *Statement) newExtractBudget() extractBudget {
	size := int64(extractMemory)
	if st.memory != nil {
		size = max(min(size, st.memory.Left()/2), 1)
	}
	return extractBudget{semaphore.NewWeighted(size), size}
}

// writerBytes returns the memory for writing an extract.
func writerBytes(series, groupRows int64) int64 {
	return extractBytes + series*extractSeriesBytes + groupRows*extractRowBytes
}

// reserveExtract waits until the budget has room for some bytes, and adds them to the statement's memory.
func (st *Statement) reserveExtract(ctx context.Context, memory extractBudget, bytes int64) (release func(), err error) {
	weight := min(bytes, memory.size)
	if err := memory.Acquire(ctx, weight); err != nil {
		return nil, err
	}
	if err := st.memory.Grow(ctx, bytes); err != nil {
		memory.Release(weight)
		return nil, err
	}
	return func() {
		st.memory.Shrink(bytes)
		memory.Release(weight)
	}, nil
}

// extract copies the selected rows of a file into the worker's directory.
func (st *Statement) extract(ctx context.Context, r *Table, c candidate, memory extractBudget) (*extractInfo, error) {
	release, err := st.reserveExtract(ctx, memory, writerBytes(c.selected.series, min(c.selected.rows, c.groupRows)))
	if err != nil {
		return nil, err
	}
	defer release()

	x, err := st.writeExtract(ctx, r, c)
	if err != nil {
		return nil, fmt.Errorf("copy rows of file %s: %w", c.source.File.Name, series.Classify(err))
	}
	if c.cacheable {
		st.node.opts.Cache.PutDerived(c.source.File.Name, r.extractKey(c), x.path, x.bytes, *x)
	}
	return x, nil
}

// stagingPath returns a new path for an extract of f, where it stays until it has passed the gate. No worker can read it there.
// The caller removes the file. One that cannot be removed goes when the node starts again.
func (n *Node) stagingPath(f *manifest.File) (string, error) {
	dir := filepath.Join(n.opts.Dir, "extracts")
	return filepath.Join(dir, fmt.Sprintf("L%d-%s-%s.parquet", f.Level, f.ID, ulid.Make())), os.MkdirAll(dir, 0o700)
}

// deliverExtract delivers the extract at a staging path, and sets x.path.
func (st *Statement) deliverExtract(ctx context.Context, x *extractInfo, staged string, index func() (*block.File, error)) error {
	c := &fileCargo{path: staged, name: filepath.Base(staged), index: index}
	err := st.gate.deliver(ctx, c)
	x.path = c.sent
	return err
}

func (st *Statement) writeExtract(ctx context.Context, r *Table, c candidate) (_ *extractInfo, err error) {
	staged, err := st.node.stagingPath(c.source.File)
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(staged, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	out := &extractFile{st: st, file: f, required: c.required}
	defer func() {
		_ = os.Remove(staged)
		if err = errors.Join(err, f.Close()); err != nil {
			st.disk.AddExtracted(-out.bytes)
		}
	}()
	meta, err := st.copyRows(ctx, out, r, c)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	x := &extractInfo{rows: meta.Rows, bytes: out.bytes, id: identityOf(info), tail: meta.Tail, tailCRC: meta.TailCRC}
	index, err := x.openIndex(f, r.table.Resolution > 0)
	if err != nil {
		return nil, err
	}
	l, err := index.Layout(ctx)
	if err != nil {
		return nil, err
	}
	x.columns, x.names, x.mapped, x.stale = l.Labels, l.Columns, l.MapLabels, l.Stale
	return x, st.deliverExtract(ctx, x, staged, func() (*block.File, error) { return index, nil })
}

// countExtracted counts bytes against sql.max_temp, unless they would exceed it and are not required.
func (st *Statement) countExtracted(bytes int64, required bool) (fits bool) {
	total := st.disk.AddExtracted(bytes)
	if total > st.node.opts.TempBytes() && !required {
		st.disk.AddExtracted(-bytes)
		return false
	}
	return true
}

// extractFile counts what is written against the statement's limit.
type extractFile struct {
	st       *Statement
	file     io.Writer
	required bool
	bytes    int64
}

func (f *extractFile) Write(p []byte) (int, error) {
	st := f.st
	if !st.countExtracted(int64(len(p)), f.required) {
		return 0, errTempLimit
	}
	f.bytes += int64(len(p))
	return st.disk.WriteExtract(f.file, p, f.required)
}

// openIndex reads the series index of the extract from f.
func (x *extractInfo) openIndex(f *os.File, aggregates bool) (*block.File, error) {
	if aggregates {
		reader, err := block.OpenAggregates(f, x.bytes, "extract", x.tail, x.tailCRC)
		if err != nil {
			return nil, err
		}
		return &reader.File, nil
	}
	reader, err := block.Open(f, x.bytes, "extract", x.tail, x.tailCRC)
	if err != nil {
		return nil, err
	}
	return &reader.File, nil
}

// extractColumns returns the labels that get a column. Those of other tables, or only of hidden series, get none.
func (r *Table) extractColumns(s *plan.Source) []string {
	return slices.DeleteFunc(slices.Clone(s.Columns), func(label string) bool {
		return !slices.ContainsFunc(r.table.Columns, func(c plan.Column) bool { return c.Label == label })
	})
}

// copyRows writes the rows of the selected series that r needs.
func (st *Statement) copyRows(ctx context.Context, out io.Writer, r *Table, c candidate) (block.Meta, error) {
	o := block.LevelOptions(0)
	o.Labels, o.MinPageRows, o.RowGroupRows = r.extractColumns(c.source), 0, int(c.groupRows)
	if c.required && !c.cacheable { // Every statement pays for this copy, and zstd would be more than half of that.
		o.Effort = block.Snappy
	}
	if r.table.Resolution > 0 {
		return st.copyAggregates(ctx, out, o, r, c)
	}
	return st.copySamples(ctx, out, o, r, c)
}

func (st *Statement) copySamples(ctx context.Context, out io.Writer, o block.Options, r *Table, from candidate) (block.Meta, error) {
	s := from.source
	reader, release, err := st.node.opts.Store.OpenFile(ctx, s.File)
	if err != nil {
		return block.Meta{}, err
	}
	defer release()
	w, err := block.NewWriter(out, o)
	if err != nil {
		return block.Meta{}, err
	}
	var copiers []*sampleCopier
	for _, t := range r.rangesIn(s.File) {
		c := &sampleCopier{reader: reader, writer: w, reads: &st.fetched, minT: t.MinT, maxT: t.MaxT, partRows: from.groupRows}
		c.scan = c.newScan(c.minT, c.maxT)
		defer c.scan.Close()
		copiers = append(copiers, c)
	}
	addPages := func(pages *block.PagePlan, ref block.Ref) {
		for _, c := range copiers {
			pages.AddSamples(reader, ref, c.minT, c.maxT)
		}
	}
	err = st.eachFetched(ctx, r, from, addPages, func(ref block.Ref) error {
		for _, c := range copiers {
			if err := c.copySeries(ctx, ref); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return block.Meta{}, err
	}
	return w.Close()
}

// sampleCopier copies the samples of a time range from one file to another.
type sampleCopier struct {
	reader     *block.Reader
	writer     *block.Writer
	reads      *series.Reads
	minT, maxT int64
	partRows   int64

	scan    *block.Scan // It keeps the last page, which the next series usually shares.
	samples series.Samples
}

func (c *sampleCopier) newScan(minT, maxT int64) *block.Scan {
	scan := c.reader.Scan(minT, maxT)
	scan.Count(c.reads)
	return scan
}

// copySeries copies a long series in parts, so that memory does not depend on its length.
func (c *sampleCopier) copySeries(ctx context.Context, ref block.Ref) error {
	if ref.Rows <= c.partRows {
		return c.copyPart(ctx, c.scan, ref)
	}
	width, end := (ref.MaxT-ref.MinT)/(ref.Rows/c.partRows+1)+1, min(ref.MaxT, c.maxT)
	for from := max(ref.MinT, c.minT); from <= end; from += width {
		scan := c.newScan(from, min(from+width-1, end))
		err := c.copyPart(ctx, scan, ref)
		scan.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *sampleCopier) copyPart(ctx context.Context, scan *block.Scan, ref block.Ref) error {
	c.samples.Reset()
	if err := errors.Join(ctx.Err(), scan.Read(ref, &c.samples)); err != nil {
		return err
	}
	return c.writer.Append(ref.Labels(), &c.samples)
}

func (st *Statement) copyAggregates(ctx context.Context, out io.Writer, o block.Options, r *Table, from candidate) (block.Meta, error) {
	s := from.source
	reader, release, err := st.node.opts.Store.OpenAggregates(ctx, s.File)
	if err != nil {
		return block.Meta{}, err
	}
	defer release()
	o.PageRows = block.DefaultAggregatePageRows
	w, err := block.NewAggregateWriter(out, block.AggregateOptions{Options: o, Resolution: r.table.Resolution})
	if err != nil {
		return block.Meta{}, err
	}
	ranges := r.rangesIn(s.File)
	scans := make([]*block.AggregateScan, len(ranges))
	for i, t := range ranges {
		scans[i] = reader.Scan(aggregate.AllColumns, t.MinT, t.MaxT)
		scans[i].Count(&st.fetched)
		defer scans[i].Close()
	}
	addPages := func(pages *block.PagePlan, ref block.Ref) {
		for _, t := range ranges {
			pages.AddAggregates(reader, ref, aggregate.AllColumns, t.MinT, t.MaxT)
		}
	}
	err = st.eachFetched(ctx, r, from, addPages, func(ref block.Ref) error {
		for _, scan := range scans {
			var writeErr error // The writer keeps returning its first error.
			readErr := scan.Read(ref, func(part *aggregate.Buckets) { writeErr = w.Append(ref.Labels(), part) })
			if err := errors.Join(ctx.Err(), readErr, writeErr); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return block.Meta{}, err
	}
	return w.Close()
}

// fetchAhead returns how many bytes an extract may fetch before it reads them. All extracts of a statement together stay within half
// of the cache, or they would evict each other's pages.
func (n *Node) fetchAhead() int64 {
	if n.opts.Cache == nil {
		return 0
	}
	return min(n.opts.Cache.CacheBytes()/(2*remoteOpeners), maxFetchAhead)
}

// eachFetched calls fn for the series of an extract. It first fetches the pages of many of them together, which addPages names.
func (st *Statement) eachFetched(ctx context.Context, r *Table, c candidate, addPages func(*block.PagePlan, block.Ref), fn func(block.Ref) error) error {
	var batch []block.Entry
	pages, blocks := block.PagePlan{MaxBytes: st.node.fetchAhead()}, 0
	flush := func() error {
		if err := pages.Fetch(ctx, &st.fetched); err != nil {
			return err
		}
		for _, e := range batch {
			if err := fn(e.Ref()); err != nil {
				return err
			}
		}
		batch = slices.Delete(batch, 0, len(batch))
		pages, blocks = block.PagePlan{MaxBytes: pages.MaxBytes}, 0
		return nil
	}
	var failed error
	left := c.selected.series
	err := r.eachSelected(ctx, c.source, c.selected.first, func(e block.Entry) bool {
		if len(batch) == 0 || !e.SharesBlock(batch[len(batch)-1]) {
			blocks++
		}
		batch = append(batch, e)
		addPages(&pages, e.Ref())
		if blocks == extractBatch || pages.Bytes() >= pages.MaxBytes {
			failed = flush()
		}
		left--
		return failed == nil && left > 0
	})
	if err != nil || failed != nil {
		return errors.Join(err, failed)
	}
	return flush()
}
