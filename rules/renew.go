package rules

import (
	"context"
	"maps"
	"slices"
	"time"

	promrules "github.com/prometheus/prometheus/rules"
)

// maxRenewal is the age at which saved state says nothing about the present, as after the restore of an old backup.
const maxRenewal = 24 * time.Hour

// renewAll keeps firing alerts from expiring in the Alertmanager while their rules cannot be evaluated. It also works
// without the store and the catalog.
func (m *Manager) renewAll(ctx context.Context) {
	_ = m.opts.ConfirmDeletions(ctx) // During a catalog outage, tenants are assumed to exist.
	v, p := m.view.Load(), m.peers.Load()
	m.mu.Lock()
	maps.DeleteFunc(m.suspended, func(id string, r *runner) bool {
		return v.byID[id] == nil || p.runsElsewhere(r.group) || time.Since(r.stopped) > max(v.settings.MaxCatchUp, time.Hour)
	})
	runners := slices.Collect(maps.Values(m.runners))
	if !m.fenced.Load() {
		runners = slices.AppendSeq(runners, maps.Values(m.suspended))
	}
	m.mu.Unlock()
	for _, r := range runners {
		r.renewAlerts()
	}
}

// nextRenewal returns when to renew alerts that were just evaluated: once the next evaluation is overdue, or one of them is
// about to expire. Evaluations alone do not prevent that, because they count the resend delay in slots, which a sender can slow down.
func (r *runner) nextRenewal(s *Settings, alerts []savedAlert) time.Time {
	at := time.Now().Add(r.schedule.interval + s.ResendDelay/2)
	for _, a := range alerts {
		if latest := a.ValidUntil.Add(-s.validFor(r.schedule) / 4); a.state() == promrules.StateFiring && latest.Before(at) {
			at = latest
		}
	}
	return at
}

func (r *runner) renewAlerts() {
	if r.senderFor(r.opts.Limits(r.group.Tenant).Alertmanager) == nil { // Discovery may still be running.
		return
	}
	s, now := r.settings.Load(), time.Now()
	r.state.Lock()
	defer r.state.Unlock()
	for _, st := range r.rules {
		if st.saved.Broken || now.Before(st.renewAt) {
			continue
		}
		var firing []*promrules.Alert
		for _, saved := range st.saved.Alerts {
			if a := saved.alert(); a.State == promrules.StateFiring && now.Sub(st.Last) < maxRenewal+r.schedule.interval {
				a.ValidUntil = now.Add(s.validFor(r.schedule))
				firing = append(firing, &a)
			}
		}
		st.renewAt = now.Add(s.ResendDelay)
		r.notify(s, st.ruleDefinition, firing)
	}
}
