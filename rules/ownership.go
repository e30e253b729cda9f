package rules

import (
	"context"
	"slices"
	"sync"
	"time"

	"herringbone/storage/work"
)

const (
	// storedLease covers all groups in the catalog.
	storedLease = "rules/api"
	// notifierLease is held by one of the available nodes that have Alertmanagers. Nodes without Alertmanagers then leave
	// the stored groups to the others, so that a node with a minimal configuration does not swallow notifications.
	notifierLease = "rules/notifier"

	pollEvery      = time.Second
	saveEvery      = 2 * time.Second
	readSlotsEvery = 15 * time.Second
	catalogTimeout = 5 * time.Second
	// unavailableAfter is how long a node has to be unable to query or write before it gives up its groups.
	unavailableAfter = 5 * time.Second
)

// Run evaluates rules until ctx ends. It then saves their state and releases the leases.
func (m *Manager) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { m.notifier.run(ctx) })
	loops.Go(func() {
		m.every(ctx, pollEvery, "reading rule groups", func(ctx context.Context) error { _, err := m.refresh(ctx); return err })
	})
	loops.Go(func() { m.every(ctx, readSlotsEvery, "reading rule checkpoints", m.readSlots) })
	if m.opts.Sink == nil {
		return nil
	}
	loops.Go(func() {
		for m.heartbeat.beat(); sleep(ctx, pollEvery); {
			m.heartbeat.beat()
		}
	})
	loops.Go(func() { m.every(ctx, saveEvery, "saving rule checkpoints", m.checkpoints.save) })
	for sleep(ctx, pollEvery/4) {
		if len(m.view.Load().groups) > 0 && m.available(ctx) == nil {
			m.evaluateWhileAvailable(ctx)
		}
	}
	return nil
}

func (m *Manager) every(ctx context.Context, interval time.Duration, what string, f func(context.Context) error) {
	tries := work.Retry{What: what, First: interval, Most: interval, Log: m.opts.Logger}
	for again := true; again; again = sleep(ctx, interval) {
		if err := f(ctx); err == nil {
			tries.Succeeded()
		} else if ctx.Err() == nil {
			tries.Failed(err)
		}
	}
}

func (m *Manager) available(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, unavailableAfter)
	defer cancel()
	return m.opts.Available(ctx)
}

// evaluateWhileAvailable competes for leases and runs their groups, until ctx ends or the node becomes unavailable.
func (m *Manager) evaluateWhileAvailable(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	watcher.Go(func() {
		defer cancel()
		for good := time.Now(); sleep(ctx, pollEvery); {
			if err := m.available(ctx); err == nil {
				good = time.Now()
			} else if ctx.Err() == nil && time.Since(good) > unavailableAfter {
				m.opts.Logger.Warn("pausing rule evaluation because the node cannot query or write", "err", err)
				return
			}
		}
	})
	a := &assignment{Manager: m, since: time.Now(), held: map[string]bool{}}
	m.every(ctx, pollEvery, "starting rule groups", a.update)

	m.assigning.Lock()
	defer m.assigning.Unlock()
	m.stop(func(*runner) bool { return true })
	a.release(ctx, nil)
	m.checkpoints.discard("") // By the time the catalog is reachable again, their tenants may have been deleted.
}

// assignment tracks the leases that the node holds during one period of availability.
type assignment struct {
	*Manager
	since   time.Time
	held    map[string]bool
	expired bool // Old checkpoints have been deleted.
}

// update makes the runners match the current groups and leases.
func (a *assignment) update(ctx context.Context) error {
	a.assigning.Lock()
	defer a.assigning.Unlock()
	v := a.view.Load()
	held, exists := a.acquire(ctx, v), map[string]*Group{}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for _, g := range v.groups {
		exists[g.id] = g
	}
	previous := map[string]*runner{}
	for _, r := range a.stop(func(r *runner) bool {
		g := exists[r.group.id]
		return g == nil || g.definition != r.group.definition || !held[g.lease()]
	}) {
		switch {
		case slices.Contains(v.deleting, r.group.Tenant):
			a.checkpoints.discard(r.group.Tenant)
		case exists[r.group.id] == nil:
			r.retire(ctx)
		default:
			previous[r.group.id] = r
		}
	}
	a.release(ctx, held)
	var acquired []*Group
	for _, g := range v.groups {
		if old := previous[g.id]; held[g.lease()] && old != nil {
			a.start(ctx, g, old.latest.Load(), old)
		} else if held[g.lease()] && a.runners[g.id] == nil {
			acquired = append(acquired, g)
		}
	}
	return a.takeOver(ctx, acquired)
}

// acquire returns the leases that this node holds.
func (a *assignment) acquire(ctx context.Context, v *view) map[string]bool {
	held := map[string]bool{}
	if len(v.groups) == 0 {
		return held
	}
	if d := a.opts.Duty(notifierLease); len(v.settings.Alerting.AlertmanagerConfigs) > 0 {
		held[notifierLease] = d.Held()
	} else if !a.held[notifierLease] && d.HeldByOther() {
		held[storedLease] = false
	}
	for _, g := range v.groups {
		name := g.lease()
		if _, asked := held[name]; !asked {
			held[name] = ctx.Err() == nil && a.opts.Duty(name).Held()
		}
	}
	for name, ok := range held {
		if ok && !a.held[name] {
			a.held[name] = true
			a.opts.Logger.Debug("acquired a lease for rule evaluation", "lease", name)
		}
	}
	return held
}

// release gives up the leases that are not to be kept, after saving the state that their next holder needs.
func (a *assignment) release(ctx context.Context, keep map[string]bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), catalogTimeout)
	defer cancel()
	save := sync.OnceValue(func() error { return a.checkpoints.save(ctx) })
	for name := range a.held {
		if keep[name] {
			continue
		}
		delete(a.held, name)
		_ = save() // If this fails, the next holder repeats a few evaluations.
		a.opts.Duty(name).Release()
	}
}

func (a *assignment) takeOver(ctx context.Context, groups []*Group) error {
	if len(groups) == 0 {
		return nil
	}
	saved, unreadable, err := a.checkpoints.load(ctx, groups)
	if err != nil {
		return err
	}
	for _, g := range unreadable {
		a.opts.Logger.Error("the checkpoint of a rule group is unreadable, so its alerts start from scratch", "tenant", g.Tenant, "file", g.Namespace, "group", g.Name)
	}
	for _, g := range groups {
		a.start(ctx, g, saved[g.id], nil)
	}
	a.opts.Logger.Info("evaluating rule groups", "started", len(groups), "restored", len(saved))
	if a.expired {
		return nil
	}
	a.expired = true
	return a.opts.Catalog.ExpireRuleCheckpoints(ctx)
}

func (a *assignment) start(ctx context.Context, g *Group, from *checkpoint, previous *runner) {
	r := a.newRunner(ctx, g, from, previous, a.since)
	ctx, r.cancel = context.WithCancel(ctx)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.runners[g.id] = r
	go r.run(ctx)
}

// stop stops and returns the runners that match. The caller holds assigning.
func (m *Manager) stop(match func(*runner) bool) (stopped []*runner) {
	for _, r := range m.runners {
		if match(r) {
			r.cancel()
			stopped = append(stopped, r)
		}
	}
	for _, r := range stopped {
		<-r.done
		m.mu.Lock()
		delete(m.runners, r.group.id)
		m.mu.Unlock()
	}
	return stopped
}
