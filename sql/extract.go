package sql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"golang.org/x/sync/semaphore"

	"herringbone/sql/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/series"
)

// This file writes extracts. An extract has the format of the file that it is copied from, and replaces that file in the
// view. So it keeps staleness markers, overwritten rows and partly deleted series, which the view removes.

const (
	// extractMemory is the memory for all extracts that one statement writes at a time.
	extractMemory = 32 << 20
	// extractGroup is the number of rows in a row group of an extract, and about how many samples of a series are read at a time.
	extractGroup = 1 << 17
	// extractBatch is the number of series whose pages are requested together.
	extractBatch = 64
	// maxFetchAhead bounds those requests, which need memory while they run.
	maxFetchAhead = 4 << 20

	// The memory for writing an extract: a fixed amount, one for each series, and one for each row of the current row group.
	extractBytes, extractSeriesBytes, extractRowBytes = 1 << 20, 600, 48
)

// errTempLimit means that the extracts of a statement exceed sql.max_temp. It then uses whole files.
var errTempLimit = errors.New("the copied rows exceed sql.max_temp")

// extract copies the selected rows of a file into the worker's directory, and makes s describe the copy.
func (q *query) extract(ctx context.Context, r *relation, c candidate, memory *semaphore.Weighted) (err error) {
	s, selected := c.source, c.selected
	bytes := extractBytes + selected.series*extractSeriesBytes + min(selected.rows, extractGroup)*extractRowBytes
	if err := memory.Acquire(ctx, min(bytes, extractMemory)); err != nil {
		return err
	}
	defer memory.Release(min(bytes, extractMemory))
	if err := q.memory.Grow(ctx, bytes); err != nil {
		return err
	}
	defer q.memory.Shrink(bytes)

	f, err := os.CreateTemp(q.session.Dir(), fmt.Sprintf("L%d-%s-*.parquet", s.File.Level, s.File.ID))
	if err != nil {
		return fmt.Errorf("copy rows of file %s: %w", s.File.Name, series.Classify(err))
	}
	out := &extractFile{query: q, file: f}
	defer func() {
		err = errors.Join(err, f.Close())
		if s.Extract == nil {
			_ = os.Remove(f.Name()) // Otherwise the session removes it.
			q.extracted.Add(-out.bytes)
		}
	}()
	meta, err := q.copyRows(ctx, out, r, s)
	if err != nil {
		return fmt.Errorf("copy rows of file %s: %w", s.File.Name, series.Classify(err))
	}
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("copy rows of file %s: %w", s.File.Name, series.Classify(err))
	}
	x := &extractInfo{Extract: plan.Extract{Rows: meta.Rows, Bytes: out.bytes}, id: identityOf(info)}
	if meta.Rows > 0 {
		x.layout, err = layoutOf(ctx, f, meta, r.table.Resolution > 0)
		if err != nil {
			return fmt.Errorf("copy rows of file %s: %w", s.File.Name, err)
		}
	}
	if !c.local { // Otherwise it could evict the cached files that the statement is about to use.
		q.engine.opts.Cache.PutDerived(s.File.Name, r.extractKey(s, selected), f.Name(), x.Bytes, x)
	}
	x.replace(s, f.Name())
	return nil
}

// countExtracted counts bytes against sql.max_temp, unless they would exceed it.
func (q *query) countExtracted(bytes int64) (fits bool) {
	if q.extracted.Add(bytes) > q.engine.opts.Pool.TempBytes() {
		q.extracted.Add(-bytes)
		return false
	}
	return true
}

// extractFile counts what is written against the statement's limit.
type extractFile struct {
	query *query
	file  io.Writer
	bytes int64
}

func (f *extractFile) Write(p []byte) (int, error) {
	q := f.query
	if !q.countExtracted(int64(len(p))) {
		return 0, errTempLimit
	}
	f.bytes += int64(len(p))
	return q.engine.disk.write(f.file, p, q.extracted.Load())
}

func layoutOf(ctx context.Context, f *os.File, meta block.Meta, aggregates bool) (*block.Layout, error) {
	if aggregates {
		reader, err := block.OpenAggregates(f, meta.Size, "extract", meta.Tail, meta.TailCRC)
		if err != nil {
			return nil, err
		}
		return reader.Layout(ctx)
	}
	reader, err := block.Open(f, meta.Size, "extract", meta.Tail, meta.TailCRC)
	if err != nil {
		return nil, err
	}
	return reader.Layout(ctx)
}

// copyRows writes the rows of a file that r selects.
func (q *query) copyRows(ctx context.Context, out io.Writer, r *relation, s *plan.Source) (block.Meta, error) {
	o := block.LevelOptions(0)
	o.Labels, o.MinPageRows, o.RowGroupRows = s.Columns, 0, extractGroup
	if r.table.Resolution > 0 {
		return q.copyAggregates(ctx, out, o, r, s)
	}
	return q.copySamples(ctx, out, o, r, s)
}

func (q *query) copySamples(ctx context.Context, out io.Writer, o block.Options, r *relation, s *plan.Source) (block.Meta, error) {
	reader, release, err := q.engine.opts.Store.OpenFile(ctx, s.File)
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
		c := &sampleCopier{reader: reader, writer: w, reads: &q.fetched, minT: t.MinT, maxT: t.MaxT}
		c.scan = c.newScan(c.minT, c.maxT)
		defer c.scan.Close()
		copiers = append(copiers, c)
	}
	err = r.eachBatch(ctx, s, func(batch []block.Entry) error {
		pages := block.PagePlan{MaxBytes: q.engine.fetchAhead()}
		for _, e := range batch {
			for _, c := range copiers {
				pages.AddSamples(reader, e.Ref(), c.minT, c.maxT)
			}
		}
		if err := pages.Fetch(ctx, &q.fetched); err != nil {
			return err
		}
		for _, e := range batch {
			for _, c := range copiers {
				if err := c.copySeries(ctx, e.Ref()); err != nil {
					return err
				}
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
	if ref.Rows <= extractGroup {
		return c.copyPart(ctx, c.scan, ref)
	}
	width, end := (ref.MaxT-ref.MinT)/(ref.Rows/extractGroup+1)+1, min(ref.MaxT, c.maxT)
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

func (q *query) copyAggregates(ctx context.Context, out io.Writer, o block.Options, r *relation, s *plan.Source) (block.Meta, error) {
	reader, release, err := q.engine.opts.Store.OpenAggregates(ctx, s.File)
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
		scans[i].Count(&q.fetched)
		defer scans[i].Close()
	}
	err = r.eachBatch(ctx, s, func(batch []block.Entry) error {
		pages := block.PagePlan{MaxBytes: q.engine.fetchAhead()}
		for _, e := range batch {
			for _, t := range ranges {
				pages.AddAggregates(reader, e.Ref(), aggregate.AllColumns, t.MinT, t.MaxT)
			}
		}
		if err := pages.Fetch(ctx, &q.fetched); err != nil {
			return err
		}
		for _, e := range batch {
			for _, scan := range scans {
				var writeErr error // The writer keeps returning its first error.
				readErr := scan.Read(e.Ref(), func(part *aggregate.Buckets) { writeErr = w.Append(e.Labels(), part) })
				if err := errors.Join(ctx.Err(), readErr, writeErr); err != nil {
					return err
				}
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
func (e *Engine) fetchAhead() int64 {
	if e.opts.Cache == nil {
		return 0
	}
	return min(e.opts.Cache.CacheBytes()/(2*remoteOpeners), maxFetchAhead)
}

// eachBatch calls fn with the selected series of a file, several at a time.
func (r *relation) eachBatch(ctx context.Context, s *plan.Source, fn func([]block.Entry) error) error {
	var batch []block.Entry
	var failed error
	err := r.eachSelected(ctx, s, func(e block.Entry) bool {
		batch = append(batch, e)
		if len(batch) == extractBatch {
			failed = fn(batch)
			batch = slices.Delete(batch, 0, len(batch))
		}
		return failed == nil
	})
	if err != nil || failed != nil {
		return errors.Join(err, failed)
	}
	return fn(batch)
}
