package read

import (
	"context"

	"herringbone/storage/manifest"
)

// NarrowMask returns those tombstones of a mask that select a series of the file whose own time range meets the tombstone's, or nil
// if there are none. The others hide no row of the file. See block.File.NarrowMask.
func (f *FileCache) NarrowMask(ctx context.Context, file *manifest.File, mask manifest.Mask) (manifest.Mask, error) {
	if len(mask) == 0 {
		return nil, nil
	}
	if file.Kind == manifest.Exemplars {
		return f.narrowExemplarMask(ctx, file, mask)
	}
	o, err := f.Acquire(ctx, file)
	if err != nil {
		return nil, err
	}
	defer f.Release(o)
	return o.NarrowMask(ctx, mask)
}

func (f *FileCache) narrowExemplarMask(ctx context.Context, file *manifest.File, mask manifest.Mask) (narrowed manifest.Mask, err error) {
	for _, t := range mask {
		hides, err := f.HidesExemplars(ctx, file, t, nil)
		if err != nil {
			return nil, err
		}
		if hides {
			narrowed = append(narrowed, t)
		}
	}
	return narrowed, nil
}
