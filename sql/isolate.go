package sql

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"herringbone/internal/human"
	"herringbone/sql/plan"
	"herringbone/storage/series"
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
//   - Generated tables read a restrictedStore, and promql() gets the filter from the admitted context.
//
// These extracts are not an optimisation. No setting or limit turns them off, and if one cannot be written, the statement fails.

// A writer holds the index and the page metadata of its file in memory, so a larger selection is written as several extracts.
const (
	maxExtractSeries = 1 << 13
	maxExtractRows   = 1 << 23
)

// requiredExtract is one of the extracts that replace a file.
type requiredExtract struct {
	candidate
	done *extractInfo // nil until it is in the worker's directory.
}

// isolate gives extracts to the sources whose files have a series that the caller may not read. It returns the other sources.
func (q *query) isolate(r *relation, sources []*plan.Source) (permitted []*plan.Source, err error) {
	if !q.filter.Restricts() {
		return sources, nil
	}
	allPermitted := make([]bool, len(sources))
	extracts := make([][]*requiredExtract, len(sources))
	g, ctx := errgroup.WithContext(q.ctx)
	g.SetLimit(q.engine.openers())
	for i, s := range sources {
		g.Go(func() (err error) {
			allPermitted[i], err = s.Index.AllMatch(ctx, q.filter.Alternatives())
			if err == nil && !allPermitted[i] {
				extracts[i], err = q.planRequired(ctx, r, s)
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	if err := q.writeRequired(r, slices.Concat(extracts...)); err != nil {
		return nil, q.explainFullDisk(err)
	}
	for i, s := range sources {
		if allPermitted[i] {
			permitted = append(permitted, s)
		}
		for _, x := range extracts[i] {
			x.done.addTo(s)
		}
	}
	r.reportExtracts(sources)
	return permitted, nil
}

// planRequired divides what r selects from a file into one or more extracts. It links the cached ones, before a new one can evict them.
func (q *query) planRequired(ctx context.Context, r *relation, s *plan.Source) (extracts []*requiredExtract, err error) {
	full := func(so selection) bool { return so.series >= maxExtractSeries || so.rows >= maxExtractRows }
	for next := int32(0); next >= 0; {
		c := candidate{source: s, required: true, cacheable: q.engine.opts.Cache != nil}
		if c.selected, next, err = r.selectFrom(ctx, s, next, full); err != nil {
			return nil, err
		}
		extracts = append(extracts, &requiredExtract{candidate: c, done: q.reuseExtract(r, c)})
	}
	return extracts, nil
}

// writeRequired writes the extracts that were not cached.
func (q *query) writeRequired(r *relation, extracts []*requiredExtract) error {
	memory := q.newExtractBudget()
	g, ctx := errgroup.WithContext(q.ctx)
	g.SetLimit(q.engine.openers())
	for _, x := range extracts {
		if x.done != nil {
			continue
		}
		g.Go(func() (err error) {
			x.done, err = q.extract(ctx, r, x.candidate, memory)
			return err
		})
	}
	return g.Wait()
}

// explainFullDisk says why a restricted statement needs disk space. The statement is at fault only if it is large and had the
// disk to itself. Otherwise a retry may succeed.
func (q *query) explainFullDisk(err error) error {
	var full *diskFullError
	if !errors.As(err, &full) {
		return err
	}
	heldByOthers := q.extractedByOthers()
	if cache := q.engine.opts.Cache; cache != nil {
		own, _ := q.pinnedBytes()
		heldByOthers += cache.Usage().Pinned - own
	}
	class, advice := errNoDiskSpace, "add space"
	switch {
	case heldByOthers > 0:
		advice = "try again when other SQL queries have finished, add space"
	case !full.use.small:
		class = series.ErrLimit
		q.engine.metrics.limit("cache")
	}
	return series.Errorf(class, "not enough free disk space: a query that is restricted by label copies the rows that it reads, "+
		`and leaves %s free for the WAL and flushes: %s, query a downsampled table such as "metric@1h", or %s`,
		human.Bytes(full.headroom), advice, readLessAdvice)
}
