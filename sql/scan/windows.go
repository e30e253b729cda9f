package scan

import (
	"slices"

	"herringbone/sql/plan"
	"herringbone/storage/block"
)

// The rows of the first time window, and of the largest. Each is twice the previous one.
const (
	firstWindowRows = 100_000
	maxWindowRows   = 4_000_000
)

// Windows divides a sorted result into time ranges that are sorted one after the other. Windows end only where a source
// begins, because DuckDB scans a file for every window that overlaps it. It returns nil unless there are at least two.
// They must be shown in order, because each releases the files that it does not need.
func (r *Table) Windows(desc bool) ([]Step, error) {
	if err := r.st.checkKept(r, r.minT(), r.maxT()); err != nil { // Before the first row is sent.
		return nil, err
	}
	sources, err := r.st.openAll(r)
	if err != nil {
		return nil, err
	}
	var list []Step
	rest := Step{kind: window, minT: r.minT(), maxT: r.maxT()}
	rows, wanted := int64(0), int64(firstWindowRows)
	ordered := plan.Order(slices.Clone(sources), desc)
	for i, s := range ordered {
		if rows >= wanted && (desc && s.MaxT < ordered[i-1].MaxT || !desc && s.MinT > ordered[i-1].MinT) {
			w := rest
			if desc {
				w.minT, rest.maxT = s.MaxT+1, s.MaxT
			} else {
				w.maxT, rest.minT = s.MinT-1, s.MinT
			}
			list, rows, wanted = append(list, w), 0, min(2*wanted, maxWindowRows)
		}
		err := s.Each(r.minT(), r.maxT(), func(ref block.Ref) bool {
			rows += rowsIn(ref, r.ranges)
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	if list == nil {
		return nil, nil
	}
	list = append(list, rest)
	for i, w := range list {
		list[i].sources = slices.DeleteFunc(slices.Clone(sources), func(s *plan.Source) bool { return s.MaxT < w.minT || s.MinT > w.maxT })
	}
	return list, nil
}
