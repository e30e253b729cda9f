package scan

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"

	"herringbone/internal/human"
	"herringbone/sql/disk"
	"herringbone/sql/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// This file finds the rows of a table of intervals, such as "m@5m". Package read divides it into periods, and tells for each whether
// its stored files are right. The rows that they lack are computed into a private file.
//
// Table.files has the stored files and, for each period, a stand-in for that private file. Opening either decides the period, and
// the one that is not used behaves like a file without matching series. So a step pays only for the periods that it reaches.

// period is a period of a table.
type period struct {
	*read.Period
	standIn  manifest.File // It is not in the catalog.
	decided  bool
	coverage read.Coverage
}

// findPeriods sets the files of a table of intervals.
func (st *Statement) findPeriods(r *Table) (err error) {
	r.intervals, err = st.node.opts.Store.SelectIntervals(st.ctx, st.tenant, read.IntervalQuery{
		Matchers: r.narrow, Filter: r.residual, Ends: r.ref.Filter.Ranges, Resolution: r.table.Resolution,
	})
	if err != nil {
		return err
	}
	r.periods = map[*manifest.File]*period{}
	var likely, mayFail []*manifest.File // An unsorted LIMIT reads in the order of r.files, so the cheapest rows come first.
	for _, found := range r.intervals.Periods {
		id := fmt.Sprintf("computed-%d", found.Day)
		p := &period{Period: found, standIn: manifest.File{
			ID: id, Name: id, Kind: r.kind(), Day: found.Day, Days: found.Days, MinT: found.First(), MaxT: found.End() - 1,
		}}
		r.periods[&p.standIn] = p
		for _, f := range found.Stored {
			if !r.skips(f) {
				r.periods[f], r.files = p, append(r.files, f)
			}
		}
		if found.Coarser {
			mayFail = append(mayFail, &p.standIn)
		} else {
			likely = append(likely, &p.standIn)
		}
	}
	r.files = slices.Concat(r.files, likely, mayFail)
	r.seams = plan.Seams(r.plannedSources())
	return nil
}

// computes returns the period whose private file f stands for, or nil.
func (r *Table) computes(f *manifest.File) *period {
	if p := r.periods[f]; p != nil && f == &p.standIn {
		return p
	}
	return nil
}

// openPeriods computes the stand-ins among some files of a table of intervals. It returns the stored files that are to be opened.
func (st *Statement) openPeriods(r *Table, files []*manifest.File) (stored []*manifest.File, err error) {
	if err := st.decidePeriods(r, files); err != nil {
		return nil, err
	}
	for _, f := range files {
		p := r.periods[f]
		var computed *plan.Source
		switch isStored := f != &p.standIn; {
		case isStored && p.coverage != read.Outdated:
			stored = append(stored, f)
			continue
		case !isStored && p.coverage != read.AllSeries:
			if computed, err = st.compute(r, p); err != nil {
				return nil, st.explainNotComputed(r, err)
			}
		}
		r.opened[f.ID] = computed
	}
	return stored, nil
}

// decidePeriods finds the coverage of the periods of some files. It examines as many at a time as certainly fit into memory, because
// each waits for the object store.
func (st *Statement) decidePeriods(r *Table, files []*manifest.File) error {
	var batch []*period
	var bytes int64
	for _, f := range files {
		p := r.periods[f]
		if p.decided || slices.Contains(batch, p) {
			continue
		}
		var most int64
		for _, f := range p.Files {
			most += f.Series * selectedSeriesBytes
		}
		if len(batch) == st.node.openers() || st.memory != nil && bytes+most > st.memory.Left()/2 {
			if err := st.decideTogether(r, batch); err != nil {
				return err
			}
			batch, bytes = nil, 0
		}
		batch, bytes = append(batch, p), bytes+most
	}
	return st.decideTogether(r, batch)
}

func (st *Statement) decideTogether(r *Table, periods []*period) error {
	defer st.memory.Settle(st.memory.Held())
	g, ctx := errgroup.WithContext(st.ctx)
	for _, p := range periods {
		g.Go(func() (err error) {
			p.coverage, err = r.intervals.Coverage(ctx, p.Period)
			p.decided = err == nil
			return err
		})
	}
	return g.Wait()
}

// compute delivers the rows that the stored files of a period lack. It returns nil if there are none.
func (st *Statement) compute(r *Table, p *period) (_ *plan.Source, err error) {
	if err := st.countFiles(r, len(p.Files)); err != nil {
		return nil, err
	}
	staged, err := st.node.stagingPath(&p.standIn)
	if err != nil {
		return nil, series.Classify(err)
	}
	f, err := os.OpenFile(staged, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return nil, series.Classify(err)
	}
	st.releases = append(st.releases, func() { _ = f.Close() }) // Its index is read until then. Nothing needs to be durable.
	out := &extractFile{st: st, file: f}
	defer func() {
		_ = os.Remove(staged)
		if err != nil {
			st.disk.AddExtracted(-out.bytes)
		}
	}()
	meta, err := st.writeComputed(out, r, p)
	if err != nil || meta.Rows == 0 {
		return nil, series.Classify(err)
	}
	if err := st.memory.Grow(st.ctx, meta.Series*unflushedSeries); err != nil {
		return nil, err
	}
	x := &extractInfo{bytes: out.bytes, tail: meta.Tail, tailCRC: meta.TailCRC}
	index, err := x.openIndex(f, true)
	if err != nil {
		return nil, err
	}
	if err := st.deliverExtract(st.ctx, x, staged, func() (*block.File, error) { return index, nil }); err != nil {
		return nil, err
	}
	file := p.standIn
	file.Size, file.Rows, file.Series, file.MinT, file.MaxT = meta.Size, meta.Rows, meta.Series, meta.MinT, meta.MaxT
	s, err := st.newSource(&file, index, r)
	if s != nil {
		s.Path, s.Computed = x.path, true
	}
	return s, err
}

const (
	// computedGroup is the number of rows in a row group of a private file, and computedRowBytes the memory for writing each.
	computedGroup, computedRowBytes = 1 << 15, 100
	// computedChunk is the number of series for whose index entries memory is reserved at a time.
	computedChunk = 64
)

func (st *Statement) writeComputed(out io.Writer, r *Table, p *period) (block.Meta, error) {
	defer st.memory.Settle(st.memory.Held())
	if err := st.memory.Grow(st.ctx, extractBytes+computedGroup*computedRowBytes); err != nil {
		return block.Meta{}, err
	}
	o := block.LevelOptions(0)
	o.Effort, o.MinPageRows, o.PageRows, o.RowGroupRows = block.Snappy, 0, block.DefaultAggregatePageRows, computedGroup
	for _, c := range r.table.Columns {
		if c.Kind == plan.Label {
			o.Labels = append(o.Labels, c.Label)
		}
	}
	w, err := block.NewAggregateWriter(out, block.AggregateOptions{Options: o, Resolution: r.table.Resolution})
	if err != nil {
		return block.Meta{}, err
	}
	written := 0
	err = r.intervals.Compute(st.ctx, p.Period, p.coverage, func(ls labels.Labels, rows *aggregate.Buckets) error {
		if written%computedChunk == 0 {
			if err := st.memory.Grow(st.ctx, computedChunk*extractSeriesBytes); err != nil {
				return err
			}
		}
		written++
		return w.Append(ls, rows)
	})
	if err != nil || written == 0 {
		return block.Meta{}, err
	}
	return w.Close()
}

// explainNotComputed adds what the caller can do to an error of compute.
func (st *Statement) explainNotComputed(r *Table, err error) error {
	var coarser *read.CoarserError
	switch {
	case errors.Is(err, read.ErrHistograms):
		return incompletef("table %q cannot show native histograms: query the table %q instead, or exclude those series"+PromQLAdvice,
			r.ref.Name, plan.Visible(r.table.Metric))
	case errors.As(err, &coarser):
		return incompletef("table %q cannot be computed at %s, where downsampling has left only other intervals: "+
			"query the table %q instead, or narrow the time filter"+PromQLAdvice,
			r.ref.Name, plan.Instant(coarser.Time), r.nameAt(coarser.Resolution))
	case errors.Is(err, errTempLimit):
		st.node.opts.Limited("temp")
		return series.Errorf(series.ErrLimit, "the rows of table %q that are not downsampled yet exceed %s (sql.max_temp): %s",
			r.ref.Name, human.Bytes(st.node.opts.TempBytes()), disk.ReadLessAdvice)
	}
	return fmt.Errorf("compute the rows of table %q: %w", r.ref.Name, err)
}

// stopBeforeCoarser adds a step that ends before the first period that may fail. Steps double, so they would otherwise reach that
// period although the statement does not need it.
func (p *Steps) stopBeforeCoarser() {
	count := slices.IndexFunc(p.ordered, func(s *plan.Source) bool {
		computed := p.table.computes(s.File)
		return computed != nil && computed.Coarser
	})
	at, exists := slices.BinarySearchFunc(p.steps, count, func(s plan.Step, count int) int { return cmp.Compare(s.Count, count) })
	if count > 0 && !exists {
		p.steps = slices.Insert(p.steps, at, plan.StepBefore(p.ordered, count, p.goal.Desc))
	}
}
