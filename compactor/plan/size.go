package plan

import (
	"math"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file applies the cutoff time of a size limit, in the same way as a retention period. However, a size limit's
// tombstone is not revoked when the limit is raised.

// SizeRule names the tombstones of size limits.
const SizeRule = "size"

// IsSizeTombstone reports whether a size limit made t.
func IsSizeTombstone(t *manifest.Tombstone) bool {
	return t.Cause == manifest.Expired && t.Rule == SizeRule
}

// FilesOf returns the live files of some tenants.
func FilesOf(s *manifest.Snapshot, tenants ...series.Tenant) (files []*manifest.File) {
	for _, t := range tenants {
		for _, kind := range s.Kinds(t) {
			files = append(files, s.Files(t, kind, math.MinInt64, math.MaxInt64)...)
		}
	}
	return files
}

// SizeCutoff rounds a cutoff down to the tenant's downsampling intervals if it falls within aggregates, which expire whole.
func (p *Policy) SizeCutoff(s *manifest.Snapshot, t series.Tenant, cutoff int64) int64 {
	for _, kind := range s.Kinds(t) {
		if kind.Resolution() > 0 && slices.ContainsFunc(s.Files(t, kind, cutoff, cutoff), func(f *manifest.File) bool { return cutoff < f.MaxT }) {
			step := max(p.step[t], 1)
			return cutoff - (cutoff%step+step)%step
		}
	}
	return cutoff
}

// SizeExpiry expires a tenant's rows up to a cutoff, which may be math.MinInt64. It ends the tombstones that hide nothing.
func (p *Policy) SizeExpiry(s *manifest.Snapshot, t series.Tenant, cutoff int64, now time.Time) Expiry {
	e := Expiry{base: s.Version()}
	old := slices.DeleteFunc(slices.Clone(s.Tombstones(t)), func(ts *manifest.Tombstone) bool { return !IsSizeTombstone(ts) })
	if cutoff == math.MinInt64 && len(old) == 0 {
		return e
	}
	files, advances := FilesOf(s, t), false
	cutoff = p.SizeCutoff(s, t, cutoff)
	for _, f := range files {
		expired := int64(math.MinInt64)
		for _, ts := range old {
			if ts.Hides(f) {
				expired = max(expired, ts.MaxT)
			}
		}
		advances = advances || f.MinT <= cutoff && expired < cutoff
		if f.MaxT <= max(cutoff, expired) {
			e.Remove = append(e.Remove, f)
		}
	}
	if advances {
		e.tombstones = append(e.tombstones, Horizon{Rule: SizeRule, MaxT: cutoff}.Tombstone(t, ulid.Make().String(), now))
	}
	for _, ts := range old {
		if !slices.ContainsFunc(files, ts.Hides) || advances && ts.MaxT <= cutoff {
			e.lift = append(e.lift, ts.ID)
		}
	}
	return e
}
