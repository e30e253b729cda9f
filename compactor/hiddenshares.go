package compactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"herringbone/compactor/plan"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// hiddenShares caches the fraction of each file that deletes and retention periods hide. A size limit rewrites those rows away
// instead of expiring visible ones to keep them. The zero value is ready, and it is safe for concurrent use.
type hiddenShares struct {
	byFile sync.Map // From file ID to hiddenShare.
}

type hiddenShare struct {
	mask    string // Changes only if the tombstones may hide other rows of the file.
	share   float64
	corrupt bool // Or missing.
}

// discount sets Hidden in the files of a quota that is over its budget, reading at most maxReads indexes. A file whose index
// cannot be read counts as hidden, so that nothing else expires on a guess.
func (h *hiddenShares) discount(ctx context.Context, b bucket.Bucket, s *catalog.Snapshot, q *quota, maxReads int) error {
	if q.limit == 0 || q.live <= q.budget() {
		return nil
	}
	var errs []error
	for i := range q.files {
		f := &q.files[i]
		mask := slices.DeleteFunc(s.Mask(f.File), plan.IsSizeTombstone)
		if len(mask) == 0 || !hasIndex(f.File) {
			continue
		}
		key := fmt.Sprint(maskKey(f.File, mask), " ", f.ExpiredUntil())
		if known, found := h.byFile.Load(f.ID); found && known.(hiddenShare).mask == key {
			f.Hidden = known.(hiddenShare).share
			continue
		}
		if maxReads--; maxReads < 0 {
			continue
		}
		var err error
		if f.Hidden, err = readHiddenShare(ctx, b, f.File, mask, f.ExpiredUntil()); err != nil {
			f.Hidden, errs = 1, append(errs, fmt.Errorf("read the index of %s: %w", f.Name, err))
		}
		if err == nil || errors.Is(err, series.ErrCorrupt) {
			h.byFile.Store(f.ID, hiddenShare{key, f.Hidden, err != nil})
		}
	}
	return errors.Join(errs...)
}

// forgetCorrupt makes discount read and report corrupt files again.
func (h *hiddenShares) forgetCorrupt() {
	for id, known := range h.byFile.Range {
		if known.(hiddenShare).corrupt {
			h.byFile.Delete(id)
		}
	}
}

// forgetRemoved drops the entries of files that are no longer live.
func (h *hiddenShares) forgetRemoved(s *catalog.Snapshot) {
	removed := map[string]bool{}
	for id := range h.byFile.Range {
		removed[id.(string)] = true
	}
	for f := range s.All() {
		delete(removed, f.ID)
	}
	for id := range removed {
		h.byFile.Delete(id)
	}
}

func maskKey(f *catalog.File, mask catalog.Mask) string {
	parts := make([]string, len(mask))
	for i, t := range mask {
		if parts[i] = t.ID; t.Cause == catalog.Expired {
			parts[i] = fmt.Sprint(t.Rule, t.Except, min(t.MaxT, f.MaxT))
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

// readHiddenShare counts the rows that are later than after, and assumes evenly spaced samples. Rows under several tombstones count once.
func readHiddenShare(ctx context.Context, b bucket.Bucket, f *catalog.File, mask catalog.Mask, after int64) (float64, error) {
	index, closeIndex, err := openIndex(ctx, b, f)
	if err != nil {
		return 0, err
	}
	defer closeIndex()
	var rows float64
	counted := map[int32]float64{} // By series, the exclusive end of the time that has been counted.
	for _, t := range slices.SortedFunc(slices.Values(mask), func(a, b *catalog.Tombstone) int { return cmp.Compare(a.MinT, b.MinT) }) {
		err := index.Match(ctx, &series.Query{Matchers: t.Matchers, MinT: t.MinT, MaxT: t.MaxT}, func(e block.Entry) bool {
			if ref := e.Ref(); t.HidesSeries(e.TemporaryLabels()) {
				from, to := float64(max(t.MinT, ref.MinT, after+1)), float64(min(t.MaxT, ref.MaxT))+1
				if end, found := counted[ref.Number]; found {
					from = max(from, end)
				}
				counted[ref.Number] = max(from, to)
				rows += float64(ref.Rows) * max(to-from, 0) / (float64(ref.MaxT) - float64(ref.MinT) + 1)
			}
			return true
		})
		if err != nil {
			return 0, err
		}
	}
	return min(rows/float64(max(f.Rows, 1)), 1), nil
}
