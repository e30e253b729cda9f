package rules

import (
	"context"
	"time"

	"herringbone/rules/runner"
	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// host is all that a runner sees of the Manager. It implements runner.Host.
type host struct{ m *Manager }

func (h host) Settings() *spec.Settings                    { return h.m.settings.Load() }
func (h host) Graph() *runner.Graph                        { return h.m.view.Load().graph }
func (h host) Deleted(g *spec.Group) bool                  { return h.m.deleted(g) }
func (h host) Publish(g *spec.Group, c *runner.Checkpoint) { h.m.checkpoints.put(g, c) }
func (h host) Evaluating() bool                            { return h.m.evaluating.Load() }
func (h host) Offline() bool                               { return h.m.offline() }

func (h host) CheckTenant(ctx context.Context, g *spec.Group) error { return h.m.checkTenant(ctx, g) }

func (h host) ProgressOf(ctx context.Context, g *spec.Group, key string) (runner.RuleProgress, bool) {
	return h.m.progressOf(ctx, g, key)
}

func (h host) DeletedBy(ctx context.Context, t series.Tenant) (time.Time, error) {
	return h.m.deleteTimes.effectiveBy(ctx, t)
}

func (h host) Save(ctx context.Context) {
	saving, cancel := cancelWhen(ctx, h.m.withoutDatabase, catalogTimeout)
	defer cancel()
	_ = h.m.checkpoints.save(saving) // Manager.Run retries, and reports errors.
}
