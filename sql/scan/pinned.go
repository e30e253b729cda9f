package scan

import (
	"context"

	"herringbone/storage/series"
)

// This file reads a pinned table by index: from the files of the statement's snapshot, and from the copy of its few unflushed
// rows. A step with a file of unflushed rows is scanned instead.

// selectSeries selects series for a read by index. Unless r is pinned, they include the samples in memory.
func (st *Statement) selectSeries(ctx context.Context, r *Table, q series.Query) (series.Set, error) {
	if r.pinned {
		return st.node.opts.Store.SelectStored(ctx, st.snapshot, st.tenant, q)
	}
	return st.node.opts.Store.Select(ctx, st.tenant, q)
}

// withFew adds the few unflushed rows of r in a time range to the series that the files have in that range.
func (r *Table) withFew(stored []series.Series, t series.TimeRange) []series.Series {
	if len(r.few) == 0 {
		return stored
	}
	position := make(map[string]int, len(stored))
	for i, s := range stored {
		position[string(series.AppendKey(nil, s.Labels()))] = i
	}
	for _, s := range r.few {
		if i, isStored := position[string(series.AppendKey(nil, s.Labels()))]; isStored {
			stored[i] = &overlaidSeries{Series: s, stored: stored[i], times: t}
		} else if r.matches(s.Labels()) {
			stored = append(stored, &overlaidSeries{Series: s, times: t})
		}
	}
	return stored
}

// overlaidSeries is the unflushed samples of a series in a time range, written after its stored ones.
type overlaidSeries struct {
	series.Series
	stored series.Series // nil if there are none.
	times  series.TimeRange
}

func (s *overlaidSeries) Read(dst *series.Samples) error {
	var stored, all, unflushed series.Samples
	if s.stored != nil {
		if err := s.stored.Read(&stored); err != nil {
			return err
		}
	}
	if err := s.Series.Read(&all); err != nil {
		return err
	}
	from, to := all.Range(s.times.MinT, s.times.MaxT)
	unflushed.AppendRange(&all, from, to)
	series.Merge(dst, &stored, &unflushed)
	return nil
}
