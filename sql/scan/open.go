package scan

import (
	"context"
	"sync"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"

	"herringbone/internal/human"
	"herringbone/sql/disk"
	"herringbone/sql/plan"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file opens the series indexes of files, and describes each file that has a matching series as a plan.Source.

// openAll opens the indexes of r's files, and returns the sources that have a matching series, in the order of writing.
func (st *Statement) openAll(r *Table) ([]*plan.Source, error) {
	if err := st.open(r, r.files); err != nil {
		return nil, err
	}
	sources := r.live(r.files)
	if r.memory != nil {
		sources = append(sources, r.memory)
	}
	return sources, nil
}

// open opens those of files that are not open yet and asks their series indexes.
func (st *Statement) open(r *Table, files []*manifest.File) (err error) {
	var todo []*manifest.File
	for _, f := range files {
		if _, ok := r.opened[f.ID]; !ok {
			todo = append(todo, f)
		}
	}
	if r.table.Resolution > 0 {
		if todo, err = st.openPeriods(r, todo); err != nil {
			return err
		}
	}
	if err := st.countFiles(r, len(todo)); err != nil {
		return err
	}
	var mu sync.Mutex // Guards the fields of st and r that the goroutines change.
	g, ctx := errgroup.WithContext(st.ctx)
	g.SetLimit(st.node.openers())
	for _, f := range todo {
		g.Go(func() error {
			index, release, err := st.index(ctx, r, f)
			if err != nil {
				return err
			}
			s, err := st.newSource(f, index, r)
			mu.Lock()
			defer mu.Unlock()
			st.releases = append(st.releases, release)
			if err != nil {
				return err // The file stays unopened: whoever tries again meets the error again.
			}
			r.opened[f.ID] = s
			switch {
			case s == nil:
				r.pruned.bySeries++
			case s.Masked != nil:
				r.pruned.masked++
			}
			return nil
		})
	}
	return g.Wait()
}

// countFiles counts files that are about to be opened against sql.max_files.
func (st *Statement) countFiles(r *Table, n int) error {
	r.counted += n
	st.indexes += n
	if most := st.maxFiles; most > 0 && st.indexes > most {
		st.node.opts.Limited("files")
		return series.Errorf(series.ErrLimit, "the query reads more than %s (sql.max_files): %s", human.Count(most, "file"), disk.ReadLessAdvice)
	}
	return nil
}

// index opens the index of a file of r.
func (st *Statement) index(ctx context.Context, r *Table, f *manifest.File) (*block.File, func(), error) {
	if p := r.linked(f); p != nil {
		return &p.index.File, func() {}, nil
	}
	if r.table.Resolution > 0 {
		reader, release, err := st.node.opts.Store.OpenAggregates(ctx, f)
		if err != nil {
			return nil, nil, err
		}
		return &reader.File, release, nil
	}
	reader, release, err := st.node.opts.Store.OpenFile(ctx, f)
	if err != nil {
		return nil, nil, err
	}
	return &reader.File, release, nil
}

// linked returns the file of unflushed rows that f is, or nil.
func (r *Table) linked(f *manifest.File) *linkedPart {
	for _, p := range r.unflushed {
		if &p.file == f {
			return p
		}
	}
	return nil
}

// live are the opened files among list that have a matching series.
func (r *Table) live(list []*manifest.File) []*plan.Source {
	var out []*plan.Source
	for _, f := range list {
		if s := r.opened[f.ID]; s != nil {
			out = append(out, s)
		}
	}
	return out
}

// newSource describes an open file to the planner; nil if no series matches, or
// if tombstones hide all that do.
func (st *Statement) newSource(f *manifest.File, index *block.File, r *Table) (*plan.Source, error) {
	var masked *plan.Masked
	eachOf := func(matchers []*labels.Matcher, minT, maxT int64, fn func(block.Ref) bool) error {
		minT, maxT = widened(minT, maxT, r.table.Resolution)
		return index.Match(st.ctx, &series.Query{Matchers: matchers, MinT: minT, MaxT: maxT}, func(e block.Entry) bool {
			ref := e.Ref()
			return !r.allows(e) || !masked.Shows(ref, minT, maxT) || fn(ref)
		})
	}
	each := func(minT, maxT int64, fn func(block.Ref) bool) error { return eachOf(r.matchers, minT, maxT, fn) }
	linked := r.linked(f)
	var mask manifest.Mask
	if linked == nil {
		var err error
		if mask, err = index.NarrowMask(st.ctx, st.snapshot.Mask(f)); err != nil {
			return nil, err
		}
	}
	if mask != nil {
		var err error
		found := plan.NewMasked(mask, func(yield func(block.Ref) bool) { err = each(r.minT(), r.maxT(), yield) })
		if err != nil {
			return nil, err
		}
		masked = found
	}
	none := true
	if err := eachOf(r.fileMatchers(), r.minT(), r.maxT(), func(block.Ref) bool { none = false; return false }); err != nil || none {
		return nil, err
	}
	layout, err := index.Layout(st.ctx)
	if err != nil {
		return nil, err
	}
	s := &plan.Source{
		File: f, Index: index, MinT: max(f.MinT, r.minT()), MaxT: min(f.MaxT, r.maxT()), Rows: f.Rows,
		Columns: layout.Labels, Names: layout.Columns, Mapped: layout.MapLabels, Stale: layout.Stale, Masked: masked, Each: each,
	}
	if linked != nil {
		s.Path, s.Unflushed, s.Except = linked.path, true, linked.except
	}
	return s, nil
}
