package rules

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"

	"herringbone/storage/series"
	"herringbone/storage/work"
)

const (
	// progressWindow is how long a group may catch up without reducing its delay.
	progressWindow = time.Minute
	// maxExcused is the number of consecutive windows without progress that are put down to temporary failures.
	maxExcused = 5
	// maxResumeDelay bounds how long clients get to send their backlog after an outage.
	maxResumeDelay = time.Minute
)

// runner evaluates one version of a group.
type runner struct {
	*Manager
	group *Group
	log   *slog.Logger

	cancel    context.CancelFunc
	done      chan struct{}
	latest    atomic.Pointer[checkpoint] // nil before the group's first evaluation.
	completed chan struct{}              // Closed and replaced after each slot. Guarded by Manager.mu.

	// The remaining fields belong to run until done is closed.
	rules    []*rule
	orphans  seriesSet     // Written by rules that have been removed from the group.
	last     time.Time     // The slots up to this time are done.
	offset   time.Duration // The query offset that last refers to.
	warnings work.Repeated

	// The outage before the group was started, and the pauses since. See resumeAt.
	outage outage
	pauses []outage

	inputs *inputs // Set while the group catches up after a restart or takeover.
	turn   turn

	behindSince time.Time // The start of the current progress window.
	behindBy    time.Duration
	retried     bool // During the current progress window.
	excused     int  // See maxExcused.

	gaveUpWriting bool      // See retry.
	renewed       time.Time // See renewAlerts.
}

// newRunner continues from a checkpoint, which may be nil, and from the stopped runner of the group's previous version.
func (m *Manager) newRunner(ctx context.Context, g *Group, from *checkpoint, previous *runner, availableSince time.Time) *runner {
	r := &runner{
		Manager: m, group: g, log: m.opts.Logger.With("tenant", g.Tenant, "file", g.Namespace, "group", g.Name),
		done: make(chan struct{}), last: time.Now(), orphans: seriesSet{}, outage: outage{until: availableSince},
		turn: turn{slots: m.slots, tenant: g.Tenant}, completed: make(chan struct{}),
	}
	if from != nil {
		r.latest.Store(from)
		r.last, r.offset, r.outage.from = from.Slot, from.Offset, from.Slot
	}
	if from != nil && (previous == nil || previous.inputs != nil) {
		r.inputs = &inputs{done: map[string]time.Time{}}
	}
	saved, unused := from.byKey(), map[string]*rule{}
	if previous != nil {
		r.last, r.offset, r.orphans = previous.last, previous.offset, previous.orphans
		r.outage, r.pauses = previous.outage, previous.pauses
		for _, old := range previous.rules {
			unused[old.key] = old
		}
	}
	for i := range g.rules {
		rule := newRule(&g.rules[i])
		if rule.alerting != nil {
			if err := rule.restore(ctx, saved[rule.key].Alerts); err != nil {
				r.log.Error("could not restore the state of alerts", "rule", rule.name(), "err", err)
			}
		}
		if old, found := unused[rule.key]; found {
			rule.written = old.written
			delete(unused, rule.key)
		}
		r.rules = append(r.rules, rule)
	}
	for _, old := range unused {
		r.orphan(old)
	}
	return r
}

// orphan notes that the series of a removed rule need staleness markers. A recording rule that has moved to another group
// gets none, because its series would disappear until that group is evaluated.
func (r *runner) orphan(removed *rule) {
	same := func(d ruleDefinition) bool {
		return d.Record == removed.Record && labels.Equal(d.labels, removed.labels)
	}
	moved := removed.recording != nil && slices.ContainsFunc(r.view.Load().groups, func(g *Group) bool {
		return g.Tenant == r.group.Tenant && g.id != r.group.id && slices.ContainsFunc(g.rules, same)
	})
	if !moved {
		maps.Copy(r.orphans, removed.written)
	}
}

func (r *runner) run(ctx context.Context) {
	defer close(r.done)
	r.account((*rule).cost)
	defer r.account(func(*rule) int64 { return 0 })
	r.renewAlerts()
	for ctx.Err() == nil {
		r.noticePause()
		s := r.settings.Load()
		sc := r.group.schedule(s)
		slot := r.nextSlot(s, sc, time.Now())
		due := slot
		if resume := resumeAt(r.outage, r.pauses, slot.Add(-sc.offset), min(sc.offset, maxResumeDelay)); resume.After(due) {
			due = resume
			if time.Until(due) > 0 {
				r.renewAlerts()
			}
		}
		wait := time.Until(due)
		if wait > 0 {
			r.behindSince = time.Time{}
			sleep(ctx, min(wait, time.Minute)) // The settings or the clock may change.
			if r.noticePause() || time.Now().Before(due) {
				continue
			}
		}
		if r.inputs != nil {
			caughtUp := wait > 0 && due.Equal(slot)
			if !r.awaitInputs(ctx, s, sc, slot) || caughtUp {
				r.inputs, r.behindSince = nil, time.Time{}
			}
		}
		if r.turn.take(ctx) {
			r.evaluate(ctx, r.settings.Load(), sc, slot)
			r.turn.give()
		}
	}
}

// noticePause reports whether the process has been paused since the last call. The group then catches up as after a restart.
func (r *runner) noticePause() bool {
	known := r.outage.until
	if n := len(r.pauses); n > 0 {
		known = r.pauses[n-1].until
	}
	pauses := r.heartbeat.beat()
	if len(pauses) == 0 || !pauses[len(pauses)-1].until.After(known) {
		return false
	}
	r.pauses, r.inputs, r.behindSince = pauses, &inputs{done: map[string]time.Time{}}, time.Time{}
	return true
}

// renewAlerts keeps firing alerts from expiring in the Alertmanager while the group's evaluations are delayed.
func (r *runner) renewAlerts() {
	s, now := r.settings.Load(), time.Now()
	if now.Sub(r.renewed) < s.ResendDelay {
		return
	}
	r.renewed = now
	for _, rule := range r.rules {
		if rule.alerting != nil {
			r.notify(s, rule, rule.extend(now, s.validFor(r.group.schedule(s))))
		}
	}
}

// nextSlot returns the slot to evaluate next. It skips slots that are too old, and all overdue slots if the group is not
// catching up, because alerts would otherwise be later and later.
func (r *runner) nextSlot(s *Settings, sc schedule, now time.Time) time.Time {
	if r.last.After(now.Add(time.Minute)) { // The clock was set back.
		r.last = now
	}
	// With a shorter offset, the times between the old and the new offset have not been queried yet.
	if d := sc.offset - r.offset; d < 0 {
		r.last = r.last.Add(d)
		for _, rule := range r.rules {
			if rule.alerting != nil {
				rule.shift(d)
			}
		}
	}
	r.offset = sc.offset
	next, latest := sc.after(r.last), sc.atOrBefore(now)
	if !next.Before(latest) {
		r.behindSince, r.retried, r.excused = time.Time{}, false, 0
		return next
	}
	slot := next
	if oldest := now.Add(-s.MaxCatchUp); slot.Before(oldest) {
		slot = sc.after(oldest)
		r.postponeAlerts(sc, min(slot.Sub(next), latest.Sub(next)))
	}
	if r.behindSince.IsZero() || now.Sub(r.behindSince) >= progressWindow {
		switch {
		case r.behindSince.IsZero():
		case now.Sub(next) < r.behindBy:
			r.excused = 0
		case r.retried && r.excused < maxExcused:
			r.excused++
		case r.inputs != nil: // If another group is the slow one, this group can still catch up alone.
			r.inputs = nil
		default:
			slot = latest
		}
		r.behindSince, r.behindBy, r.retried = now, now.Sub(slot), false
	}
	if slot.After(latest) {
		slot = latest
	}
	if missed := int64(slot.Sub(next) / sc.interval); missed > 0 {
		r.metrics.missed.Add(float64(missed))
		r.warn("skipping rule evaluations: they are older than rules.max_catch_up, or the group is slower than its interval", "skipped", missed)
		r.last = slot.Add(-1)
	}
	return slot
}

// postponeAlerts discounts skipped time from pending alerts. A group that is merely slow keeps counting, as in Prometheus,
// or its alerts would fire far too late.
func (r *runner) postponeAlerts(sc schedule, skipped time.Duration) {
	if c := r.latest.Load(); c != nil && !r.retried && c.Duration > sc.interval && skipped <= 2*c.Duration {
		return
	}
	for _, rule := range r.rules {
		if rule.alerting != nil {
			rule.postpone(skipped)
		}
	}
}

// evaluate evaluates all rules for a slot. If ctx ends, the slot is not completed.
func (r *runner) evaluate(ctx context.Context, s *Settings, sc schedule, slot time.Time) {
	started := time.Now()
	e := &evaluation{
		Settings: s, slot: slot, offset: sc.offset, limit: r.group.Limit,
		maxAlerts: r.opts.Limits(r.group.Tenant).AlertsPerRule, query: r.instantQuery(r.group.Tenant),
		yield: func() { r.turn.yield(ctx) }, tenant: r.group.Tenant,
	}
	if !r.group.fromFile {
		e.memory = r.memory
	}
	t, out, validFor := slot.Add(-sc.offset).UnixMilli(), newOutput(), s.validFor(sc)
	for i, rule := range r.rules {
		if out.blocks(rule) {
			r.write(ctx, e, out)
			out = newOutput()
		}
		e.yield()
		samples := r.evaluateRule(ctx, i, e)
		if ctx.Err() != nil {
			return
		}
		if rule.err != nil {
			continue
		}
		out.add(rule, samples, t)
		// The Alertmanager would take the alerts of an old slot for resolved, or notify about what is long over.
		if rule.alerting != nil && time.Since(slot) < validFor*3/4 {
			r.notify(s, rule, rule.due(slot, s.ResendDelay, validFor))
		}
	}
	out.markStale(r.orphans, nil, t)
	if r.write(ctx, e, out); ctx.Err() == nil {
		r.orphans = seriesSet{}
		r.complete(slot, started)
	}
}

func (r *runner) evaluateRule(ctx context.Context, i int, e *evaluation) (samples promql.Vector) {
	rule := r.rules[i]
	rule.started = time.Now()
	rule.err = r.retry(ctx, e, &rule.gaveUp, r.rules[i:i+1], func() (err error) {
		defer func() { // A stored rule that triggers a bug would otherwise crash every node that takes it over.
			if p := recover(); p != nil {
				err = fmt.Errorf("internal error: %v", p)
				r.log.Error("panic during rule evaluation", "rule", rule.name(), "err", err, "stack", string(debug.Stack()))
			}
		}()
		if err := r.recall(ctx, rule, e); err != nil {
			return err
		}
		samples, err = rule.eval(ctx, e)
		return err
	})
	rule.duration = time.Since(rule.started)
	return samples
}

// recall finds out which series a recording rule wrote under its previous owner, by repeating the checkpoint's query.
// Those that have disappeared since then need a staleness marker.
func (r *runner) recall(ctx context.Context, rule *rule, e *evaluation) error {
	from := r.latest.Load()
	if rule.written != nil || from == nil || !slices.ContainsFunc(from.Rules, func(s savedRule) bool { return s.Key == rule.key }) {
		return nil
	}
	earlier := *e
	earlier.slot = from.Slot
	samples, err := rule.eval(ctx, &earlier)
	if temporary(err) || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	rule.written = seriesOf(samples)
	return nil
}

// write stores an output, and tells its rules the outcome.
func (r *runner) write(ctx context.Context, e *evaluation, out *output) {
	var written series.Written
	var err error
	if len(out.batch.Entries) > 0 {
		affected := make([]*rule, len(out.results))
		for i, res := range out.results {
			affected[i] = res.rule
		}
		err = r.retry(ctx, e, &r.gaveUpWriting, affected, func() (err error) {
			written, err = r.opts.Sink.Append(ctx, r.group.Tenant, &out.batch)
			return classifyWrite(err)
		})
	}
	out.settle(&written, err)
}

func (r *runner) complete(slot, started time.Time) {
	c := &checkpoint{Format: checkpointFormat, Slot: slot, Offset: r.offset, Started: started, Duration: time.Since(started)}
	for _, rule := range r.rules {
		rule.err = shorten(rule.err)
		c.Rules = append(c.Rules, rule.save())
		if rule.err != nil {
			r.metrics.failures.Inc()
			r.warn("rule evaluation failed", "rule", rule.name(), "err", rule.err)
		}
	}
	r.metrics.evaluations.Add(float64(len(r.rules)))
	r.metrics.duration.Observe(c.Duration.Seconds())
	r.last = slot
	r.latest.Store(c)
	r.checkpoints.put(r.group, c)
	r.account((*rule).cost)
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.completed)
	r.completed = make(chan struct{})
}

// retire ends the series of a group that has been removed. The runner must have stopped.
func (r *runner) retire(ctx context.Context) {
	for _, rule := range r.rules {
		r.orphan(rule)
	}
	out := newOutput()
	out.markStale(r.orphans, nil, time.Now().Add(-r.group.schedule(r.settings.Load()).offset).UnixMilli())
	if len(out.batch.Entries) > 0 {
		if _, err := r.opts.Sink.Append(ctx, r.group.Tenant, &out.batch); err != nil {
			r.log.Warn("could not write staleness markers for a removed rule group", "err", err)
		}
	}
	r.checkpoints.put(r.group, nil)
}

func (r *runner) warn(msg string, args ...any) {
	if times, say := r.warnings.Again(time.Now()); say {
		r.log.Warn(msg, append(args, "times", times)...)
	}
}

// sleep reports whether it slept for d before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
