package manifest

import (
	"slices"

	"herringbone/storage/series"
)

// ErrDropped is wrapped by the error for a delete request whose range has only a part of an aggregate's samples.
var ErrDropped = series.Errorf(series.ErrInvalid, "the raw samples were dropped")

// Drop is the announcement of a job that is about to replace data of a period with aggregates. See compactor/droporder.go.
type Drop struct {
	ID        string        `json:"id"`
	Tenant    series.Tenant `json:"-"`
	Partition string        `json:"partition"`
	MinT      int64         `json:"min_t"` // Milliseconds, included.
	MaxT      int64         `json:"max_t"` // Milliseconds, included.
	// PausesUntil, in milliseconds, is set if this announces a pause of writes instead of a commit. See compactor/pausewrites.go.
	PausesUntil int64 `json:"pauses_until,omitempty"`
}

// Overlaps reports whether the drop's period has a time in minT … maxT.
func (d Drop) Overlaps(minT, maxT int64) bool { return d.MinT <= maxT && d.MaxT >= minT }

// DropsSamples reports whether the edit adds aggregates that are the only copy of their samples, and may span more time than
// the files that they replace.
func (e *Edit) DropsSamples() bool {
	return !e.Rewrite && slices.ContainsFunc(e.Add, func(f File) bool { return f.SamplesDropped })
}

// MaySplit reports whether the range of t begins or ends within f, so that it may have only a part of an aggregate's samples.
func (t *Tombstone) MaySplit(f *File) bool {
	beginsWithin := f.MinT < t.MinT && t.MinT <= f.MaxT
	endsWithin := f.MinT <= t.MaxT && t.MaxT < f.MaxT
	return f.SamplesDropped && t.Tenant == f.Tenant && (beginsWithin || endsWithin) &&
		f.NamesMayMatch(t.Matchers) && series.KeyMayMatch(f.Partition, t.Matchers)
}

// DroppedFiles is Files for the aggregates whose raw samples were dropped, of all resolutions.
func (s *Snapshot) DroppedFiles(tenant series.Tenant, q series.Query) (files []*File) {
	for _, kind := range s.Kinds(tenant) {
		if kind.Resolution() > 0 {
			files = append(files, s.Files(tenant, kind, q.MinT, q.MaxT, q.Matchers...)...)
		}
	}
	return slices.DeleteFunc(files, func(f *File) bool { return !f.SamplesDropped })
}

// LastDropped returns the time of the newest dropped sample of each tenant that has any.
func (s *Snapshot) LastDropped() map[series.Tenant]int64 {
	last := map[series.Tenant]int64{}
	for key, set := range s.sets {
		if key.kind.Resolution() == 0 {
			continue
		}
		newest, found := last[key.tenant]
		for _, p := range slices.Backward(set.parts) {
			if found && p.maxT <= newest {
				continue
			}
			for _, f := range p.files {
				if f.SamplesDropped && (!found || f.MaxT > newest) {
					newest, found = f.MaxT, true
				}
			}
		}
		if found {
			last[key.tenant] = newest
		}
	}
	return last
}
