package limits

import "context"

type liveRuleKey struct{}

// WithLiveRule marks the queries under the returned context as the current evaluation of a rule. So that dashboards cannot hold up
// alerts, they need no query slot of the node or the tenant, and have priority in the memory budget. The caller must bound how many run
// at once. The tenant's limits for a single query still apply.
func WithLiveRule(ctx context.Context) context.Context {
	return context.WithValue(ctx, liveRuleKey{}, true)
}

// IsLiveRule reports whether ctx comes from WithLiveRule.
func IsLiveRule(ctx context.Context) bool { return ctx.Value(liveRuleKey{}) != nil }
