package rules

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
)

type metrics struct {
	evaluations, failures, missed prometheus.Counter
	duration                      prometheus.Histogram
	repairs                       *prometheus.CounterVec
	*groupMetrics
}

func newMetrics(m *Manager) *metrics {
	f := instrument.New(m.opts.Registerer, "herringbone_rules_")
	f.GaugeFunc("groups", "Number of rule groups in this node's rule files and in the catalog.", func() float64 { return float64(len(m.view.Load().groups)) })
	f.GaugeFunc("groups_owned", "Number of rule groups that this node evaluates.", func() float64 {
		m.mu.Lock()
		defer m.mu.Unlock()
		return float64(len(m.runners))
	})
	f.GaugeFunc("overdue_seconds", "How long the most delayed rule group's next evaluation is overdue, whichever node evaluates it. On its own node, a rule that keeps failing because data is unavailable also counts.", func() float64 {
		return m.overdue(time.Now()).Seconds()
	})
	repairs := f.CounterVec("repairs_total", "Total number of repairs of a recording rule after late samples, by outcome: corrected, partial, skipped or failed.", "outcome")
	for _, outcome := range []string{repairCorrected, repairPartial, repairSkipped, repairFailed} {
		repairs.WithLabelValues(outcome)
	}
	return &metrics{
		repairs:      repairs,
		groupMetrics: newGroupMetrics(f),
		evaluations:  f.Counter("evaluations_total", "Total number of rule evaluations."),
		failures:     f.Counter("evaluation_failures_total", "Total number of rule evaluations that failed, or whose samples were not all stored."),
		missed:       f.Counter("group_evaluations_missed_total", "Total number of rule group evaluations that were skipped and will not run later, or that a stuck rule has missed."),
		duration:     f.Histogram("group_duration_seconds", "Duration of rule group evaluations.", []float64{.01, .1, 1, 10, 60}),
	}
}

// readSlots notes how far each group has been evaluated, so that overdue also covers groups that no node evaluates.
func (m *Manager) readSlots(ctx context.Context) (err error) {
	var slots map[string]int64
	v := m.view.Load()
	groups, stale := v.groups, false
	if len(groups) > 0 {
		slots, err = m.opts.Catalog.RuleSlots(ctx)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	next := make(map[string]time.Time, len(groups))
	for _, g := range groups {
		next[g.ID] = cmp.Or(m.savedSlots[g.ID], time.Now())
		if slot, found := slots[g.ID]; found {
			next[g.ID] = time.UnixMilli(slot)
		}
		stale = stale || time.Since(next[g.ID]) > g.Schedule(v.settings).Interval+staleAfter
	}
	m.savedSlots = next
	m.slotsStale.Store(stale)
	maps.DeleteFunc(m.peerSlots, func(id string, _ time.Time) bool { return v.byID[id] == nil })
	return err
}

// runningSlots returns the last slot of each group that this node evaluates.
func (m *Manager) runningSlots() map[string]time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	slots := make(map[string]time.Time, len(m.runners))
	for id, r := range m.runners {
		if c := r.latest.Load(); c != nil {
			slots[id] = c.Slot
		}
	}
	return slots
}

// noteSlots keeps the groups of a peer from looking overdue while it cannot save their checkpoints.
func (m *Manager) noteSlots(slots map[string]time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.Copy(m.peerSlots, slots)
}

func (m *Manager) overdue(now time.Time) (most time.Duration) {
	v := m.view.Load()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, g := range v.groups {
		last := later(cmp.Or(m.savedSlots[g.ID], now), m.peerSlots[g.ID])
		if r := m.runners[g.ID]; r != nil && r.latest.Load() != nil {
			c := r.latest.Load()
			last = c.Slot
			for i := range c.Rules {
				most = max(most, c.Rules[i].stalledFor(now))
			}
		}
		most = max(most, now.Sub(last)-g.Schedule(v.settings).Interval)
	}
	return most
}

// stalledFor returns how long a rule has lacked data. Such attempts do not count as evaluations, so the rule is overdue.
func (s *savedRule) stalledFor(now time.Time) time.Duration {
	return now.Sub(cmp.Or(s.StalledAt, now))
}
