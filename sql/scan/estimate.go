package scan

import (
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/storage/block"
)

// This file estimates the rows of a scan, so that DuckDB holds the smaller side of a join in memory. It would otherwise go by the
// size of the files, which have many metrics. An estimate affects only the plan.

// estimateRows sets the Estimate of the files among r.sources.
func (st *Statement) estimateRows(r *Table) error {
	for _, s := range r.sources {
		if s.Memory() || s.Estimate > 0 {
			continue
		}
		rows, err := st.neededRows(r, s)
		if err != nil {
			return err
		}
		s.Estimate = max(rows, 1)
	}
	return nil
}

// neededRows estimates how many rows r needs of a file.
func (st *Statement) neededRows(r *Table, s *plan.Source) (rows int64, err error) {
	switch {
	case s.Extract != nil:
		return s.Extract.Rows, nil
	case r.selectsSeries():
		err = r.eachSelected(st.ctx, s, 0, func(e block.Entry) bool {
			rows += rowsIn(e.Ref(), r.ranges)
			return true
		})
		return rows, err
	}
	rows, err = r.metricRows(st.ctx, s.Index)
	return rowsIn(block.RefOf(labels.EmptyLabels(), rows, s.File.MinT, s.File.MaxT), r.ranges), err
}
