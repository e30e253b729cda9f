package scan

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"

	"herringbone/sql/disk"
	"herringbone/sql/plan"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file delivers the data files of a view to the worker, which can read only local files: each one whole or as extracts, as
// chooseFile decides. For the files with series that the caller may not read, see isolate.go.

// provide gives the worker the files of sources, and returns the sources that have rows to read.
func (st *Statement) provide(r *Table, sources []*plan.Source) ([]*plan.Source, error) {
	todo := slices.DeleteFunc(slices.Clone(sources), func(s *plan.Source) bool { return s.Memory() || s.Path != "" || s.Extract != nil })
	todo, err := st.isolate(r, todo)
	if err != nil {
		return nil, err
	}
	if err := st.extractAll(r, todo); err != nil {
		return nil, err
	}
	whole := slices.DeleteFunc(todo, func(s *plan.Source) bool { return s.Extract != nil })
	if err := st.pin(whole); err != nil {
		if errors.Is(err, series.ErrLimit) {
			st.node.opts.Limited("cache")
		}
		return nil, err
	}
	if err := st.link(r, whole); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(sources), func(s *plan.Source) bool { return s.Extract != nil && s.Extract.Rows == 0 }), nil
}

// extractAll makes extracts of the sources for which that is cheaper than using the whole file.
func (st *Statement) extractAll(r *Table, sources []*plan.Source) error {
	// Fetching the pages for an extract can evict a whole file from the cache. The cached files are therefore handled last,
	// after a round in which none was evicted.
	for {
		var local, remote []*plan.Source
		for _, s := range sources {
			if st.node.isLocal(s.File) {
				local = append(local, s)
			} else {
				remote = append(remote, s)
			}
		}
		if len(remote) == 0 {
			return st.extractEach(r, local, true)
		}
		if err := st.extractEach(r, remote, false); err != nil {
			return err
		}
		sources = local
	}
}

// extractEach is extractAll for files that are either all local or all remote.
func (st *Statement) extractEach(r *Table, sources []*plan.Source, local bool) error {
	todo, err := st.findCandidates(r, sources, local)
	if err == nil && (local || !st.downloadInstead(todo)) {
		err = st.extractWhileTheyFit(r, todo)
	}
	r.reportExtracts(sources)
	return err
}

// reportExtracts counts the sources that have an extract as scanned.
func (r *Table) reportExtracts(sources []*plan.Source) {
	for _, s := range sources {
		if s.Extract != nil {
			r.pruned.opened++
			r.pruned.bytes += s.Extract.Bytes
		}
	}
}

// findCandidates returns the sources that should get a new extract. Those with a cached one get it now, before a new one can evict it.
func (st *Statement) findCandidates(r *Table, sources []*plan.Source, local bool) ([]candidate, error) {
	found := make([]candidate, len(sources))
	memory := st.newExtractBudget()
	g, ctx := errgroup.WithContext(st.ctx)
	g.SetLimit(st.node.openers())
	for i, s := range sources {
		g.Go(func() error {
			selected, how, err := st.measure(ctx, r, s, local)
			if err != nil || how == wholeFile {
				return err
			}
			c := candidate{source: s, selected: selected, groupRows: extractGroup, cacheable: how == cachedExtract}
			x, err := st.reuseExtract(ctx, r, c, memory)
			if x != nil {
				x.addTo(s)
			} else {
				found[i] = c
			}
			return err
		})
	}
	err := g.Wait()
	return slices.DeleteFunc(found, func(c candidate) bool { return c.source == nil }), err
}

// downloadInstead pins the whole files if their extracts are expected to exceed sql.max_temp, and reports whether it has done so.
// That saves copying up to the limit first. If the disk is too small for all of them, some extracts may still make the rest fit.
func (st *Statement) downloadInstead(candidates []candidate) bool {
	var sources []*plan.Source
	expected := float64(st.disk.Extracted())
	for _, c := range candidates {
		f := c.source.File
		expected += float64(f.Size) * float64(c.selected.rows) / float64(f.Rows)
		sources = append(sources, c.source)
	}
	return expected > float64(st.node.opts.TempBytes()) && st.pin(sources) == nil
}

// extractWhileTheyFit makes extracts until sql.max_temp or the disk is exhausted. The remaining files are then used whole.
func (st *Statement) extractWhileTheyFit(r *Table, candidates []candidate) error {
	var full atomic.Bool
	memory := st.newExtractBudget()
	g, ctx := errgroup.WithContext(st.ctx)
	g.SetLimit(st.node.openers())
	for _, c := range candidates {
		g.Go(func() error {
			if full.Load() {
				return nil
			}
			x, err := st.extract(ctx, r, c, memory)
			if err == nil {
				x.addTo(c.source)
			}
			if errors.Is(err, errTempLimit) || errors.Is(err, disk.ErrNoSpace) {
				full.Store(true)
				return nil
			}
			return err
		})
	}
	return g.Wait()
}

// measure chooses the delivery of a file whose series are all permitted. For an extract, it also returns the selection.
func (st *Statement) measure(ctx context.Context, r *Table, s *plan.Source, local bool) (selected selection, how delivery, err error) {
	facts := fileFacts{
		noExtracts: st.noIndex || st.node.opts.TempBytes() == 0,
		local:      local, byLabels: r.selectsSeries(),
		fileRows: s.File.Rows, metricRows: s.File.Rows, scanRows: s.File.Rows, // Upper bounds, until they are counted.
	}
	if chooseFile(facts) == wholeFile { // Even if it selects nothing, so the index need not be read.
		return selected, wholeFile, nil
	}
	if local {
		if facts.metricRows, err = r.metricRows(ctx, s.Index); err != nil {
			return selected, wholeFile, err
		}
	}
	choose := func(so selection) delivery {
		facts.rows, facts.series = so.rows, so.series
		return chooseFile(facts)
	}
	selected, _, err = r.selectFrom(ctx, s, 0, func(so selection) bool { return choose(so) == wholeFile })
	facts.scanRows = selected.scanRows
	return selected, choose(selected), err
}

// metricRows returns the number of rows in a file of the metrics that r selects.
func (r *Table) metricRows(ctx context.Context, index *block.File) (rows int64, err error) {
	summary, err := index.Summary(ctx)
	for _, metric := range summary.Metrics {
		excludes := func(m *labels.Matcher) bool { return m.Name == labels.MetricName && !m.Matches(metric.Name) }
		if !slices.ContainsFunc(r.narrow, excludes) {
			rows += metric.Rows
		}
	}
	return rows, err
}

// discardExcept frees the disk space of all files of r that are not among needed. No later view may use them.
func (st *Statement) discardExcept(r *Table, needed []*plan.Source) error {
	for _, s := range r.sources {
		isDataFile := !s.Memory() && !s.Unflushed
		if !isDataFile || slices.Contains(needed, s) {
			continue
		}
		for _, path := range s.Paths() {
			if err := os.Remove(path); err != nil {
				return series.Classify(err)
			}
		}
		if s.Extract != nil {
			st.disk.AddExtracted(-s.Extract.Bytes)
		}
		st.disk.Unpin(s.File.ID)
	}
	return nil
}

// pin holds the files of sources in the object cache, and reserves the disk space for them.
func (st *Statement) pin(sources []*plan.Source) error {
	files := make([]*manifest.File, len(sources))
	for i, s := range sources {
		files[i] = s.File
	}
	return st.disk.Pin(files)
}

// link checks the bytes of sources and gives them names in the child's directory.
func (st *Statement) link(r *Table, sources []*plan.Source) error {
	var mu sync.Mutex // Guards the fields of st and r that the goroutines change.
	g, ctx := errgroup.WithContext(series.WithReads(st.ctx, &st.fetched))
	g.SetLimit(localOpeners) // A download makes several requests at a time.
	for _, s := range sources {
		g.Go(func() error {
			if !st.node.isLocal(s.File) {
				if err := st.disk.CheckDownloads(); err != nil {
					return err
				}
			}
			hashed, err := st.node.verified.Link(ctx, s.File, func(path string) (err error) {
				s.Path, err = st.deliverWhole(ctx, s.File, s.Index, path)
				return err
			})
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			st.hashed += hashed
			r.pruned.opened++
			r.pruned.bytes += s.File.Size
			return nil
		})
	}
	return g.Wait()
}

// deliverWhole delivers a file of the catalog or of unflushed rows, whose index is open. It returns the worker's path of it.
func (st *Statement) deliverWhole(ctx context.Context, f *manifest.File, index *block.File, path string) (string, error) {
	c := &fileCargo{path: path, name: fmt.Sprintf("L%d-%s.parquet", f.Level, f.ID), index: func() (*block.File, error) { return index, nil }}
	if err := st.gate.deliver(ctx, c); err != nil {
		return "", fmt.Errorf("link file %s: %w", f.Name, err)
	}
	return c.sent, nil
}
