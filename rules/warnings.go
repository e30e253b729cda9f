package rules

import (
	"cmp"
	"fmt"
	"time"

	"herringbone/rules/spec"
)

// groupWarnings says what keeps the alerts of a group from being sent although its rules are healthy.
func (m *Manager) groupWarnings(g *spec.Group) (warnings []string) {
	if m.opts.Sink == nil {
		return nil
	}
	if name := m.opts.Limits(g.Tenant).Alertmanager; name != "" && !m.HasAlertmanager(name) {
		warnings = append(warnings, "alerts are not sent, because the tenant's Alertmanager is missing from the configuration")
	}
	s := m.settings.Load()
	if delay, name := m.senders.Slowest(g.Tenant, s, time.Now()); delay > g.Schedule(s).Offset+s.Tolerance() {
		warnings = append(warnings, fmt.Sprintf("evaluation is delayed by sender %s, which is %v behind", cmp.Or(name, "(unknown to this node since it started)"), delay.Round(time.Second)))
	}
	return warnings
}
