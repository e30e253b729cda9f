package rules

import (
	"context"
	"maps"
	"slices"
	"time"
)

// maxRenewal is the age at which saved state says nothing about the present, as after the restore of an old backup.
const maxRenewal = 24 * time.Hour

// suspendedRenewal is the minimum time for which a node renews the alerts of a group that no node can run.
const suspendedRenewal = time.Hour

// renewAll keeps firing alerts from expiring in the Alertmanager while their rules cannot be evaluated. It also works
// without the store and the catalog. While no node can run a group, that lasts for an hour, or MaxCatchUp if that is longer.
func (m *Manager) renewAll(ctx context.Context) {
	_ = m.opts.ConfirmDeletions(ctx) // During a catalog outage, tenants are assumed to exist.
	v, p := m.view.Load(), m.peers()
	m.mu.Lock()
	maps.DeleteFunc(m.suspended, func(id string, r *runner) bool {
		// A claim alone is not enough, because its node can become unavailable before it has started the group.
		takenOver := p.runsElsewhere(r.group) && later(m.savedSlots[id], m.peerSlots[id]).After(r.latest.Load().Slot)
		return v.byID[id] == nil || takenOver || time.Since(r.stopped) > max(v.settings.MaxCatchUp, suspendedRenewal)
	})
	runners, stopped := slices.Collect(maps.Values(m.runners)), slices.Collect(maps.Values(m.suspended))
	if m.handoverOverdue() { // Their groups are no longer claimed, so a new owner may resolve the alerts.
		runners, stopped = nil, append(stopped, runners...)
	}
	for _, r := range stopped {
		if m.fencedAt.Load() == nil && !p.runsElsewhere(r.group) {
			runners = append(runners, r)
		}
	}
	m.mu.Unlock()
	for _, r := range runners {
		r.renewAlerts()
	}
}

func (r *runner) renewAlerts() {
	if r.senderFor(r.opts.Limits(r.group.Tenant).Alertmanager) == nil { // Discovery may still be running.
		return
	}
	s, now := r.settings.Load(), time.Now().Round(0)
	r.state.Lock()
	defer r.state.Unlock()
	for _, st := range r.rules {
		outdated := now.Sub(st.Last) >= maxRenewal+r.schedule.Interval
		// A constant rule is a dead man's switch: its alert says that rules are being evaluated.
		untrue := st.IsConstant() && !r.evaluating.Load()
		if st.saved.Broken || outdated || untrue || now.Before(st.renewAt) {
			continue
		}
		due, updated := renewedAlerts(st.saved.Alerts, now, s.ValidFor(r.schedule))
		st.saved.Alerts, st.renewAt = updated, now.Add(s.ResendDelay)
		r.notify(s, st.RuleDefinition, due)
	}
}
