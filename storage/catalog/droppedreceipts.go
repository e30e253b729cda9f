package catalog

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// droppedPrefix is followed by a tenant, and names the bucket property with its LastDroppedReceipt.
const droppedPrefix = "dropped-receipts/"

// Dropped has the highest Seq and Created of some delete requests.
type Dropped struct {
	Seq     int64 `json:"seq"`
	Created int64 `json:"created"`
}

func (d Dropped) and(o Dropped) Dropped { return Dropped{max(d.Seq, o.Seq), max(d.Created, o.Created)} }

// LastDroppedReceipt describes the delete requests of a tenant that Receipts no longer lists. It is zero if there are none.
func (c *Catalog) LastDroppedReceipt(ctx context.Context, tenant series.Tenant) (d Dropped, err error) {
	err = c.look(ctx, func(t *transaction) error {
		d, err = readLastDropped(ctx, t, string(tenant))
		return err
	})
	return d, err
}

func readLastDropped(ctx context.Context, t *transaction, tenant string) (d Dropped, err error) {
	text, err := readBucketProperty(ctx, t, droppedPrefix+tenant)
	if err != nil {
		return d, err
	}
	if err := json.Unmarshal([]byte(cmp.Or(text, "{}")), &d); err != nil {
		return d, series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s%s: %w", droppedPrefix, tenant, err)
	}
	return d, nil
}

// dropTombstones removes the tombstones whose IDs a query returns, and updates LastDroppedReceipt.
func dropTombstones(ctx context.Context, t *transaction, ids string, args ...any) error {
	last := map[string]Dropped{} // By tenant.
	err := each(ctx, t, "old tombstones", func(row scanner) error {
		var tenant, cause string
		var d Dropped
		err := row.Scan(&tenant, &cause, &d.Seq, &d.Created)
		if cause != string(manifest.Deleted) {
			d = Dropped{}
		}
		last[tenant] = last[tenant].and(d)
		return err
	}, `SELECT tenant, cause, seq, created FROM tombstones WHERE id IN (`+ids+`)`, args...)
	if err == nil && len(last) > 0 {
		_, err = t.Exec(ctx, `DELETE FROM tombstones WHERE id IN (`+ids+`)`, args...)
	}
	if err != nil {
		return fmt.Errorf("delete old tombstones: %w", err)
	}
	for _, tenant := range slices.Sorted(maps.Keys(last)) {
		if err := raiseLastDropped(ctx, t, tenant, last[tenant]); err != nil {
			return err
		}
	}
	return nil
}

func raiseLastDropped(ctx context.Context, t *transaction, tenant string, d Dropped) error {
	before, err := readLastDropped(ctx, t, tenant)
	if err != nil || before.and(d) == before {
		return err
	}
	text, err := json.Marshal(before.and(d))
	if err != nil {
		return err
	}
	return writeBucketProperty(ctx, t, droppedPrefix+tenant, string(text))
}
