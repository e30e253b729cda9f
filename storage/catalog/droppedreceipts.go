package catalog

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"herringbone/storage/catalog/db"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// droppedReceipts has the highest Seq and Created of the delete requests of a tenant that are no longer listed.
type droppedReceipts struct {
	Seq     int64 `json:"seq"`
	Created int64 `json:"created"`
}

func (d droppedReceipts) and(o droppedReceipts) droppedReceipts {
	return droppedReceipts{max(d.Seq, o.Seq), max(d.Created, o.Created)}
}

// mayFollow reports whether one of the requests may apply to the samples at a position.
func (d droppedReceipts) mayFollow(p manifest.DeletePosition) bool {
	if p.Time == 0 { // No request was listed when the position was taken. Those dropped before must not count as later.
		return d.Seq > p.Version
	}
	return p.Precedes(d.Seq, d.Created)
}

// LastDroppedDelete returns the highest sequence number of a tenant's delete requests that Receipts no longer lists, or 0.
func (c *Catalog) LastDroppedDelete(ctx context.Context, tenant series.Tenant) (seq int64, err error) {
	err = c.journal.Read(ctx, func(t *transaction) error {
		d, err := droppedProperty.read(ctx, t, string(tenant))
		seq = d.Seq
		return err
	})
	return seq, err
}

// readAllDropped returns the tenants that have dropped requests.
func readAllDropped(ctx context.Context, t *transaction) (map[series.Tenant]droppedReceipts, error) {
	all := map[series.Tenant]droppedReceipts{}
	err := droppedProperty.each(ctx, t, func(tenant string, d droppedReceipts) { all[series.Tenant(tenant)] = d })
	return all, err
}

// dropTombstones removes the tombstones whose IDs a query returns, and updates their tenants' droppedReceipts.
func dropTombstones(ctx context.Context, t *transaction, ids string, args ...any) error {
	last := map[string]droppedReceipts{} // By tenant.
	err := t.Each(ctx, "old tombstones", func(row db.Scanner) error {
		var tenant, cause string
		var d droppedReceipts
		err := row.Scan(&tenant, &cause, &d.Seq, &d.Created)
		if cause != string(manifest.Deleted) {
			d = droppedReceipts{}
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

func raiseLastDropped(ctx context.Context, t *transaction, tenant string, d droppedReceipts) error {
	before, err := droppedProperty.read(ctx, t, tenant)
	if err != nil || before.and(d) == before {
		return err
	}
	return droppedProperty.write(ctx, t, tenant, before.and(d))
}
