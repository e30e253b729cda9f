package scan

import (
	"fmt"
	"slices"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
)

// This file makes the view through which the statement reads a table.

// Show delivers the rows of a step to the worker, and makes them the table's view. The zero Step is all rows that the statement
// needs. The worker must not be running a query. If the step cannot be complete, the error is an *IncompleteError.
func (r *Table) Show(step Step) error {
	st := r.st
	if st.needs.NoRows { // Do not wait for files.
		return st.gate.define(st.ctx, r.table.Stub(r.view))
	}
	if step.kind == everything {
		step.minT, step.maxT = r.minT(), r.maxT()
	}
	if step.anyRows {
		return st.show(r, step)
	}
	if err := st.checkKept(r, step.minT, step.maxT); err != nil {
		return err
	}
	if err := st.show(r, step); err != nil {
		return err
	}
	// Reading by index takes a snapshot of its own, which may lack samples that were dropped after the check.
	if r.indexed != nil && !r.pinned && st.node.opts.Store.Snapshot().Version() != st.snapshot.Version() {
		return st.checkKept(r, step.minT, step.maxT)
	}
	return nil
}

func (st *Statement) show(r *Table, step Step) (err error) {
	switch step.kind {
	case everything:
		if r.ref.Distinct != nil {
			if shown, err := st.showWitnesses(r); shown || err != nil {
				return err
			}
		}
		if step.sources, err = st.openAll(r); err != nil {
			return err
		}
	case window:
		if err := st.discardExcept(r, step.sources); err != nil { // Windows move in one direction.
			return err
		}
	case scanHead:
		head, err := st.extractHead(r, step.sources[0], headRows)
		if err != nil {
			return err
		}
		step.sources = []*plan.Source{head}
	}
	if step.kind == scanHead || step.kind == scanPrefix { // Reading by index would return the rows in another order.
		err = st.makeScan(r, step)
	} else {
		err = st.makeView(r, step)
	}
	if err == nil {
		st.prefetch(r, step.next)
	}
	return err
}

// ShowAllColumns replaces each view that lacks unused labels with one that has all columns, but no rows. It reports whether there
// was any. A statement that names an unknown column can then be bound again, so that DuckDB suggests the right one.
func (st *Statement) ShowAllColumns() (replaced bool, err error) {
	for _, r := range st.tables {
		if st.needs.NoRows || r.table.Resolution > 0 || len(st.unusedLabels(r)) == 0 {
			continue
		}
		if err := st.dropDirect(r); err != nil {
			return false, err
		}
		if err := st.gate.define(st.ctx, r.table.Stub(r.view)); err != nil {
			return false, err
		}
		r.viewed, replaced = true, true
	}
	return replaced, nil
}

// makeView makes, or makes anew, the view of r for a step.
func (st *Statement) makeView(r *Table, step Step) error {
	if err := st.dropIndexed(r); err != nil {
		return err
	}
	if err := st.chooseDelivery(r, &step); err != nil {
		return err
	}
	if step.how == readByIndex {
		err := st.makeIndexed(r, step.minT, step.maxT, st.selectIndexed)
		if step.probe || !doesNotFit(err) { // For a probe, see Steps.Abandon.
			return err
		}
		if err := st.dropIndexed(r); err != nil {
			return err
		}
	}
	return st.makeScan(r, step)
}

// chooseDelivery sets step.how, unless that is done.
func (st *Statement) chooseDelivery(r *Table, step *Step) error {
	if step.how != undecided {
		return nil
	}
	byIndex, err := st.readsByIndex(r, step)
	step.how = scanned
	if byIndex {
		step.how = readByIndex
	}
	return err
}

// dropDirect drops the table that an earlier step has made in place of the view, if any.
func (st *Statement) dropDirect(r *Table) error {
	if !r.direct {
		return nil
	}
	if err := st.gate.define(st.ctx, "DROP TABLE "+r.view); err != nil {
		return fmt.Errorf("recreate table %q: %w", r.ref.Name, err)
	}
	r.direct = false
	return nil
}

// makeScan makes the view of r as a scan of the sources of a step, however few rows they have.
func (st *Statement) makeScan(r *Table, step Step) error {
	sources, err := st.provide(r, step.sources)
	if err != nil {
		return err
	}
	r.sources = sources
	if st.needs.Estimates {
		if err := st.estimateRows(r); err != nil {
			return err
		}
	}
	view := plan.View{Table: r.table, MinT: step.minT, MaxT: step.maxT}
	if r.table.Resolution > 0 {
		view.Midnight = r.midnight(step)
		return st.execView(r, view)
	}
	if r.groups, err = st.overlapGroups(r, sources); err != nil {
		return err
	}
	if err := st.loadMemory(r); err != nil {
		return err
	}
	return st.execView(r, view)
}

// midnight returns how the view of a downsampled table handles the intervals that end at midnight. For the whole table, that does not
// depend on which files turn out to have rows, because the steps of planScanSteps must be its beginning.
func (r *Table) midnight(s Step) plan.Midnight {
	switch {
	case !r.seams, s.kind == timeCut && !plan.Seams(s.sources):
		return plan.MidnightAsStored
	case s.anyRows:
		return plan.MidnightOmitted
	}
	return plan.MidnightMerged
}

// overlapGroups returns the groups of sources that have to be deduplicated.
func (st *Statement) overlapGroups(r *Table, sources []*plan.Source) (groups []plan.Group, err error) {
	all := r.selectsAll(r.table.Metric != "") && r.minT() == plan.MinTime && r.maxT() == plan.MaxTime
	groups = plan.Groups(sources, func(i, j int) (o plan.Overlap) {
		if err == nil {
			o, err = st.node.overlaps.Of(st.ctx, r.table.Metric, all, sources[i], sources[j])
		}
		return o
	})
	return groups, err
}

// execView makes the view of r over r.sources. v has its columns and times.
func (st *Statement) execView(r *Table, v plan.View) error {
	r.viewed = true
	v.Sources, v.Groups, v.Ranges, v.Tests = r.sources, r.groups, r.ranges, r.viewTests()
	if v.Table.Resolution == 0 {
		v.Unused = st.unusedLabels(r)
	}
	var err error
	if v.Keys, err = st.deliverKeys(r, v.MinT, v.MaxT); err != nil {
		return fmt.Errorf("list the series of table %q: %w", r.ref.Name, err)
	}
	if err := st.gate.define(st.ctx, v.SQL(r.view)); err != nil {
		return fmt.Errorf("create view for table %q: %w", r.ref.Name, err)
	}
	return nil
}

// unusedLabels returns the labels that the statement does not refer to. Views and loaded tables have no columns for them.
func (st *Statement) unusedLabels(r *Table) map[string]bool {
	if r.ref.Columns == nil {
		return nil
	}
	unused := map[string]bool{}
	for _, c := range r.table.Columns {
		if c.Kind == plan.Label && !slices.Contains(r.ref.Columns, syntax.Fold(c.Name)) {
			unused[c.Label] = true
		}
	}
	return unused
}

// needed is the table of r with the columns that the statement may need.
func (st *Statement) needed(r *Table) plan.Table {
	t, unused := r.table, st.unusedLabels(r)
	t.Columns = slices.DeleteFunc(slices.Clone(t.Columns), func(c plan.Column) bool { return unused[c.Label] })
	return t
}
