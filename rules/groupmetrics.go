package rules

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
	"herringbone/rules/runner"
	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// groupMetrics have a series for each group that this node evaluates.
type groupMetrics struct {
	failing, warned, lastDuration, late, history, senderDelay, unrouted *prometheus.GaugeVec
}

func newGroupMetrics(f instrument.Factory) *groupMetrics {
	return &groupMetrics{
		failing:      f.GaugeVec("group_failing_rules", "Number of rules in a group whose latest evaluation failed.", "tenant", "file", "group"),
		warned:       f.GaugeVec("group_rules_with_warnings", "Number of alerting rules in a group that cannot fire, or that have missed an alert in the last day because samples arrived late.", "tenant", "file", "group"),
		lastDuration: f.GaugeVec("group_last_duration_seconds", "Total duration of the latest evaluations of a group's rules.", "tenant", "file", "group"),
		late:         f.GaugeVec("group_overdue_seconds", "How long the next evaluation of a group's most delayed rule is overdue.", "tenant", "file", "group"),
		history:      f.GaugeVec("group_history_lag_seconds", "Age of the oldest evaluation of a group that still has to be filled in.", "tenant", "file", "group"),
		senderDelay:  f.GaugeVec("group_sender_lag_seconds", "While a group waits after an outage, how far the slowest sender is behind the time that it would query. Otherwise 0.", "tenant", "file", "group"),
		unrouted:     f.GaugeVec("group_rules_without_alertmanager", "Number of alerting rules in a group whose tenant has no Alertmanager.", "tenant", "file", "group"),
	}
}

func (m *metrics) forget(g *spec.Group) {
	m.runners.Forget(g)
	for _, v := range []*prometheus.GaugeVec{m.failing, m.warned, m.lastDuration, m.late, m.history, m.senderDelay, m.unrouted} {
		v.DeleteLabelValues(runner.MetricLabels(g)...)
	}
}

// measure updates the gauges of all running groups. The caller holds assigning.
func (m *Manager) measure() {
	now, delays := time.Now(), map[series.Tenant]time.Duration{}
	for _, r := range m.runners {
		t := r.Group().Tenant
		if _, found := delays[t]; !found {
			delays[t], _ = m.senders.Slowest(t, m.settings.Load(), now)
		}
		s, unrouted := r.Status(now), 0
		if m.env.SenderFor(m.opts.Limits(t).Alertmanager) == nil {
			unrouted = s.Alerting
		}
		g, ls := m.metrics, runner.MetricLabels(r.Group())
		g.failing.WithLabelValues(ls...).Set(float64(s.Failing))
		g.warned.WithLabelValues(ls...).Set(float64(s.Warned))
		g.unrouted.WithLabelValues(ls...).Set(float64(unrouted))
		g.lastDuration.WithLabelValues(ls...).Set(s.Duration.Seconds())
		g.late.WithLabelValues(ls...).Set(s.Overdue.Seconds())
		g.history.WithLabelValues(ls...).Set(s.HistoryLag.Seconds())
		g.senderDelay.WithLabelValues(ls...).Set(max(delays[t]-r.Schedule().Offset, 0).Seconds())
	}
}
