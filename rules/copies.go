package rules

import (
	"context"
	"slices"
	"time"

	"herringbone/rules/runner"
	"herringbone/rules/spec"
)

// A group must be able to move when its node is lost together with the database. A second node, its standby, therefore copies
// each of its checkpoints into memory. A node also retains the last checkpoint of a group that it stops. The next owner
// requests the copies of all nodes, so it does not matter which of them has the latest.

// copyEvery is how much of a group's progress can be lost with its node during a database outage.
const copyEvery = 5 * time.Second

type stateCopy struct {
	deletion string // Of the group.
	state    *runner.Checkpoint
	needed   time.Time // When the node last had a reason to retain it.
}

// keepCopy retains a checkpoint, unless the node has a later one.
func (m *Manager) keepCopy(g *spec.Group, c *runner.Checkpoint) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if old := m.copies[g.ID]; old == nil || old.deletion != g.Deletion || !old.state.Newer(c) {
		m.copies[g.ID] = &stateCopy{deletion: g.Deletion, state: c, needed: time.Now()}
	}
}

// localState returns the checkpoint of a group that this node has in memory, or nil.
func (m *Manager) localState(id, deletion string) *runner.Checkpoint {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.runners[id]; r != nil && r.Group().Deletion == deletion {
		return r.Latest()
	}
	if c := m.copies[id]; c != nil && c.deletion == deletion {
		return c.state
	}
	return nil
}

// updateCopies copies the new checkpoints of the groups whose standby this node is, and drops the copies that it does not need.
func (m *Manager) updateCopies(ctx context.Context) error {
	v, p := m.view.Load(), m.peers()
	m.dropUnusedCopies(p)
	if !m.opts.Cluster {
		return nil
	}
	var due []*spec.Group
	for _, g := range v.groups {
		if p.runsElsewhere(g) && p.standby(g) == p.self && m.lateBy(g, m.localState(g.ID, g.Deletion), 0) {
			due = append(due, g)
		}
	}
	var failure error
	for page := range slices.Chunk(due, groupsPerRequest) {
		found, err := m.findStates(ctx, page)
		if err != nil {
			failure = err
		}
		for _, g := range page {
			if c := found[g.ID]; c != nil {
				m.keepCopy(g, c)
			}
		}
	}
	return failure
}

// dropUnusedCopies allows time for a new owner or standby to request a copy first.
func (m *Manager) dropUnusedCopies(p *peers) {
	v, now := m.view.Load(), time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, c := range m.copies {
		g := v.byID[id]
		clockWasSetBack := c.state.Slot.After(now.Add(time.Minute))
		switch {
		case g == nil || g.Deletion != c.deletion || clockWasSetBack:
			delete(m.copies, id)
		case !p.runsElsewhere(g) || p.standby(g) == p.self:
			c.needed = now
		case now.Sub(c.needed) > 2*reportTerm:
			delete(m.copies, id)
		}
	}
}
