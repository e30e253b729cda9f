package iceberg

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"herringbone/storage/manifest"
)

// This file decides whether the hidden rows of a file can have changed since they were found. They depend on the file, on its
// related files, and on their tombstones. Two digests of these are kept with the result.
//
// The first has every tombstone that may concern the files according to the catalog. It needs no reads, so an unchanged file
// costs nothing in any later snapshot, whatever the caches hold. If it has changed, the postings tell which tombstones really
// match, and the second digest has only those.

// narrowers is how many files are compared with their tombstones at a time.
const narrowers = 8

// inputsDigest identifies files together with what their masks hide. It leaves out the IDs of tombstones and the times beyond the
// file, because both change whenever a retention rule's cutoff advances.
func (c *contents) inputsDigest(files []*manifest.File, maskOf func(*manifest.File) manifest.Mask) string {
	h := c.newHash()
	for _, f := range files {
		fmt.Fprintln(h, "file", f.ID)
		var lines []string
		for _, t := range maskOf(f) {
			lines = append(lines, fmt.Sprintf("hides %q except %q from %d to %d\n", t.Matchers, t.Except, max(t.MinT, f.MinT), min(t.MaxT, f.MaxT)))
		}
		slices.Sort(lines)
		for _, line := range slices.Compact(lines) {
			fmt.Fprint(h, line)
		}
	}
	return sum(h)
}

// narrowMasks makes maskOf work for some files.
func (b *builder) narrowMasks(ctx context.Context, files []*manifest.File) error {
	var todo []*manifest.File
	for _, f := range files {
		if _, known := b.masks[f.ID]; !known {
			b.masks[f.ID] = b.catalog.Mask(f)
			todo = append(todo, f)
		}
	}
	narrowed := make([]manifest.Mask, len(todo))
	var g errgroup.Group
	g.SetLimit(narrowers)
	for i, f := range todo {
		if mask := b.masks[f.ID]; mask != nil {
			g.Go(func() (err error) {
				narrowed[i], err = b.narrowMask(ctx, f, mask)
				return err
			})
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for i, f := range todo {
		b.masks[f.ID] = narrowed[i]
	}
	return nil
}

func (b *builder) narrowMask(ctx context.Context, f *manifest.File, mask manifest.Mask) (_ manifest.Mask, err error) {
	defer recoverAsError(&err)
	if f.Kind == manifest.Samples {
		r, release, err := b.opts.Store.OpenFile(ctx, f)
		if err != nil {
			return nil, err
		}
		defer release()
		return r.NarrowMask(ctx, mask)
	}
	r, release, err := b.opts.Store.OpenAggregates(ctx, f)
	if err != nil {
		return nil, err
	}
	defer release()
	return r.NarrowMask(ctx, mask)
}

// maskOf returns the tombstones that match a file that was passed to narrowMasks.
func (b *builder) maskOf(f *manifest.File) manifest.Mask { return b.masks[f.ID] }
