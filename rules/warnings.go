package rules

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/rules/spec"
	"herringbone/storage/aggregate"
)

// maxWarnings is the number of warnings that a rule retains per evaluation.
const maxWarnings = 5

// noteWarnings retains the warnings of a query, for the rules API and the web UI.
func (r *rule) noteWarnings(warnings annotations.Annotations) {
	for _, w := range warnings {
		switch {
		case errors.Is(w, aggregate.ErrApproximate):
			r.warnings = r.warnings[:min(len(r.warnings), maxWarnings-1)] // Others must not crowd it out.
			r.addWarning(w)
		case !errors.Is(w, annotations.PromQLInfo):
			r.addWarning(w)
		}
	}
}

func (r *rule) addWarning(w error) {
	if text := spec.Shorten(w).Error(); len(r.warnings) < maxWarnings && !slices.Contains(r.warnings, text) {
		r.warnings = append(r.warnings, text)
	}
}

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
