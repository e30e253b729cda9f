package scan

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"herringbone/sql/plan"
)

// This file keeps the series that a caller may not read away from the worker.
//
// A condition in a view cannot protect them. DuckDB evaluates expressions in any order, some even on a file's whole dictionary,
// and an error quotes the value that caused it. Views therefore know nothing about restrictions. Instead, each way in which rows
// reach the worker carries only permitted series:
//
//   - Data files pass isolate, which replaces each file that has a hidden series with extracts.
//   - Unflushed rows and rows that are read by index are selected with the filter, for this statement only. See findUnflushed and
//     selectIndexed.
//   - Generated tables read a restrict.Source (see package tables), and promql() gets the filter from the admitted context.
//
// The gate checks the first two again.
//
// These extracts are not an optimisation. No setting or limit turns them off, and if one cannot be written, the statement fails.

// A writer holds the index and the page metadata of its file in memory, so a larger selection is written as several extracts.
const (
	maxExtractSeries = 1 << 13
	maxExtractRows   = 1 << 23
)

// maxExtractShrink bounds how much smaller the extracts of a statement with little memory are, and so their number.
const maxExtractShrink = 16

// extractSize returns the series of an extract and the rows of its row groups for a budget. It halves them instead of fitting them
// exactly, so that a repeated statement divides its files in the same way and finds the extracts in the cache.
func (b extractBudget) extractSize() (series, groupRows int64) {
	series, groupRows = maxExtractSeries, extractGroup
	for writerBytes(series, groupRows) > b.size && series > maxExtractSeries/maxExtractShrink {
		series, groupRows = series/2, groupRows/2
	}
	return series, groupRows
}

// requiredExtract is one of the extracts that replace a file.
type requiredExtract struct {
	candidate
	done *extractInfo // nil until it is in the worker's directory.
}

// isolate gives extracts to the sources whose files have a series that the caller may not read. It returns the other sources.
func (st *Statement) isolate(r *Table, sources []*plan.Source) (permitted []*plan.Source, err error) {
	if !st.filter.Restricts() {
		return sources, nil
	}
	memory := st.newExtractBudget()
	extracts := make([][]*requiredExtract, len(sources))
	g, ctx := errgroup.WithContext(st.ctx)
	g.SetLimit(st.node.openers())
	for i, s := range sources {
		g.Go(func() error {
			all, err := s.Index.AllMatch(ctx, st.filter.Alternatives())
			if err == nil && chooseFile(fileFacts{hidden: !all}) == requiredExtracts {
				extracts[i], err = st.planRequired(ctx, r, s, memory)
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	if err := st.writeRequired(r, slices.Concat(extracts...), memory); err != nil {
		return nil, err
	}
	for i, s := range sources {
		if len(extracts[i]) == 0 { // planRequired returns at least one.
			permitted = append(permitted, s)
		}
		for _, x := range extracts[i] {
			x.done.addTo(s)
		}
	}
	r.reportExtracts(sources)
	return permitted, nil
}

// extractHead returns a source with only the first series that r selects from s, which have about a number of rows.
func (st *Statement) extractHead(r *Table, s *plan.Source, rows int64) (*plan.Source, error) {
	head, memory := *s, st.newExtractBudget()
	x, _, err := st.nextRequired(st.ctx, r, s, 0, rows, memory)
	if err != nil {
		return nil, err
	}
	if err := st.writeRequired(r, []*requiredExtract{x}, memory); err != nil {
		return nil, err
	}
	x.done.addTo(&head)
	r.reportExtracts([]*plan.Source{&head})
	return &head, nil
}

// planRequired divides what r selects from a file into one or more extracts.
func (st *Statement) planRequired(ctx context.Context, r *Table, s *plan.Source, memory extractBudget) (extracts []*requiredExtract, err error) {
	for next := int32(0); next >= 0; {
		var x *requiredExtract
		if x, next, err = st.nextRequired(ctx, r, s, next, maxExtractRows, memory); err != nil {
			return nil, err
		}
		extracts = append(extracts, x)
	}
	return extracts, nil
}

// nextRequired plans one extract, as selectFrom does. If it is cached, it is linked now, before a new one can evict it.
func (st *Statement) nextRequired(ctx context.Context, r *Table, s *plan.Source, first int32, maxRows int64, memory extractBudget) (*requiredExtract, int32, error) {
	maxSeries, groupRows := memory.extractSize()
	selected, next, err := r.selectFrom(ctx, s, first, func(so selection) bool { return so.series >= maxSeries || so.rows >= maxRows })
	if err != nil {
		return nil, 0, err
	}
	c := candidate{source: s, selected: selected, groupRows: groupRows, required: true, cacheable: st.node.opts.Cache != nil}
	done, err := st.reuseExtract(ctx, r, c, memory)
	return &requiredExtract{candidate: c, done: done}, next, err
}

// writeRequired writes the extracts that were not cached.
func (st *Statement) writeRequired(r *Table, extracts []*requiredExtract, memory extractBudget) error {
	g, ctx := errgroup.WithContext(st.ctx)
	g.SetLimit(st.node.openers())
	for _, x := range extracts {
		if x.done != nil {
			continue
		}
		g.Go(func() (err error) {
			x.done, err = st.extract(ctx, r, x.candidate, memory)
			return err
		})
	}
	tooLarge, err := st.disk.ExplainFullDisk(g.Wait())
	if tooLarge {
		st.node.opts.Limited("cache")
	}
	return err
}
