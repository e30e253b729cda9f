package catalog

import (
	"context"
	"fmt"

	"herringbone/storage/series"
)

const (
	// maxTenantMetadata bounds the stored metadata of each tenant, in bytes.
	maxTenantMetadata = 64 << 20
	// metadataRowSize estimates the size of a row in SQL. It adds 100 bytes for the other columns.
	metadataRowSize = `(100 + LENGTH(metric) + LENGTH(long_metric) + LENGTH(type) + LENGTH(help) + LENGTH(unit))`
)

// LimitMetadata sets a function that returns a lower bound than the default on a tenant's stored metadata, in bytes, or 0.
func (c *Catalog) LimitMetadata(limit func(series.Tenant) int64) { c.metadataLimit.Store(&limit) }

func (c *Catalog) maxMetadata(tenant series.Tenant) int64 {
	if limit := c.metadataLimit.Load(); limit != nil {
		if n := (*limit)(tenant); n > 0 {
			return min(n, maxTenantMetadata)
		}
	}
	return maxTenantMetadata
}

// metadataSize is metadataRowSize for entries that are not stored yet.
func metadataSize(list []series.Metadata) (size int64) {
	for _, m := range list {
		size += int64(100 + len(m.Metric) + len(m.Type) + len(m.Help) + len(m.Unit))
	}
	return size
}

// trimMetadata removes the least recently sent metadata of the tenants in list that are over their bound.
func (c *Catalog) trimMetadata(ctx context.Context, t *transaction, list []observedMetadata) error {
	done := map[series.Tenant]bool{}
	for _, s := range list {
		tenant := s.key.tenant
		if done[tenant] {
			continue
		}
		done[tenant] = true
		var size int64
		err := t.QueryRow(ctx, `SELECT COALESCE(SUM`+metadataRowSize+`, 0) FROM metadata WHERE tenant = ?`, string(tenant)).Scan(&size)
		if limit := c.maxMetadata(tenant); err == nil && size > limit {
			_, err = t.Exec(ctx, `DELETE FROM metadata WHERE tenant = ? AND (metric, variant) IN (SELECT metric, variant FROM (
				SELECT metric, variant, SUM`+metadataRowSize+` OVER (ORDER BY last_seen DESC, metric, variant) AS total
				FROM metadata WHERE tenant = ?) AS newest WHERE total > ?)`, string(tenant), string(tenant), limit)
		}
		if err != nil {
			return fmt.Errorf("remove old metadata: %w", err)
		}
	}
	return nil
}
