package node

import (
	"context"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
)

// This file is only needed for stores at format version 1, which copy the catalog to the bucket instead of logging it.

// unrecoverableChanges returns a function for owner.Owner.Run. Its value grows with each change to the
// catalog that a rebuild cannot infer from the files: deletes, tenants, tokens, rules, the shard layout and shard WAL positions.
func unrecoverableChanges(c *catalog.Catalog) func() int64 {
	access, rules := int64(0), catalog.RuleGroupsVersion{}
	return func() int64 {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second) // Also called during shutdown.
		defer cancel()
		if a, err := c.Access(ctx, access); err == nil {
			access = a.Version
		}
		if _, version, err := c.RuleGroups(ctx, rules); err == nil {
			rules = version
		}
		s := c.Snapshot()
		sum := access + rules.Number + s.TombstonesVersion() + int64(s.Layout().Summary().Segment())
		for shard := range manifest.MostShards {
			sum += int64(s.ShardFlushed(shard))
		}
		return sum
	}
}
