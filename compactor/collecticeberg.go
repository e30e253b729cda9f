package compactor

import (
	"context"
	"errors"
	"slices"
	"time"

	"herringbone/storage/series"
)

// collectIceberg deletes the metadata, manifests and delete files of Iceberg snapshots that were replaced before a time.
// They are derived data, so CollectorOptions.MaxShare does not apply.
func (c *Collector) collectIceberg(ctx context.Context, before time.Time) error {
	names, err := c.catalog.RetiredIcebergObjects(ctx, before, collectMost)
	if err != nil || len(names) == 0 {
		return err
	}
	if may, err := c.MayDelete(ctx, time.Time{}); err != nil || !may {
		return err
	}
	for batch := range slices.Chunk(names, collectBatch) {
		for i, name := range batch {
			if !series.IsIcebergName(name) { // A data file, which may still be live.
				continue
			}
			if err := c.bucket.Delete(ctx, name); err != nil {
				return errors.Join(err, c.catalog.ForgetIcebergObjects(ctx, batch[:i]))
			}
		}
		if err := c.catalog.ForgetIcebergObjects(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}
