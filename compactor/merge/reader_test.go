package merge

import (
	"context"
	"strings"
	"testing"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
)

// corruptCache returns wrong bytes from each object until it is refreshed.
type corruptCache struct{ bucket.Bucket }

func (c corruptCache) Open(ctx context.Context, name string) (bucket.Object, error) {
	o, err := c.Bucket.Open(ctx, name)
	if !strings.Contains(name, "L0-") {
		return o, err
	}
	return &corruptCopy{Object: o}, err
}

type corruptCopy struct {
	bucket.Object
	refreshed bool
}

func (c *corruptCopy) Refresh(_, _ int64) { c.refreshed = true }

func (c *corruptCopy) ReadAt(b []byte, off int64) (int, error) {
	n, err := c.Object.ReadAt(b, off)
	if n > 0 && !c.refreshed {
		b[n-1] ^= 1
	}
	return n, err
}

func TestMergeReplacesCorruptCachedCopies(t *testing.T) {
	r := newRig(t, Options{})
	files, want := threeFiles(t, r), r.Visible()
	r.x.opts.Bucket = corruptCache{r.Bucket}
	if _, err := r.x.Run(t.Context(), r.Catalog.Snapshot(), r.job(plan.Merge, manifest.Samples, 2, day(compacttest.Day), files...)); err != nil {
		t.Fatal(err)
	}
	checkNothingHappened(t, r, want, r.Objects())
}
