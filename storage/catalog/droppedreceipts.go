package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"herringbone/storage/series"
)

// droppedPrefix is followed by a tenant, and names the bucket property with its LastDroppedReceipt.
const droppedPrefix = "dropped-receipts/"

// LastDroppedReceipt returns the highest Seq of a tenant's delete requests that Receipts no longer lists, or 0.
func (c *Catalog) LastDroppedReceipt(ctx context.Context, tenant series.Tenant) (seq int64, err error) {
	err = c.look(ctx, func(t *transaction) error {
		seq, err = readLastDropped(ctx, t, string(tenant))
		return err
	})
	return seq, err
}

func readLastDropped(ctx context.Context, t *transaction, tenant string) (int64, error) {
	text, err := readBucketProperty(ctx, t, droppedPrefix+tenant)
	if err != nil {
		return 0, err
	}
	seq, err := strconv.ParseInt(cmp.Or(text, "0"), 10, 64)
	if err != nil {
		return 0, series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s%s: %w", droppedPrefix, tenant, err)
	}
	return seq, nil
}

// dropTombstones removes the tombstones whose IDs a query returns, and updates LastDroppedReceipt.
func dropTombstones(ctx context.Context, t *transaction, ids string, args ...any) error {
	last := map[string]int64{} // By tenant.
	err := each(ctx, t, "old tombstones", func(row scanner) error {
		var tenant, cause string
		var seq int64
		err := row.Scan(&tenant, &cause, &seq)
		if cause != string(Deleted) {
			seq = 0
		}
		last[tenant] = max(last[tenant], seq)
		return err
	}, `SELECT tenant, cause, seq FROM tombstones WHERE id IN (`+ids+`)`, args...)
	if err == nil && len(last) > 0 {
		_, err = t.Exec(ctx, `DELETE FROM tombstones WHERE id IN (`+ids+`)`, args...)
	}
	if err != nil {
		return fmt.Errorf("delete old tombstones: %w", err)
	}
	for _, tenant := range slices.Sorted(maps.Keys(last)) {
		before, err := readLastDropped(ctx, t, tenant)
		if err == nil && last[tenant] > before {
			err = writeBucketProperty(ctx, t, droppedPrefix+tenant, strconv.FormatInt(last[tenant], 10))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
