package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"herringbone/adapter/config"
	"herringbone/compactor"
	"herringbone/storage/series"
)

// retentionProperty is the catalog property in which compacting nodes publish their retentionDefaults, as JSON.
const retentionProperty = "retention-defaults"

// publishWithin bounds how long an unavailable catalog delays publishRetention.
const publishWithin = 2 * time.Second

// retentionDefaults are the retention settings in a node's configuration. Durations are in nanoseconds.
type retentionDefaults struct {
	Format    int                        `json:"format"` // 1.
	Retention config.Duration            `json:"retention"`
	Tenants   map[string]config.Duration `json:"tenants"`
	Rules     []config.RetentionRule     `json:"rules"`
	MaxShare  float64                    `json:"max_share"`
	Sizes     map[string]config.Size     `json:"tenant_sizes,omitempty"`
}

func compacts(c *config.Config) bool { return c.Roles.Has(config.Compact) && c.Compaction.Enabled }

// publishRetention tells nodes that do not compact which retention settings apply. After a failure, the next retention run
// tries again.
func (n *node) publishRetention(ctx context.Context) {
	n.tryRecordRaises(ctx)
	c := n.applied.Load()
	if c == nil || !compacts(c) || !n.dir.Catalog.Shared() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, publishWithin)
	defer cancel()
	if err := n.writeRetentionProperty(ctx, c); err != nil {
		n.log.Warn("could not record the retention settings in the catalog", "err", err)
	}
}

// recordRaises guards what is written under a higher period or limit before the next retention run.
func (n *node) recordRaises(ctx context.Context) error {
	c := n.applied.Load()
	if c == nil || n.raises == nil || !n.auth.Loaded() {
		return nil
	}
	o, err := n.compactorOptions(*c, 0)
	if err != nil {
		return err
	}
	return n.raises.Record(ctx, o)
}

// tryRecordRaises leaves a failure to the next retention run.
func (n *node) tryRecordRaises(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, publishWithin)
	defer cancel()
	if err := n.recordRaises(ctx); err != nil {
		n.log.Warn("could not record the retention settings in the catalog", "err", err)
	}
}

func (n *node) writeRetentionProperty(ctx context.Context, c *config.Config) error {
	text, err := json.Marshal(retentionDefaults{1, c.Storage.Retention, c.Tenants.Retention, c.Storage.RetentionRules, c.Retention.MaxShare, c.Tenants.RetentionSize})
	if err == nil {
		_, err = n.dir.Catalog.UpdateBucketProperty(ctx, retentionProperty, func(string) string { return string(text) })
	}
	return err
}

// retentionConfig returns the node's configuration with the retention settings of the node that applies retention, if they are known.
func (n *node) retentionConfig(ctx context.Context) (config.Config, error) {
	own := n.applied.Load()
	if own == nil {
		return config.Config{}, series.Errorf(series.ErrNotReady, "the node is still starting")
	}
	c := *own
	if compacts(&c) {
		return c, nil
	}
	text, err := n.dir.Catalog.BucketProperty(ctx, retentionProperty)
	if err != nil || text == "" {
		return c, err
	}
	var d retentionDefaults
	if err := json.Unmarshal([]byte(text), &d); err != nil || d.Format != 1 {
		return c, series.Errorf(series.ErrNotReady, "this node cannot read the retention settings in the catalog; send the request to a node with the compact role")
	}
	c.Storage.Retention, c.Tenants.Retention, c.Storage.RetentionRules, c.Retention.MaxShare = d.Retention, d.Tenants, d.Rules, d.MaxShare
	c.Tenants.RetentionSize = d.Sizes
	return c, nil
}

// beforeExpire applies the latest tenant settings, so that a retention run does not use a period that has been extended.
func (n *node) beforeExpire(ctx context.Context) error {
	n.publishRetention(ctx)
	if err := n.auth.Read(ctx); err != nil {
		return err
	}
	return n.recordRaises(ctx)
}

// checkRetentionChange rejects tenant settings whose retention period, rules, size limit or downsampling would expire more than
// retention.max_share of the tenant's data. The compactor would refuse them too, but only at its next run.
func (n *node) checkRetentionChange(ctx context.Context, t series.Tenant, old, next json.RawMessage) error {
	c, err := n.retentionConfig(ctx)
	if err == nil {
		err = config.CheckTenantSettings(next)
	}
	if err != nil || c.Retention.MaxShare >= 1 {
		return err
	}
	share, err := n.expiredByChange(ctx, c, t, old, next)
	if err != nil || share <= c.Retention.MaxShare {
		return err
	}
	return series.Errorf(series.ErrInvalid, "the new retention settings would expire about %.0f%% of the data of tenant %s, exceeding retention.max_share (%.0f%%); nothing was changed. "+
		"After a delete, the estimate can be too high until clean_tombstones has rewritten the files. If this is intended, raise retention.max_share temporarily on the nodes with the compact role",
		100*share, t, 100*c.Retention.MaxShare)
}

// expiredByChange estimates the fraction of a tenant's flushed data that a change of its settings would expire.
func (n *node) expiredByChange(ctx context.Context, c config.Config, t series.Tenant, old, next json.RawMessage) (share float64, err error) {
	var options [2]compactor.Options
	for i, settings := range []json.RawMessage{old, next} {
		s, _ := config.StoredTenantSettings(settings) // Unreadable settings retain everything.
		if options[i], err = c.WithTenants(map[series.Tenant]config.TenantSettings{t: s}).CompactorOptions(0); err != nil {
			return 0, err
		}
	}
	if err := n.dir.Catalog.Refresh(ctx); err != nil {
		return 0, err
	}
	since := func(from compactor.Options) (float64, error) {
		return compactor.ExpiredByChange(ctx, n.dir.Objects.Background, n.dir.Catalog.Snapshot(), t, from, options[1], time.Now())
	}
	// A request that shortens anything is judged as the next retention run will judge it, with the changes that are still pending.
	if share, err = since(options[0]); err == nil && share > 0 && share <= c.Retention.MaxShare {
		if options[0], err = compactor.AppliedOptions(ctx, n.dir.Catalog, t, options[0]); err == nil {
			share, err = since(options[0])
		}
	}
	if err != nil {
		return 0, fmt.Errorf("check how much data the new retention settings would expire: %w", err)
	}
	return share, nil
}

// wouldExpire reports whether giving a tenant its first settings could delete any of its samples.
func (n *node) wouldExpire(ctx context.Context, t series.Tenant, settings json.RawMessage) (bool, error) {
	s, err := config.ParseTenantSettings(settings)
	if err != nil {
		return false, err
	}
	c, err := n.retentionConfig(ctx)
	if err != nil {
		return false, err
	}
	replacesRules := s.RetentionRules != nil && slices.ContainsFunc(c.Storage.RetentionRules, func(r config.RetentionRule) bool { return r.Tenant == string(t) }) ||
		s.Downsampling != nil && slices.ContainsFunc(c.Downsampling, func(r config.DownsamplingRule) bool {
			return cmp.Or(r.Tenant, string(series.DefaultTenant)) == string(t)
		})
	if replacesRules || s.RetentionSize != nil && *s.RetentionSize > 0 { // Replaced rules may retain more than the new ones.
		return n.store.HasTenant(ctx, t)
	}
	if s.ShortestRetention() == 0 {
		return false, nil
	}
	set, err := n.store.Select(ctx, t, series.Query{
		MinT: math.MinInt64, MaxT: time.Now().Add(-s.ShortestRetention()).UnixMilli(), NoSamples: true, Unsorted: true,
	})
	if err != nil {
		return false, err
	}
	defer set.Close()
	found := set.Next()
	return found, set.Err()
}
