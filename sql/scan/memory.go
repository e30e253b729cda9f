package scan

import (
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// This file finds the unflushed rows of a table. For what becomes of few, see few.go, and for the files that hold many, unflushed.go.

// findUnflushed finds what is in memory of r. Who only asks for columns needs none.
func (st *Statement) findUnflushed(r *Table) (err error) {
	if st.needs.NoRows {
		return nil
	}
	if r.table.Resolution > 0 {
		return st.findPeriods(r)
	}
	facts := unflushedFacts{
		rows: math.MaxInt64, columns: len(r.table.Columns), metrics: len(r.metrics()),
		restricted: st.filter.Restricts(), otherShards: st.node.opts.Store.AsksOthers(st.tenant),
	}
	how := chooseUnflushed(facts) // If the rows are many.
	if r.ref.Distinct != nil || !st.hasSharedFiles(r, how) {
		if how, err = st.selectUnflushed(r, facts); err != nil || how == arrowTable || how == privateFile {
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

// selectUnflushed selects the unflushed rows of r, and chooses their delivery. It copies them, unless that is by shared files.
func (st *Statement) selectUnflushed(r *Table, facts unflushedFacts) (how delivery, err error) {
	held := st.memory.Held()
	set, err := r.residual.Select(series.Query{Matchers: r.matchers, MinT: r.minT(), MaxT: r.maxT()}, func(s series.Query) (series.Set, error) {
		return st.node.opts.Store.Unflushed(st.ctx, st.tenant, s)
	})
	if err != nil {
		return 0, err
	}
	defer set.Close() // Of memory: there is nothing that could fail to close.
	var list []series.Series
	for set.Next() {
		list = append(list, set.At())
	}
	if err := set.Err(); err != nil {
		return 0, err
	}
	if r.ref.Distinct != nil {
		selection := st.memory.Held() - held
		thinned, err := st.thinUnflushed(r, list)
		if thinned || err != nil {
			st.memory.Shrink(selection)
			return arrowTable, err
		}
	}
	facts.rows = 0
	var samples series.Samples
	for _, s := range list {
		if err := s.Read(&samples); err != nil {
			return 0, err
		}
		if facts.rows += int64(samples.Len()); chooseUnflushed(facts) != arrowTable {
			break
		}
	}
	switch how = chooseUnflushed(facts); how {
	case arrowTable:
		bytes := copiedBytes(&r.table, len(list), facts.rows)
		if err := st.memory.Grow(st.ctx, bytes); err != nil {
			return 0, err
		}
		err = r.copyFew(list)
		st.memory.Settle(held + bytes)
	case privateFile:
		r.unflushed, err = st.node.unflushed.LinkOnce(st.ctx, list, st.deliverUnflushed)
		for _, p := range r.unflushed {
			st.disk.HoldUnflushed(p.file.Size)
		}
	default: // Link selects the series again, so release the memory of this selection first.
		st.memory.Settle(held)
	}
	return how, err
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

// unflushedRows is how many rows in memory r was given.
func (r *Table) unflushedRows() int64 {
	n := r.fewInfo.Rows
	for _, p := range r.unflushed {
		n += p.file.Rows
	}
	return n
}
