package head

import "herringbone/storage/series"

// MayHave reports whether the series with an identity may have samples from minT to maxT. It does not use the label index.
func (m *Tenant) MayHave(id series.Identity, minT, maxT int64) bool {
	alias := m.known.find(id)
	if alias == nil {
		return false
	}
	chunks := m.Series(alias.series)
	return chunks != nil && chunks.Meets(minT, maxT)
}
