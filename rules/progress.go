package rules

import (
	"context"
	"sync"
	"time"

	"herringbone/rules/runner"
	"herringbone/rules/spec"
)

// remoteProgress caches the progress of a group that another node evaluates.
type remoteProgress struct {
	mu    sync.Mutex
	read  time.Time
	rules map[string]runner.RuleProgress // nil until its checkpoint has been looked up.
}

// progressOf returns the progress of a rule on any node. A rule that has never been started has none.
func (m *Manager) progressOf(ctx context.Context, g *spec.Group, key string) (p runner.RuleProgress, exists bool) {
	m.mu.Lock()
	r := m.runners[g.ID]
	m.mu.Unlock()
	if r != nil {
		return r.Progress(key)
	}
	entry, _ := m.view.Load().remote.LoadOrStore(g.ID, &remoteProgress{})
	c := entry.(*remoteProgress)
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.read) >= pollEvery {
		c.read = time.Now()
		c.mu.Unlock() // Other readers use the previous state meanwhile.
		ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
		saved, err := m.findStates(ctx, []*spec.Group{g})
		cancel()
		c.mu.Lock()
		if c.read = time.Now(); err == nil {
			c.rules = saved[g.ID].ProgressByKey()
		}
	}
	p, exists = c.rules[key]
	return p, exists || c.rules == nil
}
