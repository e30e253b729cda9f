package rules

import (
	"cmp"
	"context"
	"maps"
	"time"

	"herringbone/internal/instrument"
	"herringbone/rules/runner"
)

type metrics struct {
	*groupMetrics
	runners *runner.Metrics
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
	return &metrics{groupMetrics: newGroupMetrics(f), runners: runner.NewMetrics(m.opts.Registerer)}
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
		if c := r.Latest(); c != nil {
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
		if r := m.runners[g.ID]; r != nil && r.Latest() != nil {
			c := r.Latest()
			last = c.Slot
			for i := range c.Rules {
				most = max(most, c.Rules[i].StalledFor(now))
			}
		}
		most = max(most, now.Sub(last)-g.Schedule(v.settings).Interval)
	}
	return most
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
