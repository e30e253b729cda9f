package plan

import (
	"math"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// This file turns a size into a cutoff time, which is applied like that of a retention period. Unlike a period's tombstone, that
// of a size limit is not renewed for later writes, and not revoked when the limit is raised.

// SizeRule names the tombstones of size limits.
const SizeRule = "size"

// IsSizeTombstone reports whether a size limit made t.
func IsSizeTombstone(t *catalog.Tombstone) bool {
	return t.Cause == catalog.Expired && t.Rule == SizeRule
}

// SizedFile is a live file, and the time up to which size limits have expired it.
type SizedFile struct {
	*catalog.File
	expired int64
	Hidden  float64 // The fraction of its rows that only other tombstones hide.
}

// RetainedAfter estimates the bytes that a cutoff leaves. It assumes that rows are spread evenly over the file's time range.
func (f SizedFile) RetainedAfter(cutoff int64) int64 {
	switch cutoff = max(cutoff, f.expired); {
	case cutoff < f.MinT:
		return f.visible(f.Size)
	case cutoff >= f.MaxT:
		return 0
	}
	return f.visible(max(bytesAfter(f.File, cutoff), 1))
}

// visible takes all hidden rows from the bytes that stay, so wherever they are, they cannot advance a cutoff.
func (f SizedFile) visible(bytes int64) int64 { return max(bytes-int64(f.Hidden*float64(f.Size)), 0) }

// ExpiredUntil returns the time up to which size limits have expired the file.
func (f SizedFile) ExpiredUntil() int64 { return f.expired }

// ExpiredBytes estimates the bytes that a rewrite would free.
func (f SizedFile) ExpiredBytes() int64 { return f.Size - f.RetainedAfter(math.MinInt64) }

// SizedFiles are the files that one size limit applies to.
type SizedFiles []SizedFile

// FilesOf returns the live files of some tenants.
func FilesOf(s *catalog.Snapshot, tenants ...series.Tenant) (files SizedFiles) {
	for _, t := range tenants {
		tombstones := sizeTombstones(s, t)
		for _, kind := range s.Kinds(t) {
			for _, f := range s.Files(t, kind, math.MinInt64, math.MaxInt64) {
				sized := SizedFile{File: f, expired: math.MinInt64}
				for _, ts := range tombstones {
					if ts.Hides(f) {
						sized.expired = max(sized.expired, ts.MaxT)
					}
				}
				files = append(files, sized)
			}
		}
	}
	return files
}

func sizeTombstones(s *catalog.Snapshot, t series.Tenant) []*catalog.Tombstone {
	return slices.DeleteFunc(slices.Clone(s.Tombstones(t)), func(ts *catalog.Tombstone) bool { return !IsSizeTombstone(ts) })
}

// RetainedAfter estimates the bytes that a cutoff leaves.
func (files SizedFiles) RetainedAfter(cutoff int64) (bytes int64) {
	for _, f := range files {
		bytes += f.RetainedAfter(cutoff)
	}
	return bytes
}

// Cutoff returns the time up to which rows must expire for the rest to fit in budget, or math.MinInt64 if all fit. It frees 1%
// more, so that the cutoff advances in steps, and it is never in the future.
func (files SizedFiles) Cutoff(budget int64, now time.Time) int64 {
	if files.RetainedAfter(math.MinInt64) <= budget {
		return math.MinInt64
	}
	low, high := int64(math.MinInt64/2), now.UnixMilli()
	for low < high {
		if middle := low + (high-low)/2; files.RetainedAfter(middle) <= budget-budget/100 {
			high = middle
		} else {
			low = middle + 1
		}
	}
	return high
}

// SizeExpiry expires a tenant's rows up to a cutoff, which may be math.MinInt64. garbage is the tenant's files that await
// deletion. A tombstone lasts until those that it covers are gone, because it tells garbage collection why they were removed.
func (p *Policy) SizeExpiry(s *catalog.Snapshot, t series.Tenant, cutoff int64, garbage []*catalog.File, now time.Time) Expiry {
	e, old := Expiry{base: s.Version()}, sizeTombstones(s, t)
	if cutoff != math.MinInt64 { // Aggregates expire in whole intervals.
		step := max(p.step[t], 1)
		cutoff -= (cutoff%step + step) % step
	} else if len(old) == 0 {
		return e
	}
	files, advances := FilesOf(s, t), false
	for _, f := range files {
		advances = advances || f.MinT <= cutoff && f.expired < cutoff
		if f.MaxT <= max(cutoff, f.expired) {
			e.Remove = append(e.Remove, f.File)
		}
	}
	if advances {
		e.tombstones = append(e.tombstones, Horizon{Rule: SizeRule, MaxT: cutoff}.Tombstone(t, ulid.Make().String(), now))
	}
	for _, ts := range old {
		needed := slices.ContainsFunc(garbage, ts.Hides) || slices.ContainsFunc(files, func(f SizedFile) bool { return ts.Hides(f.File) })
		if !needed || advances && ts.MaxT <= cutoff {
			e.lift = append(e.lift, ts.ID)
		}
	}
	return e
}
