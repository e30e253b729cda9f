package compactor

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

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
	// Conversion pauses while the replaced files exceed both minGarbageBytes and one in garbageShare bytes of the store.
	garbageShare    = 20
	minGarbageBytes = 256 << 20
)

// filesToSplit returns the files that may be converted now, as a read-only set. It returns none while many replaced files await
// garbage collection, because converting a whole store within one grace period could fill the disk.
func (c *Compactor) filesToSplit(ctx context.Context, s *catalog.Snapshot) map[string]bool {
	if c.opts.Catalog.Format() < series.SplitIndexFormat {
		return nil
	}
	old := c.findOldIndexes(ctx, s)
	if !slices.Contains(slices.Collect(maps.Values(old)), true) {
		return nil
	}
	if totals, err := c.opts.Catalog.Totals(ctx); err != nil || totals.RemovedBytes > max(totals.LiveBytes/garbageShare, minGarbageBytes) {
		return nil
	}
	return old
}

// findOldIndexes checks some more files, and returns whether each checked file of s has an old index.
func (c *Compactor) findOldIndexes(ctx context.Context, s *catalog.Snapshot) map[string]bool {
	o := &c.oldIndexes
	o.mu.Lock()
	defer o.mu.Unlock()
	live, checks := map[string]bool{}, 0
	for f := range s.All() {
		if !hasIndex(f) || f.Series <= block.MaxUnsplitSeries || f.Tail < minOldTail {
			continue
		}
		if old, known := o.old[f.ID]; known {
			live[f.ID] = old
		} else if checks++; checks <= checksPerPlan {
			old, err := hasOldIndex(ctx, c.opts.Bucket, f)
			if err != nil || ctx.Err() != nil {
				checks = checksPerPlan // The next plan tries again.
				continue
			}
			live[f.ID] = old
		}
	}
	o.old = live
	return live
}

// hasOldIndex returns false for a corrupt or missing file. Reporting that is the scrubber's job.
func hasOldIndex(ctx context.Context, b bucket.Bucket, f *catalog.File) (bool, error) {
	var split bool
	o, err := bucket.OpenSized(ctx, b, f.Name, f.Size)
	if err == nil {
		defer o.Close()
		split, err = block.HasSplitIndex(o, f.Name, f.Size-f.Tail)
	}
	if errors.Is(err, series.ErrCorrupt) {
		return false, nil
	}
	return !split, err
}
