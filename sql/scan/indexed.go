package scan

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/block"
	"herringbone/storage/series"
)

// This file reads few rows by the series index, as PromQL does, and loads them into the worker.

// indexed is what was read by index.
type indexed struct {
	plan.Memory
	trace    *series.Trace // nil: nobody asked for a plan.
	table    string        // The worker's table of the rows, if a view reads it.
	reserved int64         // Of the statement's memory.

	witnesses bool // They only stand for the rows. See distinct.go.
}

// selector finds the series to load for a time range. done ends their use.
type selector func(ctx context.Context, r *Table, minT, maxT int64) (list []series.Series, done func() error, err error)

// selectedSeriesBytes is about what the store reserves for a series that it finds in one file, without its labels.
const selectedSeriesBytes = 300

// readsByIndex estimates what a step holds of r, and reports whether that is to be read by index.
func (st *Statement) readsByIndex(r *Table, step *Step) (bool, error) {
	sources, minT, maxT := step.sources, step.minT, step.maxT
	facts := stepFacts{
		columns: len(st.needed(r).Columns), memoryLeft: math.MaxInt64, noFiles: true,
		downsampled: r.table.Resolution > 0, noIndex: st.noIndex,
	}
	if st.memory != nil {
		facts.memoryLeft = st.memory.Left()
	}
	var count, labelBytes int64 // Of the series, once for each source and time range.
	for _, s := range sources {
		if s.Memory() {
			facts.rows += s.Rows
			count += int64(len(r.few))
		} else {
			facts.noFiles = false
			facts.noIndex = facts.noIndex || r.pinned && s.Unflushed
			facts.scanRows += s.File.Rows // An upper bound, until all series are counted.
		}
	}
	ranges := syntax.Clip(r.ranges, minT, maxT)
	var groups groupCounter
	for _, s := range sources {
		if s.Memory() || chooseStep(facts) != readByIndex {
			continue
		}
		if err := groups.begin(st.ctx, s.Index); err != nil {
			return false, err
		}
		err := s.Index.Match(st.ctx, &series.Query{Matchers: r.narrow, MinT: minT, MaxT: maxT}, func(e block.Entry) bool {
			ref := e.Ref()
			if !r.allows(e) || !s.Masked.Shows(ref, minT, maxT) {
				return true
			}
			facts.rows += rowsIn(ref, ranges)
			selections := overlapping(ref, ranges)
			facts.repeatedSeries += max(selections-1, 0)
			count += int64(selections)
			labelBytes += int64(selections) * e.LabelBytes()
			facts.memory = loadedBytes(facts.columns, count) + count*selectedSeriesBytes + labelBytes
			if step.probe {
				facts.probedSeries = count
			}
			groups.add(ref)
			return chooseStep(facts) == readByIndex
		})
		if err != nil {
			return false, err
		}
	}
	facts.scanRows = groups.rows
	return chooseStep(facts) == readByIndex, nil
}

// makeIndexed makes the table of r of its rows in minT … maxT, from memory and
// files, deduplicated: if it can, as a table of that name, which saves a view.
//
// It returns errTooManyIndexed if there are more rows than chooseStep allows. The caller then drops the incomplete table.
func (st *Statement) makeIndexed(r *Table, minT, maxT int64, find selector) error {
	r.indexed = &indexed{}
	ctx := st.ctx
	if st.explain {
		r.indexed.trace = &series.Trace{}
		ctx = series.WithTrace(ctx, r.indexed.trace)
	}
	before := st.memory.Held() // The store reserves memory for a selection until the query ends, and does not say how much.
	defer func() {
		st.memory.Settle(before + int64(len(r.indexed.Refs))*selectedSeriesBytes) // The worker has the rows now.
		r.indexed.reserved = st.memory.Held() - before
	}()
	list, done, err := find(ctx, r, minT, maxT)
	if err != nil {
		return fmt.Errorf("select rows by index: %w", err)
	}
	defer done()
	table := st.needed(r)
	if err := st.memory.Grow(st.ctx, loadedBytes(len(table.Columns), int64(len(list)))); err != nil {
		return fmt.Errorf("load rows selected by index: %w", err)
	}
	if top := st.needs.Nearest; top != nil {
		list = plan.Nearest(list, top.Rows, top.Desc)
	}
	quota := &rowQuota{left: maxIndexedRows(len(table.Columns))}
	rows := &rowsCargo{list: quota.apply(list), table: table, name: r.ref.Name, final: r.ref.Schema == "" && r.table.Metric != "" && !r.viewed}
	if !rows.final {
		rows.name = fmt.Sprintf("__indexed_%d", st.loaded)
	}
	if err := st.gate.deliver(st.ctx, rows); err != nil {
		return fmt.Errorf("load rows selected by index: %w", err)
	}
	st.loaded++
	r.indexed.Memory = rows.sent
	r.sources, r.groups = []*plan.Source{memorySource(rows.name, &r.indexed.Memory)}, nil
	if rows.final {
		r.direct = true
	} else {
		r.indexed.table = rows.name
	}
	switch {
	case quota.exceeded():
		return errTooManyIndexed
	case rows.final:
		return nil
	}
	return st.execView(r, plan.View{Table: table, MinT: minT, MaxT: maxT})
}

// dropIndexed frees what the previous step has read by index, in the node and in the worker. The caller replaces the view.
func (st *Statement) dropIndexed(r *Table) error {
	old := r.indexed
	if old == nil {
		return nil
	}
	r.indexed = nil
	st.memory.Shrink(old.reserved)
	if old.trace != nil {
		st.fetchedEarlier += old.trace.Figures().BytesFetched
	}
	if old.table == "" {
		return st.dropDirect(r)
	}
	if err := st.gate.define(st.ctx, "DROP TABLE "+old.table); err != nil {
		return fmt.Errorf("recreate table %q: %w", r.ref.Name, err)
	}
	return nil
}

// selectIndexed is a selector that finds the series once for each time range.
func (st *Statement) selectIndexed(ctx context.Context, r *Table, minT, maxT int64) (list []series.Series, done func() error, err error) {
	var sets []series.Set
	closeAll := func() (err error) {
		for _, set := range sets {
			err = errors.Join(err, set.Close())
		}
		return err
	}
	for _, t := range syntax.Clip(r.ranges, minT, maxT) {
		set, err := r.residual.Select(series.Query{Matchers: r.narrow, MinT: t.MinT, MaxT: t.MaxT}, func(s series.Query) (series.Set, error) {
			return st.selectSeries(ctx, r, s)
		})
		if err != nil {
			return nil, nil, errors.Join(err, closeAll())
		}
		sets = append(sets, set)
		var found []series.Series
		for set.Next() {
			// A series with a label that is no column came into being after the columns
			// were looked up.
			if s := set.At(); r.knows(s.Labels()) {
				found = append(found, s)
			}
		}
		if err := set.Err(); err != nil {
			return nil, nil, errors.Join(err, closeAll())
		}
		if r.pinned {
			found = r.withFew(found, t)
		}
		list = append(list, found...)
	}
	return list, closeAll, nil
}

// knows reports whether all labels are columns of r.
func (r *Table) knows(ls labels.Labels) bool {
	known := true
	ls.Range(func(l labels.Label) {
		known = known && (l.Name == labels.MetricName || slices.ContainsFunc(r.table.Columns, func(c plan.Column) bool {
			return c.Kind == plan.Label && c.Label == l.Name
		}))
	})
	return known
}
