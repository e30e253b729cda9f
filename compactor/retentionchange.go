package compactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// changeSampleSize bounds the files without deleted rows in which ExpiredByChange matches rules.
const changeSampleSize = 16

// ExpiredByChange estimates the fraction of a tenant's retained bytes that would expire if the retention settings in next
// replaced those in old. It assumes that samples are spread evenly over the time range of each file.
func ExpiredByChange(ctx context.Context, b bucket.Bucket, s *catalog.Snapshot, t series.Tenant, old, next Options, now time.Time) (float64, error) {
	share, err := expiredByPeriods(ctx, b, s, t, newTunable(old).policy.Horizons(t, now), newTunable(next).policy.Horizons(t, now))
	if err != nil || next.SizeLimits[t] == old.SizeLimits[t] {
		return share, err
	}
	q := newQuota(s, next.SizeLimits[t], t)
	_ = new(hiddenShares).discount(ctx, b, s, q, math.MaxInt) // The retention run refuses the limit while files are unreadable.
	return max(share, q.expiredByLowering(old.SizeLimits[t], now)), ctx.Err()
}

func expiredByPeriods(ctx context.Context, b bucket.Bucket, s *catalog.Snapshot, t series.Tenant, before, after []plan.Horizon) (float64, error) {
	if slices.EqualFunc(before, after, func(x, y plan.Horizon) bool { return x.Rule == y.Rule && y.MaxT <= x.MaxT }) {
		return 0, nil
	}
	var intact, counted []weightedFile
	for _, kind := range s.Kinds(t) {
		for _, f := range s.Files(t, kind, math.MinInt64, math.MaxInt64) {
			switch {
			case !hasIndex(f):
			case len(deletesOf(s, f)) > 0: // Its size says nothing about its visible rows, so it cannot stand for other files.
				counted = append(counted, weightedFile{f, float64(f.Size)})
			default:
				intact = append(intact, weightedFile{f, float64(f.Size)})
			}
		}
	}
	sample := intact
	if len(intact) > changeSampleSize && (len(before) > 1 || len(after) > 1) { // Only rules need the indexes.
		sample = sampleBySize(intact)
	}
	e, err := effectOnFiles(ctx, b, s, sample, before, after)
	if err == nil && len(sample) < len(intact) && e.lost+e.kept < e.bytes/2 { // Expired rows cannot stand for visible ones either.
		e, err = effectOnFiles(ctx, b, s, intact, before, after)
	}
	if err != nil {
		return 0, err
	}
	rest, err := effectOnFiles(ctx, b, s, counted, before, after)
	lost := e.lost + rest.lost
	if err != nil || lost == 0 {
		return 0, err
	}
	return lost / (lost + e.kept + rest.kept), nil
}

func deletesOf(s *catalog.Snapshot, f *catalog.File) catalog.Mask {
	return slices.DeleteFunc(s.Mask(f), func(t *catalog.Tombstone) bool { return t.Cause == catalog.Expired })
}

// changeEffect says how many of some bytes a change expires, and how many stay visible.
type changeEffect struct{ bytes, lost, kept float64 }

func effectOnFiles(ctx context.Context, b bucket.Bucket, s *catalog.Snapshot, files []weightedFile, before, after []plan.Horizon) (e changeEffect, err error) {
	for _, f := range files {
		lost, kept, err := effectOnFile(ctx, b, f.File, deletesOf(s, f.File), before, after)
		if err != nil {
			return e, fmt.Errorf("read the index of %s: %w", f.Name, err)
		}
		e = changeEffect{e.bytes + f.bytes, e.lost + f.bytes*lost, e.kept + f.bytes*kept}
	}
	return e, nil
}

// weightedFile is a file and the bytes that it stands for.
type weightedFile struct {
	*catalog.File
	bytes float64
}

// sampleBySize returns at most changeSampleSize files with the same total weight.
func sampleBySize(files []weightedFile) (sample []weightedFile) {
	var total, seen, taken float64
	for _, f := range files {
		total += f.bytes
	}
	for _, f := range files {
		seen += f.bytes
		if n := math.Round(changeSampleSize*seen/total) - taken; n > 0 {
			sample, taken = append(sample, weightedFile{f.File, n * total / changeSampleSize}), taken+n
		}
	}
	return sample
}

// effectOnFile returns the fractions of a file's rows that a change expires and that stay visible. Deleted rows are taken from
// those that would stay, so wherever they really are, they cannot make the change look smaller.
func effectOnFile(ctx context.Context, b bucket.Bucket, f *catalog.File, deletes catalog.Mask, before, after []plan.Horizon) (lost, kept float64, err error) {
	var deleted float64
	shares, err := sharesByCutoff(ctx, b, f, before, after)
	if err == nil && len(deletes) > 0 {
		deleted, err = readHiddenShare(ctx, b, f, deletes, math.MinInt64)
	}
	if errors.Is(err, series.ErrCorrupt) { // Assume the worst for this file, so that it does not block every change.
		byCutoff := func(x, y plan.Horizon) int { return cmp.Compare(x.MaxT, y.MaxT) }
		shares = map[cutoffs]float64{{slices.MinFunc(before, byCutoff).MaxT, slices.MaxFunc(after, byCutoff).MaxT}: 1}
	} else if err != nil {
		return 0, 0, err
	}
	for c, share := range shares {
		stays := shareAfter(f, max(c.before, c.after))
		lost, kept = lost+share*(shareAfter(f, c.before)-stays), kept+share*stays
	}
	return min(lost, max(1-deleted, 0)), max(kept-deleted, 0), nil
}

// cutoffs are the last expired timestamps of a series before and after a change.
type cutoffs struct{ before, after int64 }

// sharesByCutoff returns the fraction of a file's rows that each pair of cutoffs applies to.
func sharesByCutoff(ctx context.Context, b bucket.Bucket, f *catalog.File, before, after []plan.Horizon) (map[cutoffs]float64, error) {
	defaults := cutoffs{before[len(before)-1].MaxT, after[len(after)-1].MaxT}
	shares := map[cutoffs]float64{defaults: 1}
	reachesFile := func(h plan.Horizon) bool { return h.MaxT >= f.MinT }
	if len(before) == 1 && len(after) == 1 || !slices.ContainsFunc(slices.Concat(before, after), reachesFile) {
		return shares, nil
	}
	index, closeIndex, err := openIndex(ctx, b, f)
	if err != nil {
		return nil, err
	}
	defer closeIndex()
	rows := map[int32]int64{}
	ruledBefore, err := ruleCutoffs(ctx, index, before, rows)
	if err != nil {
		return nil, err
	}
	ruledAfter, err := ruleCutoffs(ctx, index, after, rows)
	if err != nil {
		return nil, err
	}
	move := func(number int32, to cutoffs) {
		share := float64(rows[number]) / float64(max(f.Rows, 1))
		shares[defaults] -= share
		shares[to] += share
	}
	for number, cutoff := range ruledBefore {
		next, ruled := ruledAfter[number]
		if !ruled {
			next = defaults.after
		}
		delete(ruledAfter, number)
		move(number, cutoffs{cutoff, next})
	}
	for number, cutoff := range ruledAfter {
		move(number, cutoffs{defaults.before, cutoff})
	}
	if shares[defaults] < 1e-9 { // A rounding error: rules match every series.
		delete(shares, defaults)
	}
	return shares, nil
}

// ruleCutoffs returns the cutoff of the shortest matching rule for each series that a rule matches. It adds the row counts of
// those series to rows.
func ruleCutoffs(ctx context.Context, index *block.File, horizons []plan.Horizon, rows map[int32]int64) (map[int32]int64, error) {
	of := map[int32]int64{}
	for _, h := range horizons[:len(horizons)-1] {
		err := eachMatch(ctx, index, h.Matchers, func(ref block.Ref) {
			if other, found := of[ref.Number]; !found || h.MaxT > other {
				of[ref.Number], rows[ref.Number] = h.MaxT, ref.Rows
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return of, nil
}

// shareAfter returns the fraction of a file's time range that is later than cutoff.
func shareAfter(f *catalog.File, cutoff int64) float64 {
	return min(max((float64(f.MaxT)-float64(cutoff))/(float64(f.MaxT)-float64(f.MinT)+1), 0), 1)
}
