package head

import (
	"slices"

	"herringbone/storage/series"
)

// AppendExemplars adds exemplars and returns the bytes of memory that it took.
func (m *Chunks) AppendExemplars(exemplars []series.Exemplar) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	var grown int64
	r := m.ensureRare()
	for _, e := range exemplars {
		recent := r.exemplars[max(0, len(r.exemplars)-64):] // Bounds the work, not the promise: exemplars are samples of events.
		if slices.ContainsFunc(recent, e.Equal) {
			continue // A retry: exemplars have no other identity.
		}
		r.exemplars = append(r.exemplars, e)
		grown += int64(64 + e.Labels.ByteSize())
	}
	return grown
}

// ExemplarsByDay returns the series' exemplars by day, each day in time order.
func (m *Chunks) ExemplarsByDay() map[int64][]series.Exemplar {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rare == nil || len(m.rare.exemplars) == 0 {
		return nil
	}
	days := map[int64][]series.Exemplar{}
	for _, e := range series.SortExemplars(slices.Clone(m.rare.exemplars)) {
		days[series.Day(e.T)] = append(days[series.Day(e.T)], e)
	}
	return days
}

func (m *Chunks) holdsExemplar(minT, maxT int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.rare != nil && slices.ContainsFunc(m.rare.exemplars, func(e series.Exemplar) bool { return e.T >= minT && e.T <= maxT })
}

// Exemplars returns the exemplars so far, in the order of arrival. The slice is shared, and must not be changed. Writes only append
// to it.
func (m *Chunks) Exemplars() []series.Exemplar {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rare == nil {
		return nil
	}
	return slices.Clip(m.rare.exemplars)
}

// ExemplarsIn returns a copy of the exemplars in minT … maxT, in the order of
// arrival.
func (m *Chunks) ExemplarsIn(minT, maxT int64) []series.Exemplar {
	return slices.DeleteFunc(slices.Clone(m.Exemplars()), func(e series.Exemplar) bool { return e.T < minT || e.T > maxT })
}
