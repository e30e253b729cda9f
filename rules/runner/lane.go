package runner

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/prometheus/prometheus/promql"

	"herringbone/internal/work"
	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// lane is one of the jobs of a runner: evaluating the present (live.go), filling gaps (catchup.go), or correcting
// results after late samples (repair.go).
type lane struct {
	Capacity
	// due reports cheaply whether a rule may have work, and plan returns that work or nil. settle records its outcome.
	// All three are called with Runner.state held.
	due    func(*ruleState, horizon) bool
	plan   func(*ruleState, horizon, sources) *task
	settle func(*task)
	eval   func(context.Context, *task, *evaluation) (promql.Vector, error)
}

const (
	maxQuickRun     = 10 * time.Second
	defaultLookback = 5 * time.Minute // As in Prometheus.
)

// Capacity bounds the evaluations of one lane over all groups. Rules that last took over maxQuickRun or their interval
// get only half of it.
type Capacity struct {
	slots, slow *work.FairSemaphore[series.Tenant]
}

// NewCapacity allows n evaluations at the same time.
func NewCapacity(n int) Capacity {
	return Capacity{work.NewFairSemaphore[series.Tenant](int64(max(n, 1)), nil), work.NewFairSemaphore[series.Tenant](int64(max(n/2, 1)), nil)}
}

// worker is the state of a rule in one lane.
type worker struct {
	rule     *rule // While busy is set, it belongs to the task.
	busy     bool
	written  seriesSet // At the lane's previous slot. nil if that is unknown.
	failures int       // Consecutive temporary ones.
	retryAt  time.Time
}

func (w *worker) idle(now time.Time) bool { return !w.busy && !now.Before(w.retryAt) }

// task is the evaluation of one rule at one slot.
type task struct {
	*worker
	state          *ruleState
	slot, previous time.Time
	final          bool          // The rules that it reads have no gaps.
	inputErr       error         // If set, the rule fails without being evaluated.
	unobserved     time.Duration // Skipped since previous, during an interruption.
	held           bool          // The slot had to wait for a sender.
	silent         bool          // Its alerts are not sent.
	alerts         []SavedAlert  // For catching up on an alerting rule.
	missed         bool          // The live lane has skipped the slot, or will skip it.
	liveSeries     seriesSet     // What the live lane has written last, if missed is set.

	turn      turn
	samples   promql.Vector
	evaluated bool // Only the write can have failed.

	// A repair covers the slots from slot to until. Those up to keptUntil have kept their results.
	until, keptUntil time.Time
	keptBecause      string
	outdated         bool // The repair has to be repeated.
}

// batch is the output of tasks that share a write.
type batch struct {
	*output
	tasks []*task
}

// pass evaluates one slot of every rule that is ready, in order, and reports whether there was any.
func (r *Runner) pass(ctx context.Context, l *lane) (worked bool) {
	b, h := &batch{output: newOutput()}, r.horizon()
	for _, st := range r.rules {
		r.state.Lock()
		due := l.due(st, h)
		r.state.Unlock()
		if !due || ctx.Err() != nil {
			continue
		}
		if b.blocks(st.RuleDefinition) {
			r.flush(ctx, l, b)
		}
		inputs := r.sourcesOf(ctx, st)
		r.state.Lock()
		t := l.plan(st, h, inputs)
		if t != nil {
			t.busy, t.rule.written, worked = true, t.written, true
		}
		r.state.Unlock()
		if t != nil && r.launch(ctx, l, t) {
			r.collect(b, t)
		}
	}
	if r.flush(ctx, l, b); worked {
		r.Publish(ctx)
	}
	return worked
}

// launch starts a task, and reports whether it finished promptly. Otherwise the task stores its own results, and only the
// rules that read them wait for it.
func (r *Runner) launch(ctx context.Context, l *lane, t *task) bool {
	tenant, patience := r.group.Tenant, min(r.schedule.Interval/4, time.Second)
	t.turn = turn{slots: l.slots, tenant: tenant}
	slow := t.rule.duration > patience
	if !slow && !t.turn.take(ctx) {
		return false
	}
	finished, detached := make(chan struct{}), make(chan struct{})
	defer close(detached)
	r.tasks.Go(func() {
		share := turn{slots: l.slow, tenant: tenant}
		defer share.give()
		if t.rule.duration > min(maxQuickRun, r.schedule.Interval) && !share.take(ctx) || slow && !t.turn.take(ctx) {
			return
		}
		r.evaluate(ctx, l, t)
		select {
		case finished <- struct{}{}:
		case <-detached:
			b := &batch{output: newOutput()}
			r.collect(b, t)
			r.flush(ctx, l, b)
			r.Publish(ctx)
			wake(r.wakeLive)
		}
	})
	if slow {
		return false
	}
	select {
	case <-finished:
		return true
	case <-time.After(patience):
		return false
	}
}

func (r *Runner) evaluate(ctx context.Context, l *lane, t *task) {
	rule, tenant := t.rule, r.group.Tenant
	rule.started, rule.warnings = time.Now(), nil
	defer func() { // A stored rule that triggers a bug would otherwise crash every node that takes it over.
		if p := recover(); p != nil {
			rule.err = fmt.Errorf("internal error: %v", p)
			r.log.Error("panic during rule evaluation", "rule", rule.Name(), "err", rule.err, "stack", string(debug.Stack()))
		}
		t.turn.give()
		rule.duration, t.evaluated = time.Since(rule.started), rule.err == nil
	}()
	e := &evaluation{
		Settings: r.host.Settings(), slot: t.slot, offset: r.schedule.Offset, limit: r.group.Limit, tenant: tenant,
		maxAlerts: r.env.Limits(tenant).AlertsPerRule, query: instantQuery(r.env.Engine(), r.host, r.group, rule), yield: func() { t.turn.yield(ctx) },
	}
	if !r.group.FromFile {
		e.memory = r.env.Memory
	}
	t.samples, rule.err = l.eval(r.group.AsSource(ctx), t, e)
}

// record evaluates a recording rule. If the series of the previous slot are unknown, it first repeats that query, because
// those that have disappeared need a staleness marker.
func (t *task) record(ctx context.Context, e *evaluation) (promql.Vector, error) {
	if t.rule.written == nil {
		before := *e
		before.slot = t.previous
		samples, err := t.rule.eval(ctx, &before)
		// Beyond the lookback, those series have ended anyway. Their samples may stay unavailable for a whole outage.
		ended := t.slot.Sub(t.previous) > cmp.Or(e.LookbackDelta, defaultLookback)
		if Temporary(err) && !ended {
			return nil, err
		}
		t.rule.written = seriesOf(samples)
	}
	return t.rule.eval(ctx, e)
}

func (r *Runner) collect(b *batch, t *task) {
	b.tasks = append(b.tasks, t)
	if t.evaluated {
		b.add(t.rule, t.samples, t.slot.Add(-r.schedule.Offset).UnixMilli())
		r.endUnknownSeries(b, t)
	}
	for _, name := range t.rule.Metrics() { // Its readers also have to learn of a failure.
		b.metrics[name] = true
	}
}

// flush writes a batch, settles its tasks and empties it.
func (r *Runner) flush(ctx context.Context, l *lane, b *batch) {
	if ctx.Err() != nil || len(b.tasks) == 0 {
		return
	}
	var written series.Written
	var err error
	if len(b.batch.Entries) > 0 {
		writing, cancel := context.WithTimeout(ctx, WriteTimeout)
		written, err = store(writing, r.host, r.env.Sink, r.group, &b.batch)
		cancel()
	}
	b.settle(&written, classifyWrite(err))
	r.state.Lock()
	defer r.state.Unlock()
	if ctx.Err() != nil {
		return
	}
	for _, t := range b.tasks {
		t.busy, t.written = false, t.rule.written
		t.backOff(r.schedule.Interval)
		wasFailing := t.state.saved.Error != ""
		l.settle(t)
		r.logOutcome(t, wasFailing)
		r.account(t.rule, t.rule.cost())
		r.counters.evaluations.add(1)
		if t.rule.err != nil {
			r.counters.failures.add(1)
		}
	}
	*b = batch{output: newOutput()}
}

// logOutcome logs every change of a rule's health. Other failures share the group's rate limit, behind which a rule that always
// fails would hide the rest. The caller holds r.state.
func (r *Runner) logOutcome(t *task, wasFailing bool) {
	const failed = "rule evaluation failed"
	switch failing := t.state.saved.Error != ""; {
	case failing && !wasFailing:
		r.log.Warn(failed, "rule", t.rule.Name(), "err", spec.Shorten(t.rule.err))
	case wasFailing && !failing:
		r.log.Info("rule evaluation succeeded again", "rule", t.rule.Name())
	case t.rule.err != nil:
		r.warn(failed, "rule", t.rule.Name(), "err", spec.Shorten(t.rule.err))
	}
}
