package scan

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file makes a statement fail if it needs raw samples that downsampling has dropped. Every step is checked for its own time
// range, so a statement that stops early succeeds as long as it stops before it reaches them.

// PromQLAdvice ends the message of an IncompleteError.
const PromQLAdvice = ". The functions promql() and series() work at any time"

// IncompleteError means that a table cannot have all rows that the statement selects.
type IncompleteError struct {
	message  string
	keptFrom int64 // For a raw table, no selected sample was dropped from this time on.
}

func incompletef(format string, args ...any) *IncompleteError {
	return &IncompleteError{message: fmt.Sprintf(format, args...)}
}

func (e *IncompleteError) Error() string { return e.message }

func (e *IncompleteError) Unwrap() error { return series.ErrInvalid }

// HTTPStatus is that of a PromQL query that needs dropped samples.
func (e *IncompleteError) HTTPStatus() int { return http.StatusUnprocessableEntity }

// nameAt returns the name of the table with the same metric and another resolution.
func (r *Table) nameAt(resolution int64) string {
	return cmp.Or(plan.Visible(r.table.Metric), "<metric>") + "@" + model.Duration(time.Duration(resolution)*time.Millisecond).String()
}

// checkKept returns an *IncompleteError if a raw table selects a dropped sample in minT … maxT that the caller may read. Rows in
// the table prove nothing, because a series can have both raw and dropped samples in one period.
func (st *Statement) checkKept(r *Table, minT, maxT int64) error {
	if r.table.Resolution > 0 {
		return nil
	}
	var coarsest int64
	for _, t := range syntax.Clip(r.ref.Filter.Ranges, minT, maxT) {
		for _, matchers := range r.residual.Apply(r.narrow) {
			found, err := st.node.opts.Store.Resolutions(st.ctx, st.tenant, series.Query{Matchers: matchers, MinT: t.MinT, MaxT: t.MaxT})
			if err != nil {
				return err
			}
			for _, resolution := range found {
				if resolution.SamplesDropped {
					coarsest = max(coarsest, resolution.Millis)
				}
			}
		}
	}
	if coarsest == 0 {
		return nil
	}
	keptFrom, err := st.keptFrom(r)
	if err != nil || keptFrom == math.MinInt64 { // They have just been deleted.
		return err
	}
	incomplete := incompletef("downsampling has dropped raw samples of table %q before %s: compare time itself with a constant, "+
		"as in WHERE time >= '%[2]s', or query the table %q"+PromQLAdvice,
		r.ref.Name, plan.Instant(keptFrom), r.nameAt(coarsest))
	incomplete.keptFrom = keptFrom
	return incomplete
}

// keptFrom returns the time after the last dropped sample of the series that r selects and the caller may read.
func (st *Statement) keptFrom(r *Table) (int64, error) {
	snapshot := st.node.opts.Store.Snapshot()
	files := r.replacingFiles(snapshot, math.MinInt64, math.MaxInt64)
	slices.SortFunc(files, func(a, b *manifest.File) int { return cmp.Compare(b.MaxT, a.MaxT) })
	from := int64(math.MinInt64)
	for _, f := range files {
		if f.MaxT < from {
			break
		}
		reader, release, err := st.node.opts.Store.OpenAggregates(st.ctx, f)
		if err != nil {
			return 0, err
		}
		q := &series.Query{Matchers: r.narrow, MinT: from, MaxT: math.MaxInt64}
		err = reader.WithMask(snapshot.Mask(f)).Match(st.ctx, q, func(e block.Entry) bool {
			if r.allows(e) {
				from = max(from, e.Ref().MaxT+1)
			}
			return from <= f.MaxT
		})
		release()
		if err != nil {
			return 0, err
		}
	}
	return from, nil
}

// replacingFiles returns the files whose rows may have replaced samples that r selects.
func (r *Table) replacingFiles(snapshot *manifest.Snapshot, minT, maxT int64) (files []*manifest.File) {
	for _, kind := range snapshot.Kinds(r.st.tenant) {
		if kind.Resolution() > 0 {
			files = append(files, snapshot.Files(r.st.tenant, kind, minT, maxT, r.narrow...)...)
		}
	}
	return slices.DeleteFunc(files, func(f *manifest.File) bool { return !f.SamplesDropped })
}

// mayLackSamples reports whether r is a raw table that may select dropped samples. It then has steps even if they save no work,
// because only a step can show that the remaining samples are enough.
func (r *Table) mayLackSamples() bool {
	return r.table.Resolution == 0 && len(r.replacingFiles(r.st.snapshot, r.minT(), r.maxT())) > 0
}

// Remaining returns the part of a step that can still be enough, after Table.Show has failed with err because the step reaches
// dropped samples. If that part is not enough either, the statement fails with err.
func (p *Steps) Remaining(step Step, err error) (Step, bool) {
	incomplete, ok := errors.AsType[*IncompleteError](err)
	if !ok || p.table.table.Resolution > 0 {
		return Step{}, false
	}
	switch {
	case p.goal.Unsorted:
		step.Last, step.anyRows = false, true
		return step, true
	case p.goal.Desc && incomplete.keptFrom <= p.table.maxT():
		remaining := Step{sources: step.sources}
		remaining.text = p.cutAt(&remaining, incomplete.keptFrom) + ", where no samples were dropped"
		return remaining, true
	}
	return Step{}, false
}
