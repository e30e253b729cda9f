package compactor

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file estimates where in time the visible bytes are, to find the cutoffs of size limits.
//
// A row weighs its file's size divided by the file's rows. Tombstones and cutoffs are applied to time ranges of series, so no row
// counts twice. Nor do repeated samples, which repeats.go finds. That leaves five sources of error:
//
//   - The rows of large files are placed in time like a sample of their series. Those of small files count as evenly spaced. This
//     misplaces only rows of files that span a cutoff or the end of a delete.
//   - If too many files need their index read, they are split by time into n strata, and one file, drawn by size, stands for
//     each. That is unbiased, with a standard error of at most about 1/(2√n) of their bytes. The error matters more the less
//     is visible, so two standard errors of the visible bytes are reported as doubt.
//   - Labels take space too. If the hidden series are sparse, as after a label explosion, the others may take as little as their share
//     of the file's series or labels. That difference is unproven: a limit has such files rewritten before it expires anything for it.
//   - Samples that overwrite others, and aggregates of repeated samples, may or may not free their bytes. They are reported as doubt.
//   - Unreadable files are left out, and reported as doubt.
//
// Doubt counts as visible in the check of a change, and as hidden when a limit is enforced.

const (
	// There are as many strata as it takes to read about surveySeries index entries, within these bounds.
	minStrata, maxStrata = 32, 256
	surveySeries         = 4 << 20
	// allReads is enough for any survey: two files per stratum of each kind, and the large ones.
	allReads = 4*maxStrata + minStrata + 1
)

// The states in which a survey knows what has expired.
const (
	current = iota // By the tombstones in the catalog.
	underOld
	underNew
)

// extent is evenly spaced rows that no delete or size limit has hidden.
type extent struct {
	file       *manifest.File
	minT, maxT int64
	perMilli   float64  // Bytes.
	expired    [3]int64 // The last expired time, by state.
}

func (e *extent) bytesAfter(cutoff int64) float64 {
	return e.perMilli * max(float64(e.maxT)-max(float64(cutoff), float64(e.minT)-1), 0)
}

func retained(extents []extent, state int, cutoff int64) (bytes float64) {
	for i := range extents {
		bytes += extents[i].bytesAfter(max(cutoff, extents[i].expired[state]))
	}
	return bytes
}

// survey describes the files of a tenant or of the store.
type survey struct {
	extents              []extent
	live                 int64
	hidden               map[*manifest.File]float64 // The share of each file that a rewrite is expected to free.
	sampling, unreadable float64                    // Doubt, in bytes.
	unproven             float64                    // Bytes of the extents that may belong to hidden series.
	changed              float64                    // Bytes of the extents that deduplication may free.
	repeats              map[string]*repeat
	err                  error // A read error that may be temporary.
}

// cutoff returns the time up to which rows must expire for the rest, plus extra bytes, to fit in budget, or math.MinInt64. It
// frees 1% more, so that the cutoff advances in steps, and it is never in the future.
func (v *survey) cutoff(state int, budget int64, extra float64, now time.Time) int64 {
	if v.live <= budget || retained(v.extents, state, math.MinInt64)+extra <= float64(budget) {
		return math.MinInt64
	}
	const first = math.MinInt64 / 2
	return first + int64(sort.Search(int(now.UnixMilli()-first), func(i int) bool {
		return retained(v.extents, state, first+int64(i))+extra <= 0.99*float64(budget)
	}))
}

// surveyor makes surveys of one snapshot.
type surveyor struct {
	bucket      bucket.Bucket
	snapshot    *manifest.Snapshot
	cache       *groupCache
	probes      *probeCache
	quarantined map[string]bool
	repeats     map[string]*repeat                 // By file ID. Without them, repeated samples count.
	freed       map[*manifest.File]float64         // The shares that downsampling will free. Files that mostly go have their own strata.
	periods     [3]map[series.Tenant]manifest.Mask // The tombstones that the old and the new periods would make.
}

func (c *Compactor) surveyor(s *manifest.Snapshot) surveyor {
	return surveyor{bucket: c.opts.Bucket, snapshot: s, cache: &c.groups, probes: &c.probes}
}

func (s surveyor) masks(f *manifest.File) (masks [3]manifest.Mask) {
	masks[current] = s.snapshot.Mask(f)
	for state, byTenant := range s.periods {
		for _, t := range byTenant[f.Tenant] {
			if t.Hides(f) {
				masks[state] = append(masks[state], t)
			}
		}
	}
	return masks
}

func selective(t *manifest.Tombstone) bool { return len(t.Matchers)+len(t.Except) > 0 }

// survey reads at most the given number of indexes, apart from those in the cache.
func (s surveyor) survey(ctx context.Context, files []*manifest.File, reads int) *survey {
	v := &survey{live: totalSize(files), hidden: map[*manifest.File]float64{}, repeats: s.repeats}
	selected := map[bool][]*manifest.File{}
	for _, f := range files {
		masks, groups := s.masks(f), []seriesGroup{{minT: f.MinT, maxT: f.MaxT, share: 1}}
		if hasIndex(f) && slices.ContainsFunc(slices.Concat(masks[:]...), selective) {
			goes := s.freed[f] > 0.5
			selected[goes] = append(selected[goes], f)
			v.split(f, s.distinctBytes(f), groups, masks)
			continue
		}
		if hasIndex(f) && f.Size > v.live/minStrata {
			if read, err := s.cache.groups(ctx, s.bucket, f, nil, v.live, &reads); err == nil {
				groups = read
			}
		}
		v.extents = append(v.extents, v.split(f, s.distinctBytes(f), groups, masks)...)
	}
	var sampled, visible, widest float64
	for _, stratum := range slices.Concat(stratify(selected[false]), stratify(selected[true])) {
		f := drawFile(stratum)
		masks, bytes := s.masks(f), s.distinctBytes(stratum...)
		groups, err := s.cache.groups(ctx, s.bucket, f, slices.Concat(masks[:]...), v.live, &reads)
		if err != nil {
			v.unreadable += float64(bytes)
			if v.err == nil && !errors.Is(err, series.ErrCorrupt) {
				v.err = fmt.Errorf("read the index of %s: %w", f.Name, err)
			}
			continue
		}
		extents := v.split(f, bytes, groups, masks)
		if v.extents = append(v.extents, extents...); len(stratum) > 1 {
			sampled, widest = sampled+float64(bytes), max(widest, float64(bytes))
			visible += min(retained(extents, current, math.MinInt64), retained(extents, underOld, math.MinInt64))
		}
	}
	for _, f := range files {
		same, changed := s.repeated(f)
		v.changed += (1 - v.hidden[f]) * changed * float64(f.Size)
		if s.repeats[f.ID] != nil {
			v.hidden[f] += (1 - v.hidden[f]) * (same + changed)
		}
	}
	// The binomial error, with one more visible stratum in case the sample has missed them all.
	v.sampling = 2 * math.Sqrt(widest*(visible+widest)*max(1-visible/max(sampled, 1), 0))
	return v
}

// distinctBytes estimates the size of files without their repeated samples. It is at least 1 for each.
func (s surveyor) distinctBytes(files ...*manifest.File) (bytes int64) {
	for _, f := range files {
		same, _ := s.repeated(f)
		bytes += f.Size - int64(same*float64(f.Size-1))
	}
	return bytes
}

// split returns the extents of a file that stands for some bytes, and records its hidden share.
func (v *survey) split(f *manifest.File, bytes int64, groups []seriesGroup, masks [3]manifest.Mask) (extents []extent) {
	slices.SortFunc(masks[current], func(a, b *manifest.Tombstone) int { return cmp.Compare(a.MinT, b.MinT) })
	var gone seriesGroup // The shares of the wholly hidden series.
	for _, g := range groups {
		first := len(extents)
		rest := extent{f, g.minT, g.maxT, g.share * float64(bytes) / float64(g.maxT-g.minT+1), [3]int64{math.MinInt64, math.MinInt64, math.MinInt64}}
		var gaps manifest.Mask
		for state, mask := range masks {
			for _, t := range mask {
				switch {
				case selective(t) && (g.labels.IsEmpty() || !t.HidesSeries(g.labels)):
				case t.Cause == manifest.Deleted || plan.IsSizeTombstone(t):
					gaps = append(gaps, t)
				default: // A longer period makes these rows visible again.
					rest.expired[state] = max(rest.expired[state], t.MaxT)
				}
			}
		}
		for _, t := range gaps {
			if before := rest; t.MinT > rest.minT {
				before.maxT = min(rest.maxT, t.MinT-1)
				extents = append(extents, before)
			}
			rest.minT = max(rest.minT, min(t.MaxT, rest.maxT)+1)
		}
		extents = append(extents, rest)
		if !g.labels.IsEmpty() && !slices.ContainsFunc(extents[first:], func(e extent) bool { return e.maxT >= e.minT && e.maxT > e.expired[current] }) {
			gone.share, gone.seriesShare, gone.labelShare = gone.share+g.share, gone.seriesShare+g.seriesShare, gone.labelShare+g.labelShare
		}
	}
	visible := retained(extents, current, math.MinInt64)
	unproven := min((max(gone.share, gone.seriesShare, gone.labelShare)-gone.share)*float64(bytes), visible)
	v.unproven += unproven
	if share := 1 - (visible-unproven)/float64(bytes); share > 1e-9 {
		v.hidden[f] = share
	}
	return extents
}

// stratify splits files into runs of similar time and total size. If there are few, each is alone.
func stratify(files []*manifest.File) (strata [][]*manifest.File) {
	total, perDraw := totalSize(files), 1.0
	for _, f := range files {
		perDraw += float64(f.Series) * float64(f.Size) / float64(total)
	}
	n := min(max(int(surveySeries/perDraw), minStrata), maxStrata)
	slices.SortStableFunc(files, func(a, b *manifest.File) int { return cmp.Compare(a.MinT/2+a.MaxT/2, b.MinT/2+b.MaxT/2) })
	var room int64
	for _, f := range files {
		if f.Size > room || len(files) <= n {
			strata, room = append(strata, nil), total/int64(n)
		}
		strata[len(strata)-1], room = append(strata[len(strata)-1], f), room-f.Size
	}
	return strata
}

func drawFile(stratum []*manifest.File) *manifest.File {
	return slices.MinFunc(stratum, func(a, b *manifest.File) int { return cmp.Compare(drawOrder(a), drawOrder(b)) })
}

// drawOrder is lowest for a file with a probability in proportion to its size. It is constant, so that surveys reuse the cache.
func drawOrder(f *manifest.File) float64 {
	return -math.Log(float64(binary.BigEndian.Uint64(f.SHA256[:]))/(1<<64)) / float64(f.Size)
}
