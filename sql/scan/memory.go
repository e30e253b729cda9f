package scan

import (
	"fmt"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/storage/block"
	"herringbone/storage/series"
)

// This file finds the unflushed rows of a table. Few are loaded into the worker. For the files that hold many, see unflushed.go.

// findUnflushed finds what is in memory of r: aggregates never are. Who only asks for columns needs
// none.
func (st *Statement) findUnflushed(r *Table) (err error) {
	if r.table.Resolution > 0 || st.needs.NoRows {
		return nil
	}
	facts := unflushedFacts{
		rows: math.MaxInt64, columns: len(r.table.Columns), metrics: len(r.metrics()),
		restricted: st.filter.Restricts(), otherShards: st.node.opts.Store.AsksOthers(st.tenant),
	}
	how := chooseUnflushed(facts) // If the rows are many.
	if !st.hasSharedFiles(r, how) {
		held := st.memory.Held()
		if how, err = st.selectUnflushed(r, facts); err != nil || how == arrowTable {
			return err
		}
		if how == privateFile {
			r.unflushed, err = st.node.unflushed.LinkOnce(st.ctx, r.list, st.deliverUnflushed)
			r.list = nil
			return err
		}
		// Link selects the series again, so release this selection and its memory first.
		err = r.set.Close()
		r.set, r.list = nil, nil
		st.memory.Settle(held)
		if err != nil {
			return err
		}
	}
	for _, key := range st.sharedKeys(r, how) { // Files of different metrics share no series, so their order does not matter.
		parts, err := st.node.unflushed.Link(st.ctx, key, st.deliverUnflushed)
		if err != nil {
			return err
		}
		r.unflushed = append(r.unflushed, parts...)
	}
	return nil
}

// sharedKeys returns the keys of the shared files for a delivery.
func (st *Statement) sharedKeys(r *Table, how delivery) (keys []unflushedKey) {
	if how == tenantFiles {
		return []unflushedKey{{tenant: st.tenant}}
	}
	for _, metric := range r.metrics() {
		keys = append(keys, unflushedKey{st.tenant, metric})
	}
	return keys
}

// hasSharedFiles reports whether r needs all series of shared files that exist already, which saves counting its rows. A statement
// that selects only some series may have few rows, and then must not pay for the files of the whole metric.
func (st *Statement) hasSharedFiles(r *Table, how delivery) bool {
	if how == privateFile || !r.selectsAll(how == metricFiles) {
		return false
	}
	return !slices.ContainsFunc(st.sharedKeys(r, how), func(key unflushedKey) bool { return !st.node.unflushed.Known(key) })
}

// selectUnflushed sets r.set and r.list, and counts their rows until the delivery is certain.
func (st *Statement) selectUnflushed(r *Table, facts unflushedFacts) (how delivery, err error) {
	r.set, err = r.residual.Select(series.Query{Matchers: r.matchers, MinT: r.minT(), MaxT: r.maxT()}, func(s series.Query) (series.Set, error) {
		return st.node.opts.Store.Unflushed(st.ctx, st.tenant, s)
	})
	if err != nil {
		return 0, err
	}
	for r.set.Next() {
		r.list = append(r.list, r.set.At())
	}
	facts.rows = 0
	var samples series.Samples
	for _, s := range r.list {
		if err := s.Read(&samples); err != nil {
			return 0, err
		}
		if facts.rows += int64(samples.Len()); chooseUnflushed(facts) != arrowTable {
			break
		}
	}
	return chooseUnflushed(facts), r.set.Err()
}

func (st *Statement) deliverUnflushed(p *unflushedPart) (string, error) {
	return st.deliverWhole(st.ctx, &p.file, &p.index.File, p.path)
}

// metrics returns the only metrics of which r needs rows, or none if it may need any.
func (r *Table) metrics() []string {
	if r.table.Metric != "" {
		return []string{r.table.Metric}
	}
	for _, t := range r.tests {
		if t.Label == labels.MetricName { // No metric has the empty name, which an unflushedKey uses for all.
			return slices.DeleteFunc(slices.Clone(t.Values), func(name string) bool { return name == "" })
		}
	}
	return nil
}

// loadMemory hands the child the unflushed rows of r, if they are few.
func (st *Statement) loadMemory(r *Table) error {
	if len(r.list) == 0 {
		return nil
	}
	if err := st.memory.Grow(st.ctx, loadedBytes(&r.table, r.list)); err != nil {
		return fmt.Errorf("load in-memory rows: %w", err)
	}
	rows := &rowsCargo{list: r.list, table: r.table, name: fmt.Sprintf("__memory_%d", st.loaded)}
	if err := st.gate.deliver(st.ctx, rows); err != nil {
		return fmt.Errorf("load in-memory rows: %w", err)
	}
	st.loaded++
	r.loaded = rows.sent
	if r.loaded.Rows > 0 {
		r.memory = memorySource(rows.name, &r.loaded)
	}
	return nil
}

// unflushedRows is how many rows in memory r was given.
func (r *Table) unflushedRows() int64 {
	n := r.loaded.Rows
	for _, p := range r.unflushed {
		n += p.file.Rows
	}
	return n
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

// loadedBytes is what handing list over as rows of t needs.
func loadedBytes(t *plan.Table, list []series.Series) int64 {
	n := int64(len(list))
	rows := min(loadedRows, n*loadedRowsEach)
	return n*loadedSeries + rows*(loadedRowBytes+loadedCellBytes*int64(len(t.Columns)))
}
