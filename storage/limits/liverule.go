package limits

import "context"

type liveRuleKey struct{}

// WithLiveRule marks the queries under the returned context as the current evaluation of a rule. They do not wait for the node's
// query slots, so that dashboards cannot hold up alerts, and the caller must bound how many run at once. The tenant's limits and
// the memory budget still apply.
func WithLiveRule(ctx context.Context) context.Context {
	return context.WithValue(ctx, liveRuleKey{}, true)
}

// IsLiveRule reports whether ctx comes from WithLiveRule.
func IsLiveRule(ctx context.Context) bool { return ctx.Value(liveRuleKey{}) != nil }
