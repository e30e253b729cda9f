package read

import (
	"cmp"
	"slices"

	"herringbone/storage/series"
)

// Parts implements series.Parts. It splits the series only between files that do not overlap in time, so each file
// is read once and duplicates are resolved as in Read.
func (f *foundSeries) Parts(size int64) []series.Part {
	type file struct {
		hit              int
		minT, maxT, rows int64
	}
	var files []file
	var inMemory []int
	for i := range f.hits {
		if f.hits[i].memory != nil {
			inMemory = append(inMemory, i)
			continue
		}
		ref := f.hits[i].ref()
		if minT, maxT := f.set.within(ref.MinT, ref.MaxT); minT <= maxT {
			files = append(files, file{i, minT, maxT, min(ref.Rows, maxT-minT+1)})
		}
	}
	slices.SortFunc(files, func(a, b file) int { return cmp.Compare(a.minT, b.minT) })

	var parts []series.Part
	var rows, last int64
	from, hits := f.set.query.MinT, slices.Clone(inMemory)
	for i, next := range files {
		if rows > 0 && rows+next.rows > size && next.minT > last {
			parts = append(parts, f.part(hits, rows, from, next.minT-1))
			from, hits, rows = next.minT, slices.Clone(inMemory), 0
		}
		if i == 0 || next.maxT > last {
			last = next.maxT
		}
		hits, rows = append(hits, next.hit), rows+next.rows
	}
	if len(parts) == 0 {
		return []series.Part{{Stored: rows, Read: f.Read}}
	}
	return append(parts, f.part(hits, rows, from, f.set.query.MaxT))
}

// part returns the samples in minT … maxT of the hits with the given indexes. Hits in files must lie within that range.
func (f *foundSeries) part(hits []int, rows, minT, maxT int64) series.Part {
	slices.Sort(hits) // In the order of writing: the later write wins.
	return series.Part{Stored: rows, Read: func(dst *series.Samples) error {
		if err := f.set.fetchPages(int(f.position)); err != nil {
			return err
		}
		pieces := make([]*series.Samples, len(hits))
		for i, n := range hits {
			pieces[i] = samplesPool.Get().(*series.Samples)
			defer samplesPool.Put(pieces[i])
			if h := f.hits[n]; h.memory != nil {
				h.memory.Read(pieces[i], minT, maxT)
			} else if err := f.set.read(h, pieces[i]); err != nil {
				return err
			}
		}
		series.Merge(dst, pieces...)
		return nil
	}}
}
