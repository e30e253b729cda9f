package rules

import (
	"context"
	"maps"
	"slices"
	"time"

	"herringbone/rules/runner"
)

// suspendedRenewal is the minimum time for which a node renews the alerts of a group that no node can run.
const suspendedRenewal = time.Hour

// renewAll keeps firing alerts from expiring in the Alertmanager while their rules cannot be evaluated. It also works
// without the store and the catalog. While no node can run a group, that lasts for an hour, or MaxCatchUp if that is longer.
func (m *Manager) renewAll(ctx context.Context) {
	_ = m.opts.ConfirmDeletions(ctx) // During a catalog outage, tenants are assumed to exist.
	v, p := m.view.Load(), m.peers()
	m.mu.Lock()
	maps.DeleteFunc(m.suspended, func(id string, s suspendedRunner) bool {
		// A claim alone is not enough, because its node can become unavailable before it has started the group.
		takenOver := p.runsElsewhere(s.runner.Group()) && later(m.savedSlots[id], m.peerSlots[id]).After(s.runner.Latest().Slot)
		return v.byID[id] == nil || takenOver || time.Since(s.since) > max(v.settings.MaxCatchUp, suspendedRenewal)
	})
	runners := slices.Collect(maps.Values(m.runners))
	var stopped []*runner.Runner
	for _, s := range m.suspended {
		stopped = append(stopped, s.runner)
	}
	if m.handoverOverdue() { // Their groups are no longer claimed, so a new owner may resolve the alerts.
		runners, stopped = nil, append(stopped, runners...)
	}
	for _, r := range stopped {
		if m.fencedAt.Load() == nil && !p.runsElsewhere(r.Group()) {
			runners = append(runners, r)
		}
	}
	m.mu.Unlock()
	for _, r := range runners {
		r.RenewAlerts()
	}
}
