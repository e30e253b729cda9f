package rules

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"herringbone/internal/work"
	"herringbone/rules/runner"
	"herringbone/rules/spec"
)

const (
	pollEvery      = time.Second
	saveEvery      = 2 * time.Second
	readSlotsEvery = 15 * time.Second
	catalogTimeout = 5 * time.Second
)

// Run evaluates rules until ctx ends. It then saves their state and withdraws the node's report.
func (m *Manager) Run(ctx context.Context) error {
	defer m.awaitCheck()
	defer m.writeLastRecords(ctx)
	defer m.withdraw(ctx)
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { m.notifier.Run(ctx) })
	_, _ = m.refresh(ctx) // The loop below retries, and reports errors.
	loops.Go(func() {
		m.every(ctx, pollEvery, "reading rule groups", func(ctx context.Context) error { _, err := m.refresh(ctx); return err })
	})
	loops.Go(func() { m.every(ctx, readSlotsEvery, "reading rule checkpoints", m.readSlots) })
	if m.opts.Sink == nil {
		if m.opts.Cluster {
			m.observePeers(ctx)
		}
		return nil
	}
	if m.opts.Cluster {
		loops.Go(func() { m.followPeers(ctx) })
	}
	loops.Go(func() { m.every(ctx, copyEvery, "copying rule checkpoints", m.updateCopies) })
	loops.Go(func() {
		for work.Sleep(ctx, pollEvery/2) == nil {
			m.renewAll(ctx)
		}
	})
	loops.Go(func() {
		for work.Sleep(ctx, pollEvery) == nil {
			m.checkFence(ctx)
		}
	})
	loops.Go(func() { m.every(ctx, pollEvery, "exchanging rule state with other nodes", m.exchange) })
	loops.Go(func() { m.every(ctx, saveEvery, "saving rule checkpoints", m.checkpoints.save) })
	loops.Go(func() { m.every(ctx, runner.RecordEvery, "recording rule evaluations", m.env.Recorder.Flush) })
	loops.Go(func() { m.every(ctx, observeDeletesEvery, "reading delete requests", m.observeDeletes) })
	for work.Sleep(ctx, pollEvery/4) == nil {
		// Without current reports, the node would take its own absence for an outage, and make all nodes wait.
		getsReports := m.exchanged.Load().current() || m.offline()
		if len(m.view.Load().groups) > 0 && getsReports && m.available(ctx, unavailableAfter) == nil {
			m.requestReports(ctx)
			m.applyReports()
			m.evaluateWhileAvailable(ctx)
		}
	}
	return nil
}

// withdraw ends this node's report, so that other nodes take its groups over at once.
func (m *Manager) withdraw(ctx context.Context) {
	if m.exchanged.Load() != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = m.publishReport(ctx, 0) // If this fails, the report expires.
	}
}

func (m *Manager) writeLastRecords(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := m.env.Recorder.FlushAll(ctx); err != nil {
		m.opts.Logger.Warn("could not record the last rule evaluations", "err", err)
	}
}

func (m *Manager) every(ctx context.Context, interval time.Duration, what string, f func(context.Context) error) {
	tries := work.Retry{What: what, First: interval, Most: interval, Log: m.opts.Logger}
	for again := true; again; again = work.Sleep(ctx, interval) == nil {
		if err := f(ctx); err == nil {
			tries.Succeeded()
		} else if ctx.Err() == nil {
			tries.Failed(err)
		}
	}
}

// evaluateWhileAvailable runs the groups that this node owns, until ctx ends or the node becomes unavailable.
func (m *Manager) evaluateWhileAvailable(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	m.senders.Tick(m.settings.Load())
	m.pausedAt.Store(nil)
	m.evaluating.Store(true)
	watcher.Go(func() {
		err := m.awaitUnavailable(ctx)
		m.evaluating.Store(false) // First, because a hung disk can also block the server log, or SQLite in a.update.
		cancel()
		now := time.Now()
		m.pausedAt.Store(&now)
		if err != nil {
			m.opts.Logger.Warn("pausing rule evaluation because the node cannot query or write", "err", err)
		}
	})
	watcher.Go(func() {
		for work.Sleep(ctx, pollEvery) == nil {
			m.senders.Tick(m.settings.Load())
		}
	})
	a := &assignment{Manager: m}
	m.every(ctx, pollEvery, "starting rule groups", a.update)

	m.assigning.Lock()
	defer m.assigning.Unlock()
	m.evaluating.Store(false)
	m.suspend(ctx, m.stop(func(*runner.Runner) bool { return true }))
	m.claim()
	m.checkpoints.dropUnsaved() // By the time the catalog is reachable again, their tenants may have been deleted.
}

// assignment starts and stops runners during one period of availability.
type assignment struct {
	*Manager
	expired bool // Old checkpoints have been deleted.
}

// update makes the runners match the current groups and reports.
func (a *assignment) update(ctx context.Context) error {
	a.assigning.Lock()
	defer a.assigning.Unlock()
	defer a.claim()
	defer a.measure()
	limited, cancel := context.WithTimeout(ctx, runner.WriteTimeout)
	defer cancel()
	v, p := a.view.Load(), a.peers()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	var lost []*runner.Runner
	for _, r := range a.stop(func(r *runner.Runner) bool {
		g := v.byID[r.Group().ID]
		return g == nil || g.Deletion != r.Group().Deletion || g.Definition() != r.Group().Definition() || g.Schedule(v.settings) != r.Schedule() || !p.owns(g)
	}) {
		switch g := v.byID[r.Group().ID]; {
		case a.deleted(r.Group()):
			a.metrics.forget(r.Group())
		case g == nil:
			a.metrics.forget(r.Group())
			r.Retire(limited)
		case p.owns(g):
			a.start(ctx, g, r.Latest(), r)
		default:
			lost = append(lost, r)
		}
	}
	a.suspend(ctx, lost)
	return a.takeOver(ctx, slices.DeleteFunc(slices.Clone(v.groups), func(g *spec.Group) bool {
		return a.runners[g.ID] != nil || !p.owns(g) || p.runsElsewhere(g)
	}))
}

type suspendedRunner struct {
	runner *runner.Runner
	since  time.Time
}

// suspend saves the state of stopped runners for their next owner.
func (m *Manager) suspend(ctx context.Context, stopped []*runner.Runner) {
	if len(stopped) == 0 && ctx.Err() == nil {
		return
	}
	for _, r := range stopped {
		r.Publish(context.WithoutCancel(ctx))
		m.metrics.forget(r.Group())
		last := r.Latest()
		m.keepCopy(r.Group(), last)
		m.mu.Lock()
		m.peerSlots[r.Group().ID] = last.Slot
		m.suspended[r.Group().ID] = suspendedRunner{runner: r, since: time.Now()}
		m.mu.Unlock()
	}
	ctx, cancel := cancelWhen(context.WithoutCancel(ctx), m.databaseDown, catalogTimeout)
	defer cancel()
	_ = m.checkpoints.save(ctx) // If this fails, the next owner requests the copy, or repeats a few evaluations.
}

// claim sets the groups that this node reports as its own: those that are running, and those that it is about to start.
func (m *Manager) claim(starting ...*spec.Group) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.claimed = slices.Collect(maps.Keys(m.runners))
	for _, g := range starting {
		m.claimed = append(m.claimed, g.ID)
	}
}

// reserve returns the groups that no other node claims. Nodes can briefly disagree about the owner of a group. Each one
// publishes its claim before it reads the others, so at least one of two competitors sees the conflict and backs off.
func (m *Manager) reserve(ctx context.Context, groups []*spec.Group) ([]*spec.Group, error) {
	if len(groups) == 0 {
		return groups, nil
	}
	m.claim(groups...) // ServeState publishes it from here on.
	limited, cancel := cancelWhen(ctx, m.offline, catalogTimeout)
	defer cancel()
	err := m.publishReport(limited, reportTerm)
	if err == nil {
		err = m.readReports(limited)
	}
	if err != nil && !m.offline() {
		return nil, err
	}
	m.requestReports(ctx)
	return slices.DeleteFunc(groups, m.peers().runsElsewhere), nil
}

func (a *assignment) takeOver(ctx context.Context, groups []*spec.Group) error {
	groups, err := a.reserve(ctx, groups)
	if len(groups) == 0 {
		return err
	}
	saved, unreadable, err := a.statesForTakeover(ctx, groups)
	if err != nil { // The others are tried again.
		groups = slices.DeleteFunc(groups, func(g *spec.Group) bool { return saved[g.ID] == nil })
	}
	if len(groups) == 0 || ctx.Err() != nil {
		return err
	}
	for _, g := range unreadable {
		a.opts.Logger.Error("the checkpoint of a rule group is unreadable, so its alerts start from scratch", "tenant", g.Tenant, "file", g.Namespace, "group", g.Name)
	}
	for _, g := range groups {
		a.start(ctx, g, saved[g.ID], nil)
	}
	a.opts.Logger.Info("evaluating rule groups", "started", len(groups), "restored", len(saved))
	if a.expired || a.offline() || err != nil {
		return err
	}
	a.expired = true
	limited, cancel := cancelWhen(ctx, a.offline, runner.WriteTimeout)
	defer cancel()
	return a.opts.Catalog.ExpireRuleCheckpoints(limited)
}

func (a *assignment) start(ctx context.Context, g *spec.Group, from *runner.Checkpoint, previous *runner.Runner) {
	r := runner.New(ctx, a.env, host{a.Manager}, g, from, previous)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.runners[g.ID] = r
	delete(a.suspended, g.ID)
	delete(a.copies, g.ID)
	r.Start(ctx)
}

// stop stops and returns the runners that match. The caller holds assigning. It waits only briefly for a query that is slow
// to end, whose result is discarded.
func (m *Manager) stop(match func(*runner.Runner) bool) (stopped []*runner.Runner) {
	for _, r := range m.runners {
		if match(r) {
			r.Cancel()
			stopped = append(stopped, r)
		}
	}
	waiting, cancel := context.WithTimeout(context.Background(), pollEvery)
	defer cancel()
	for _, r := range stopped {
		select {
		case <-r.Done():
		case <-waiting.Done():
		}
		m.mu.Lock()
		delete(m.runners, r.Group().ID)
		m.mu.Unlock()
	}
	return stopped
}
