package rules

import (
	"context"

	"herringbone/rules/runner"
	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// This file isolates the rules of a deleted tenant from a new tenant with that name. A node that was suspended or disconnected
// may miss the whole deletion, so a group checks its tenant whenever it has read or is about to write.

// ofCurrentTenants returns copies of the groups with Group.Deletion set, except those of tenants that are being deleted.
func ofCurrentTenants(groups []*spec.Group, deletions series.Deletions) (current []*spec.Group) {
	for _, g := range groups {
		if deletion := deletions[g.Tenant]; deletion != series.Deleting {
			current = append(current, g.WithDeletion(deletion))
		}
	}
	return current
}

// deleted reports whether the node knows that the tenant of a group has been deleted.
func (m *Manager) deleted(g *spec.Group) bool { return m.opts.Deletions()[g.Tenant] != g.Deletion }

// checkTenant returns an error if the tenant of a group has been deleted. The error is temporary if that is unknown.
func (m *Manager) checkTenant(ctx context.Context, g *spec.Group) error {
	if err := m.opts.ConfirmDeletions(ctx); err != nil || !m.deleted(g) {
		return err
	}
	return series.Errorf(series.ErrInvalid, "tenant %s has been deleted", g.Tenant)
}

// DeleteTenant stops a tenant's evaluations on this node, and deletes its stored groups and all of its alert state.
// Options.Deletions must have the tenant as series.Deleting.
func (m *Manager) DeleteTenant(ctx context.Context, t series.Tenant) error {
	if _, err := m.refresh(ctx); err != nil { // So that its groups are not started again.
		return err
	}
	m.assigning.Lock()
	stopped := m.stop(func(r *runner.Runner) bool { return r.Group().Tenant == t })
	m.assigning.Unlock()
	for _, r := range stopped {
		m.metrics.forget(r.Group())
		select {
		case <-r.Done():
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err := m.env.Recorder.AwaitWrites(ctx); err != nil {
		return err
	}
	if err := m.checkpoints.discard(ctx, t); err != nil {
		return err
	}
	if err := m.opts.Catalog.DeleteRules(ctx, t); err != nil {
		return err
	}
	_, err := m.refresh(ctx)
	return err
}
