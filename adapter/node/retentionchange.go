package node

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"herringbone/adapter/config"
	"herringbone/compactor"
	"herringbone/compactor/retention"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// retentionProperty is the catalog property in which compacting nodes publish their retentionDefaults, as JSON.
const retentionProperty = catalog.RetentionDefaultsProperty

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

// publishRetention tells nodes that do not compact which retention settings apply. After a failure, the next retention run
// tries again.
func (n *node) publishRetention(ctx context.Context) {
	c := n.applied.Load()
	if c == nil || !c.Compacts() || !n.dir.Catalog.Shared() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, publishWithin)
	defer cancel()
	if err := n.writeRetentionProperty(ctx, c); err != nil {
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
	if c.Compacts() {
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
	return n.auth.Read(ctx)
}

// checkRetentionChange rejects tenant settings that retention would hold, unless the request confirms them.
func (n *node) checkRetentionChange(ctx context.Context, t series.Tenant, old, next json.RawMessage, confirmed bool) error {
	c, err := n.retentionConfig(ctx)
	if err == nil {
		err = config.CheckTenantSettings(next)
	}
	if err != nil || c.Retention.MaxShare >= 1 {
		return err
	}
	var options [2]compactor.Options
	for i, settings := range []json.RawMessage{old, next} {
		s, _ := config.StoredTenantSettings(settings) // Unreadable settings retain everything.
		if options[i], err = c.WithTenants(map[series.Tenant]config.TenantSettings{t: s}).CompactorOptions(0); err != nil {
			return err
		}
	}
	return retention.CheckChange(ctx, n.dir.Catalog, t, options[0].RetentionOptions(), options[1].RetentionOptions(), confirmed, time.Now())
}

// describeRetention returns the default period and the store's size limit that are in force, as Prometheus shows them.
func (n *node) describeRetention(c config.StorageConfig) string {
	period, size := retention.InForce(n.dir.Catalog.Snapshot(), time.Duration(c.Retention), int64(c.RetentionSize))
	var parts []string
	if period > 0 {
		parts = append(parts, config.Duration(period).String())
	}
	if size > 0 {
		parts = append(parts, config.Size(size).String())
	}
	return cmp.Or(strings.Join(parts, " or "), "unlimited")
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
	if n.dir.Catalog.Snapshot().HasWaitingCutoffs(t) { // The query below would miss samples that an undo brings back.
		return true, nil
	}
	set, err := n.store.Select(ctx, t, series.Query{
		MinT: math.MinInt64, MaxT: time.Now().Add(-s.ShortestRetention()).UnixMilli(), NoSamples: true, Unsorted: true, Limit: 1,
	})
	if err != nil {
		return false, err
	}
	defer set.Close()
	found := set.Next()
	return found, set.Err()
}
