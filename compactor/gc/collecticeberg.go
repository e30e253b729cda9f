package gc

import (
	"context"
	"slices"
	"time"

	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// collectIceberg deletes the metadata, manifests and delete files of Iceberg snapshots that were replaced before a time.
// They are derived data, so CollectorOptions.MaxShare does not apply.
func (c *Collector) collectIceberg(ctx context.Context, before time.Time, postdated []string) error {
	names, err := c.catalog.RetiredIcebergObjects(ctx, before, collectMost)
	names = append(names, postdated...)
	if err != nil || len(names) == 0 {
		return err
	}
	if may, err := c.MayDelete(ctx); err != nil || !may {
		return err
	}
	for batch := range slices.Chunk(names, collectBatch) {
		// The other names are of data files, which may still be live.
		objects := slices.DeleteFunc(slices.Clone(batch), func(name string) bool { return !series.IsIcebergName(name) })
		if _, err := bucket.DeleteAll(ctx, c.bucket, objects); err != nil {
			return err
		}
		if err := c.catalog.ForgetIcebergObjects(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}
