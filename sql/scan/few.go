package scan

import (
	"fmt"
	"slices"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/storage/block"
	"herringbone/storage/series"
)

// This file holds the unflushed rows that are too few for a file, and loads them into the worker if a view scans them. A step that
// is read by index has no use for them.
//
// They are a copy, because memory goes on receiving samples. Overlaps with files are found before the rows are loaded, so a sample
// that arrived in between could appear next to the one that it overwrites.

// copiedSeries is a series whose samples do not change.
type copiedSeries struct {
	labels  labels.Labels
	samples series.Samples
}

func (s *copiedSeries) Labels() labels.Labels { return s.labels }

func (s *copiedSeries) Read(dst *series.Samples) error {
	dst.Reset()
	dst.AppendRange(&s.samples, 0, s.samples.Len())
	return nil
}

// copiedBytes estimates the memory of a copy.
func copiedBytes(t *plan.Table, count int, rows int64) int64 {
	const seriesBytes, rowBytes, histogramBytes = 200, 24, 48
	bytes := int64(count)*seriesBytes + rows*rowBytes
	if t.Histograms {
		bytes += rows * histogramBytes
	}
	return bytes
}

// copyFew makes a copy of list the memory source of r.
func (r *Table) copyFew(list []series.Series) error {
	var samples series.Samples
	for _, s := range list {
		if err := s.Read(&samples); err != nil {
			return err
		}
		n := samples.Len()
		if n == 0 {
			continue
		}
		c := &copiedSeries{labels: s.Labels()}
		c.samples.AppendRange(&samples, 0, n)
		for i := range n {
			r.fewInfo.Stale = r.fewInfo.Stale || samples.IsStale(i)
			if samples.IsHistogram(i) { // Tables do not show its buckets.
				count, sum := samples.Histograms[i].CountAndSum()
				c.samples.Histograms[i] = series.EncodeHistogram(&series.Histogram{FH: &histogram.FloatHistogram{Count: count, Sum: sum}})
			}
		}
		r.few = append(r.few, c)
		r.fewInfo.Rows += int64(n)
		r.fewInfo.Refs = append(r.fewInfo.Refs, block.RefOf(c.labels, int64(n), samples.Times[0], samples.Times[n-1]))
	}
	if len(r.few) > 0 {
		r.memory = memorySource("", &r.fewInfo)
	}
	return nil
}

// loadMemory gives the worker the few unflushed rows of r, if they are among r.sources. Deduplication and the join for __series__
// tell series apart by all of their labels. It loads the rows again if a later step is the first to need those.
func (st *Statement) loadMemory(r *Table) error {
	i := slices.Index(r.sources, r.memory)
	if i < 0 {
		return nil
	}
	rows := &rowsCargo{list: r.few, table: r.table, name: fmt.Sprintf("__memory_%d", st.loaded)}
	overlaps := slices.ContainsFunc(r.groups, func(g plan.Group) bool { return slices.Contains(g.Sources, i) })
	if !overlaps && !r.table.HasSeriesKey() {
		rows.unused = st.unusedLabels(r)
	}
	if loaded := r.memory.Path != ""; loaded && (r.allLabels || len(rows.unused) > 0) {
		return nil
	}
	bytes := loadedBytes(len(r.table.Columns)-len(rows.unused), int64(len(r.few)))
	if err := st.memory.Grow(st.ctx, bytes); err != nil {
		return fmt.Errorf("load in-memory rows: %w", err)
	}
	defer st.memory.Shrink(bytes)
	if err := st.gate.deliver(st.ctx, rows); err != nil {
		return fmt.Errorf("load in-memory rows: %w", err)
	}
	st.loaded++
	r.memory.Path, r.allLabels = rows.name, len(rows.unused) == 0
	return nil
}

func memorySource(name string, m *plan.Memory) *plan.Source {
	s := &plan.Source{Path: name, Rows: m.Rows, Stale: m.Stale, MinT: plan.MaxTime, MaxT: plan.MinTime}
	for _, ref := range m.Refs {
		s.MinT, s.MaxT = min(s.MinT, ref.MinT), max(s.MaxT, ref.MaxT)
	}
	s.Each = func(minT, maxT int64, fn func(block.Ref) bool) error {
		for _, r := range m.Refs {
			if r.MinT <= maxT && r.MaxT >= minT && !fn(r) {
				break
			}
		}
		return nil
	}
	return s
}

// What the node needs for loading rows into the worker, in bytes: estimates.
const (
	loadedSeries = 300 // A series of rows that are handed over.
	// Rows of a batch of these, and how many a series may have of one.
	loadedRows      = 16 << 10
	loadedRowsEach  = 512
	loadedRowBytes  = 24
	loadedCellBytes = 8
)

// loadedBytes is what handing n series over as rows of so many columns needs.
func loadedBytes(columns int, n int64) int64 {
	rows := min(loadedRows, n*loadedRowsEach)
	return n*loadedSeries + rows*(loadedRowBytes+loadedCellBytes*int64(columns))
}
