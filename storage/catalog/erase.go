package catalog

import (
	"context"
	"fmt"
	"strings"

	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/series"
)

// planErasure adds the tenant's live files and tombstones to the edit. The transaction has locked the catalog state.
func (w *edition) planErasure(ctx context.Context, t *transaction) error {
	if w.edit.Erase == nil {
		return nil
	}
	e := Edit{Token: w.edit.Token, Erase: w.edit.Erase}
	w.edit = &e
	tenant := string(e.Erase.Tenant)
	err := eachFile(ctx, t, func(r *fileRow, err error) error {
		if err == nil {
			e.Remove = append(e.Remove, r.ID)
		}
		return err
	}, `WHERE tenant = ? AND deleted_at = 0`, tenant)
	if err != nil {
		return err
	}
	return eachTombstone(ctx, t, func(found *Tombstone, err error) error {
		if err == nil {
			e.Purged = append(e.Purged, Purge{Tombstone: found.ID, Rows: max(found.Hidden-found.Purged, 0), Files: int64(len(e.Remove))})
			e.Lift = append(e.Lift, found.ID)
		}
		return err
	}, `WHERE tenant = ? AND done = 0`, tenant)
}

// erase drops the rows that remain after the tenant's files have been removed and its tombstones lifted.
func (w *edition) erase(ctx context.Context, t *transaction) error {
	e := w.edit.Erase
	if e == nil {
		return nil
	}
	t.MarkErasure()
	if _, err := t.Exec(ctx, `DELETE FROM tombstones WHERE tenant = ? AND id <> ?`, string(e.Tenant), e.Request); err != nil {
		return fmt.Errorf("erase delete requests: %w", err)
	}
	if err := droppedProperty.delete(ctx, t, string(e.Tenant)); err != nil {
		return fmt.Errorf("erase delete requests: %w", err)
	}
	if err := journal.WriteBucketProperty(ctx, t, erasurePrefix+string(e.Tenant), e.Request); err != nil {
		return fmt.Errorf("record the erasure: %w", err)
	}
	if _, err := t.Exec(ctx, `DELETE FROM metadata WHERE tenant = ?`, string(e.Tenant)); err != nil {
		return fmt.Errorf("erase metadata: %w", err)
	}
	if err := eraseTables(ctx, t, e.Tenant); err != nil {
		return fmt.Errorf("erase tables: %w", err)
	}
	if err := eraseFields(ctx, t, e.Tenant); err != nil {
		return fmt.Errorf("erase label fields: %w", err)
	}
	if err := retireUsage(ctx, t, e.Tenant); err != nil {
		return fmt.Errorf("retire usage records: %w", err)
	}
	return nil
}

func eraseTables(ctx context.Context, t *transaction, tenant series.Tenant) error {
	st, err := readTablesState(ctx, t)
	if err != nil {
		return err
	}
	err = t.Each(ctx, "tables", func(row db.Scanner) error {
		f, err := scanFact(row)
		st.Rows--
		st.Digest -= f.Sum
		return err
	}, `SELECT `+tableColumns+` FROM tables WHERE tenant = ?`, string(tenant))
	if err != nil {
		return err
	}
	if _, err := t.Exec(ctx, `DELETE FROM tables WHERE tenant = ?`, string(tenant)); err != nil {
		return err
	}
	return writeTablesState(ctx, t, st)
}

// retireUsage merges all of a tenant's usage rows into one row per day, in the part usageOfDeleted.
func retireUsage(ctx context.Context, t *transaction, tenant series.Tenant) error {
	var days []*usageRow
	err := eachUsage(ctx, t, func(r *usageRow) {
		if n := len(days); n > 0 && days[n-1].Day.Day == r.Day.Day {
			days[n-1].Add(&r.Day)
			return
		}
		r.part, r.token = usageOfDeleted, ""
		days = append(days, r)
	}, `WHERE tenant = ? ORDER BY day, part`, string(tenant))
	if err != nil {
		return err
	}
	if _, err := t.Exec(ctx, `DELETE FROM usage WHERE tenant = ?`, string(tenant)); err != nil {
		return err
	}
	return writeUsage(ctx, t, days)
}

func (r *usageRow) ofDeletedTenant() bool { return strings.HasPrefix(r.part, usageOfDeleted) }

// ForgetMetadata drops a deleted tenant from this process's metadata cache, so that the metadata of the name's next owner
// is stored even if it is identical.
func (c *Catalog) ForgetMetadata(tenant series.Tenant) {
	cache := c.metadata
	cache.mu.Lock()
	defer cache.mu.Unlock()
	for k := range cache.known {
		if k.tenant == tenant {
			delete(cache.known, k)
			cache.used -= k.bytes()
		}
	}
	c.metrics.metadataBytes.Set(float64(cache.used))
}
