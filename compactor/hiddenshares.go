package compactor

import (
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
	mask  string // Changes only if the tombstones may hide other rows of the file.
	share float64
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
		key := maskKey(f.File, mask)
		if known, found := h.byFile.Load(f.ID); found && known.(hiddenShare).mask == key {
			f.Hidden = known.(hiddenShare).share
			continue
		}
		if maxReads--; maxReads < 0 {
			continue
		}
		var err error
		if f.Hidden, err = readHiddenShare(ctx, b, f.File, mask); err != nil {
			f.Hidden, errs = 1, append(errs, fmt.Errorf("read the index of %s: %w", f.Name, err))
		}
		if err == nil || errors.Is(err, series.ErrCorrupt) {
			h.byFile.Store(f.ID, hiddenShare{key, f.Hidden})
		}
	}
	return errors.Join(errs...)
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

// readHiddenShare assumes evenly spaced samples. Rows under several tombstones count several times, which only brings the
// rewrite forward.
func readHiddenShare(ctx context.Context, b bucket.Bucket, f *catalog.File, mask catalog.Mask) (float64, error) {
	index, closeIndex, err := openIndex(ctx, b, f)
	if err != nil {
		return 0, err
	}
	defer closeIndex()
	var rows float64
	for _, t := range mask {
		err := index.Match(ctx, &series.Query{Matchers: t.Matchers, MinT: t.MinT, MaxT: t.MaxT}, func(e block.Entry) bool {
			if ref := e.Ref(); t.HidesSeries(e.TemporaryLabels()) {
				covered := float64(min(t.MaxT, ref.MaxT)) - float64(max(t.MinT, ref.MinT)) + 1
				rows += float64(ref.Rows) * max(covered, 0) / (float64(ref.MaxT) - float64(ref.MinT) + 1)
			}
			return true
		})
		if err != nil {
			return 0, err
		}
	}
	return min(rows/float64(max(f.Rows, 1)), 1), nil
}
