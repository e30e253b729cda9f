package node

import (
	"encoding/json"
	"math"
	"time"

	"herringbone/adapter/config"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// checkRetentionChange rejects tenant settings whose retention period would expire more than retention.max_share of the
// tenant's data. The compactor's own check exempts tenants with few files, because it cannot tell a changed setting from
// files that expire in the normal course.
func (n *node) checkRetentionChange(t series.Tenant, old, next json.RawMessage) error {
	c := n.applied.Load()
	if c == nil {
		return series.Errorf(series.ErrNotReady, "the node is still starting")
	}
	if err := config.CheckTenantSettings(next); err != nil {
		return err
	}
	now := time.Now()
	cutoff := func(settings json.RawMessage) int64 {
		s, _ := config.StoredTenantSettings(settings) // Unreadable settings retain everything.
		keep, ok := c.WithTenants(map[series.Tenant]config.TenantSettings{t: s}).Tenants.Retention[string(t)]
		if !ok {
			keep = c.Storage.Retention
		}
		if keep == 0 {
			return math.MinInt64
		}
		return now.Add(-time.Duration(keep)).UnixMilli()
	}
	snapshot := n.dir.Catalog.Snapshot()
	before, after := bytesAfter(snapshot, t, cutoff(old)), bytesAfter(snapshot, t, cutoff(next))
	if before-after <= c.Retention.MaxShare*before {
		return nil
	}
	return series.Errorf(series.ErrInvalid, "the new retention period would expire about %.0f%% of the data of tenant %s, exceeding retention.max_share (%.0f%%); nothing was changed. If this is intended, raise retention.max_share temporarily",
		100*(before-after)/before, t, 100*c.Retention.MaxShare)
}

// bytesAfter estimates the stored bytes of a tenant that are newer than cutoff, assuming that samples are spread evenly
// over the time range of each file.
func bytesAfter(s *catalog.Snapshot, t series.Tenant, cutoff int64) (sum float64) {
	for _, kind := range s.Kinds(t) {
		for _, f := range s.Files(t, kind, cutoff, math.MaxInt64) {
			sum += float64(f.Size) * min(1, (float64(f.MaxT)-float64(cutoff)+1)/(float64(f.MaxT)-float64(f.MinT)+1))
		}
	}
	return sum
}
