package scan

import (
	"context"
	"errors"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// This file delivers a raw table of which the statement needs only the distinct labels. The worker gets read.Witnesses in place of
// its rows, which sql/syntax/distinct.go shows to be enough. They need no deduplication, because an overwritten row has the labels
// and time of the one that replaces it. Where they are too many, the rows are delivered as usual.

// newWitnesses returns an empty set of witnesses for r, which must have ref.Distinct.
func (st *Statement) newWitnesses(r *Table) *read.Witnesses {
	w := &read.Witnesses{Certain: *r.ref.Distinct, MaxBytes: maxWitnessBytes}
	for _, c := range r.table.Columns {
		switch {
		case !slices.Contains(r.ref.Columns, syntax.Fold(c.Name)):
		case c.Kind == plan.Name:
			w.Labels = append(w.Labels, labels.MetricName)
		case c.Kind == plan.Label:
			w.Labels = append(w.Labels, c.Label)
		}
	}
	if st.memory != nil {
		w.MaxBytes = min(w.MaxBytes, st.memory.Left()/indexedMemoryShare-loadedBytes(len(st.needed(r).Columns), loadedRows/loadedRowsEach))
	}
	return w
}

// thinUnflushed makes the witnesses of some series the unflushed rows of r. They can replace those rows in any delivery. If they are
// too many, it clears ref.Distinct instead.
func (st *Statement) thinUnflushed(r *Table, list []series.Series) (thinned bool, err error) {
	held, w := st.memory.Held(), st.newWitnesses(r)
	for i := 0; i < len(list) && err == nil; i++ {
		err = w.Add(st.ctx, list[i])
	}
	if errors.Is(err, read.ErrTooManyWitnesses) {
		r.ref.Distinct = nil
		st.memory.Settle(held)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, r.copyFew(w.List())
}

// showWitnesses makes the table of r of its witnesses, and reports whether they fit.
func (st *Statement) showWitnesses(r *Table) (shown bool, err error) {
	if err := st.dropIndexed(r); err != nil {
		return false, err
	}
	if err := st.countFiles(r, len(r.files)); err != nil {
		return false, err
	}
	err = st.makeIndexed(r, r.minT(), r.maxT(), st.selectWitnesses)
	if !doesNotFit(err) {
		return true, err
	}
	return false, errors.Join(st.countFiles(r, -len(r.files)), st.dropIndexed(r))
}

// selectWitnesses is a selector. It reads the statement's snapshot, so it also suits a pinned table.
func (st *Statement) selectWitnesses(ctx context.Context, r *Table, minT, maxT int64) (list []series.Series, done func() error, err error) {
	w := st.newWitnesses(r)
	r.indexed.witnesses = true
	for _, s := range r.few {
		if err := w.Add(ctx, s); err != nil {
			return nil, nil, err
		}
	}
	for _, matchers := range r.residual.Apply(r.narrow) {
		q := series.Query{Matchers: matchers, MinT: minT, MaxT: maxT}
		if err := st.node.opts.Store.AddWitnesses(ctx, w, st.snapshot, r.files, q); err != nil {
			return nil, nil, err
		}
	}
	return w.List(), func() error { return nil }, nil
}
