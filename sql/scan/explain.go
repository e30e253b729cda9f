package scan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"herringbone/internal/human"
	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/block"
)

// This file describes a table's current view for EXPLAIN. It requires Env.Explain.

// lines are those of a plan.
type lines []string

func (l *lines) add(indent int, format string, args ...any) {
	*l = append(*l, strings.Repeat("  ", indent)+fmt.Sprintf(format, args...))
}

// Explain returns the operators that read the table, as an indented tree.
func (r *Table) Explain() ([]string, error) {
	var b lines
	err := r.st.physicalOf(&b, r, 0)
	return b, err
}

func (st *Statement) physicalOf(b *lines, r *Table, indent int) error {
	b.add(indent, "UnionExec: table %q", r.ref.Name)
	b.add(indent+1, "projection=[%s]", r.projection())
	b.add(indent+1, "pruning_predicate=%s", r.predicate())
	b.add(indent+1, "files=%d, pruned: by time %d, by partition labels %d, by metric names %d, by series index %d; opened %d",
		r.pruned.Known, r.pruned.Time, r.pruned.Tags, r.pruned.Names, r.pruned.bySeries, r.pruned.opened)
	if r.table.Resolution > 0 {
		b.add(indent+1, "AggregatesExec: intervals of %v; intervals that span files are merged", time.Duration(r.table.Resolution)*time.Millisecond)
	}
	if r.indexed != nil && r.indexed.witnesses {
		b.add(indent+1, "DistinctLabelsExec: needs only the combinations of labels that have a sample")
	}
	if r.pruned.masked > 0 {
		b.add(indent+1, "MaskExec: filters deleted or expired rows in %s", human.Count(r.pruned.masked, "file"))
	}
	grouped := map[int]bool{}
	for i, g := range r.groups {
		b.add(indent+1, "DeduplicateExec: group %d, overlap=%s, last write wins, values take precedence over staleness markers", i+1, plan.Span(g.MinT, g.MaxT))
		b.add(indent+2, "MergeExec: sources=%d", len(g.Sources))
		for _, k := range g.Sources {
			grouped[k] = true
			if err := st.explainScan(b, r, []*plan.Source{r.sources[k]}, indent+3); err != nil {
				return err
			}
		}
		b.add(indent+1, "ParquetExec: the same sources outside the overlap, without deduplication")
	}
	var plain []*plan.Source
	for i, s := range r.sources {
		if !grouped[i] {
			plain = append(plain, s)
		}
	}
	return st.explainScan(b, r, plain, indent+1)
}

// explainScan describes sources that one scan reads, level by level.
func (st *Statement) explainScan(b *lines, r *Table, sources []*plan.Source, indent int) error {
	byLevel := map[int][]*plan.Source{}
	var levels []int
	var extracts, extractedRows, extractedBytes int64
	for _, s := range sources {
		if s.Memory() && r.indexed != nil {
			f := r.indexed.trace.Figures()
			b.add(indent, "SeriesIndexExec: rows=%d of %d series, files=%d, pages=%d, size=%s, from the page cache=%d, time=%s",
				s.Rows, len(r.indexed.Refs), f.FilesOpened-f.FilesEmpty, f.PagesRead, human.Bytes(f.BytesRead), f.PagesCached, plan.Span(s.MinT, s.MaxT))
			continue
		}
		if s.Memory() {
			b.add(indent, "RecordBatchesExec: unflushed rows=%d of %d series, time=%s", s.Rows, len(r.fewInfo.Refs), plan.Span(s.MinT, s.MaxT))
			continue
		}
		if s.Unflushed {
			b.add(indent, "ParquetExec: unflushed rows=%d, time=%s", s.Rows, plan.Span(s.MinT, s.MaxT))
			continue
		}
		if s.Computed {
			b.add(indent, "ComputeExec: rows=%d of %d series that have no up-to-date file, size=%s, time=%s",
				s.Rows, s.File.Series, human.Bytes(s.File.Size), plan.Span(s.MinT, s.MaxT))
			continue
		}
		if s.Extract != nil {
			extracts, extractedRows, extractedBytes = extracts+1, extractedRows+s.Extract.Rows, extractedBytes+s.Extract.Bytes
			continue
		}
		if byLevel[s.File.Level] == nil {
			levels = append(levels, s.File.Level)
		}
		byLevel[s.File.Level] = append(byLevel[s.File.Level], s)
	}
	if extracts > 0 {
		b.add(indent, "ExtractExec: files=%d, rows copied by series index=%d, size=%s", extracts, extractedRows, human.Bytes(extractedBytes))
	}
	slices.Sort(levels)
	for _, level := range levels {
		g, err := st.rowGroups(r, byLevel[level])
		if err != nil {
			return err
		}
		b.add(indent, "ParquetExec: level=%d, files=%d, time=%s, rows=%d, row groups with matching series=%d of %d (%s of %s)",
			level, len(byLevel[level]), plan.Span(g.minT, g.maxT), g.rows, g.used, g.all, human.Bytes(g.usedBytes), human.Bytes(g.bytes))
	}
	return nil
}

// groupCount sums up the row groups of files.
type groupCount struct {
	minT, maxT       int64
	rows, used, all  int64
	usedBytes, bytes int64
}

func (st *Statement) rowGroups(r *Table, files []*plan.Source) (groupCount, error) {
	c := groupCount{minT: plan.MaxTime, maxT: plan.MinTime}
	for _, s := range files {
		c.minT, c.maxT, c.rows = min(c.minT, s.MinT), max(c.maxT, s.MaxT), c.rows+s.Rows
		index, release, err := st.index(st.ctx, r, s.File)
		if err != nil {
			return c, err
		}
		layout, err := index.Layout(st.ctx)
		release()
		if err != nil {
			return c, err
		}
		used, first := make([]bool, len(layout.RowGroups)), 0
		err = s.Each(r.minT(), r.maxT(), func(ref block.Ref) bool {
			for i := first; i < len(used) && layout.RowGroups[i].FirstRow < ref.FirstRow+ref.Rows; i++ {
				g := &layout.RowGroups[i]
				used[i], first = used[i] || g.FirstRow+g.Rows > ref.FirstRow, i
			}
			return true
		})
		if err != nil {
			return c, err
		}
		for i, g := range layout.RowGroups {
			c.all, c.bytes = c.all+1, c.bytes+g.Bytes
			if used[i] {
				c.used, c.usedBytes = c.used+1, c.usedBytes+g.Bytes
			}
		}
	}
	return c, nil
}

// ExplainFiles returns a line for every source of the view.
func (r *Table) ExplainFiles() ([]string, error) {
	var b lines
	b.add(0, "table %q: view", r.ref.Name)
	for _, s := range r.sources {
		if s.Memory() && r.indexed != nil {
			for _, selection := range r.indexed.trace.Selections() {
				for _, f := range selection.Files() {
					b.add(1, "%s: level=%d, rows=%d, series=%d by index", f.Name, f.Level, f.Rows, f.Series)
				}
			}
			continue
		}
		if s.Memory() {
			b.add(1, "memory: rows=%d, series=%d, time=%s", s.Rows, len(r.fewInfo.Refs), plan.Span(s.MinT, s.MaxT))
			continue
		}
		f, matching := s.File, 0
		if err := s.Each(r.minT(), r.maxT(), func(block.Ref) bool { matching++; return true }); err != nil {
			return nil, err
		}
		b.add(1, "%s: level=%d, sequence=%d, size=%s, rows=%d, series=%d of %d, time=%s, label columns=[%s], in map=[%s]",
			f.Name, f.Level, f.Seq, human.Bytes(f.Size), f.Rows, matching, f.Series, plan.Span(f.MinT, f.MaxT), strings.Join(s.Columns, ", "), strings.Join(s.Mapped, ", "))
	}
	return b, nil
}

// projection are the columns that the statement uses.
func (r *Table) projection() string {
	var names []string
	for _, c := range r.table.Columns {
		if r.ref.Columns == nil || slices.Contains(r.ref.Columns, syntax.Fold(c.Name)) {
			names = append(names, c.Name)
		}
	}
	return strings.Join(names, ", ")
}

// predicate is what files and series are pruned by.
func (r *Table) predicate() string {
	matchers := r.fileMatchers()
	if r.indexed != nil {
		matchers = r.narrow
	}
	var spans []string
	for _, t := range r.ref.Filter.Ranges {
		spans = append(spans, plan.Span(t.MinT, t.MaxT))
	}
	if spans == nil {
		return "no time can match the conditions"
	}
	return "{" + plan.Matchers(matchers) + "} in " + strings.Join(spans, " or ")
}
