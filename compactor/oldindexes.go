package compactor

import (
	"context"
	"maps"
	"slices"

	"herringbone/compactor/plan"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
)

const (
	// minOldTail is the size of a file's index and footer from which a conversion is worthwhile.
	minOldTail = 32 << 10
	// checksPerPlan bounds how much the search delays a plan.
	checksPerPlan = 64
	// Optional rewrites pause while the replaced files exceed both minGarbageBytes and one in garbageShare bytes of the store.
	garbageShare    = 20
	minGarbageBytes = 256 << 20
)

// describeIndexes tells the planner which files have a split series index, and which should be converted to get one. The catalog
// does not record that, so it reads a few bytes of each large file once per process.
func (c *Compactor) describeIndexes(ctx context.Context, s *manifest.Snapshot, state *plan.State) {
	var checks []fileCheck
	for f := range s.All() {
		if hasIndex(f) && f.Series > block.MaxUnsplitSeries {
			checks = append(checks, fileCheck{f, f.ID})
		}
	}
	old, err := c.oldIndexes.update(ctx, checks, checksPerPlan, func(f *manifest.File) (bool, error) { return hasOldIndex(ctx, c.opts.Bucket, f) })
	if err != nil {
		c.opts.log().Warn("could not read the index format of a file, will retry", "err", err)
	}
	state.SplitIndex = func(f *manifest.File) bool {
		isOld, known := old[f.ID]
		return known && !isOld
	}
	convert := map[string]bool{}
	for _, f := range checks {
		if old[f.ID] && f.Tail >= minOldTail {
			convert[f.ID] = true
		}
	}
	if c.mayRewrite(ctx, convert) {
		state.OldIndexes = convert
	}
}

// mayRewrite reports whether a set has files, and there is room to rewrite them. There is none while many replaced files await
// garbage collection, because rewriting a whole store within one grace period could fill the disk.
func (c *Compactor) mayRewrite(ctx context.Context, files map[string]bool) bool {
	if !slices.Contains(slices.Collect(maps.Values(files)), true) {
		return false
	}
	totals, err := c.opts.Catalog.Totals(ctx)
	return err == nil && totals.RemovedBytes <= max(totals.LiveBytes/garbageShare, minGarbageBytes)
}

func hasOldIndex(ctx context.Context, b bucket.Bucket, f *manifest.File) (bool, error) {
	o, err := bucket.OpenSized(ctx, b, f.Name, f.Size)
	if err != nil {
		return false, err
	}
	defer o.Close()
	split, err := block.HasSplitIndex(o, f.Name, f.Size-f.Tail)
	return !split, err
}
