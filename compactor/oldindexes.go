package compactor

import (
	"context"
	"sync"

	"herringbone/compactor/plan"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// oldIndexes finds the large files whose series index is not split, so that they can be converted. The catalog does not record
// that, so it reads a few bytes of each candidate once per process.
type oldIndexes struct {
	mu  sync.Mutex
	old map[string]bool // By file ID.
}

const (
	// minOldTail is the size of a file's index and footer from which a conversion is worthwhile.
	minOldTail = 32 << 10
	// checksPerPlan bounds how much the search delays a plan.
	checksPerPlan = 32
)

// find checks some more files, and returns whether each file of s is known to need a conversion. The result is read-only.
func (o *oldIndexes) find(ctx context.Context, b bucket.Bucket, s *catalog.Snapshot, format series.StoreFormat) map[string]bool {
	if format < series.SplitIndexFormat {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	live, checks := map[string]bool{}, 0
	for f := range s.All() {
		if !hasIndex(f) || f.Level < plan.LevelDay || f.Series <= block.MaxUnsplitSeries || f.Tail < minOldTail {
			continue // Files of lower levels are soon merged.
		}
		if old, known := o.old[f.ID]; known {
			live[f.ID] = old
		} else if checks++; checks <= checksPerPlan {
			live[f.ID] = hasOldIndex(ctx, b, f)
		}
	}
	o.old = live
	return live
}

// hasOldIndex returns false for a file that cannot be read. Reporting that is the scrubber's job.
func hasOldIndex(ctx context.Context, b bucket.Bucket, f *catalog.File) bool {
	o, err := bucket.OpenSized(ctx, b, f.Name, f.Size)
	if err != nil {
		return false
	}
	defer o.Close()
	split, err := block.HasSplitIndex(o, f.Name, f.Size-f.Tail)
	return err == nil && !split
}
