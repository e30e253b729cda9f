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
	// retryFor is how long a temporary failure is retried. It is longer than it takes to notice that the node is
	// unavailable, which stops the runner without completing the slot.
	retryFor   = 20 * time.Second
	retryPause = 500 * time.Millisecond
	// progressWindow is how long a group may catch up without reducing its delay.
	progressWindow = time.Minute
	// maxResumeDelay bounds how long clients get to send their backlog after an outage.
	maxResumeDelay = time.Minute
)

// runner evaluates one version of a group.
type runner struct {
	*Manager
	group *Group
	log   *slog.Logger

	cancel context.CancelFunc
	done   chan struct{}
	latest atomic.Pointer[checkpoint] // nil before the group's first evaluation.

	// The remaining fields belong to run until done is closed.
	rules    []*rule
	orphans  seriesSet // Written by rules that have been removed from the group.
	last     time.Time // The slots up to this time are done.
	warnings work.Repeated

	// Slots that read samples after unavailableFrom wait until clients have had time to send those samples.
	unavailableFrom, availableSince time.Time

	inputs *inputs // Set while the group catches up after a restart or takeover.
	turn   turn

	behindSince time.Time // The start of the current progress window.
	behindBy    time.Duration
}

// newRunner continues from a checkpoint, which may be nil, and from the stopped runner of the group's previous version.
func (m *Manager) newRunner(ctx context.Context, g *Group, from *checkpoint, previous *runner, availableSince time.Time) *runner {
	r := &runner{
		Manager: m, group: g, log: m.opts.Logger.With("tenant", g.Tenant, "file", g.Namespace, "group", g.Name),
		done: make(chan struct{}), last: time.Now(), orphans: seriesSet{}, availableSince: availableSince,
		turn: turn{slots: m.slots, tenant: g.Tenant},
	}
	if from != nil {
		r.latest.Store(from)
		r.last, r.unavailableFrom = from.Slot, from.Slot
	}
	if from != nil && (previous == nil || previous.inputs != nil) {
		r.inputs = &inputs{done: map[string]time.Time{}}
	}
	saved, unused := from.byKey(), map[string]*rule{}
	if previous != nil {
		r.last, r.orphans, r.unavailableFrom = previous.last, previous.orphans, previous.unavailableFrom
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
	for _, rule := range r.rules {
		if s := r.settings.Load(); rule.alerting != nil {
			r.notify(s, rule, rule.extend(time.Now(), s.validFor(r.group.schedule(s))))
		}
	}
	for ctx.Err() == nil {
		s := r.settings.Load()
		sc := r.group.schedule(s)
		slot := r.nextSlot(s, sc, time.Now())
		due := slot
		if resume := r.availableSince.Add(min(sc.offset, maxResumeDelay)); !r.unavailableFrom.IsZero() && slot.Add(-sc.offset).After(r.unavailableFrom) && resume.After(due) {
			due = resume
		}
		wait := time.Until(due)
		if wait > 0 {
			r.behindSince = time.Time{}
			sleep(ctx, min(wait, time.Minute)) // The settings or the clock may change.
			if time.Now().Before(due) {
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

// nextSlot returns the slot to evaluate next. It skips slots that are too old, and all overdue slots if the group is not
// catching up, because alerts would otherwise be later and later.
func (r *runner) nextSlot(s *Settings, sc schedule, now time.Time) time.Time {
	if r.last.After(now.Add(time.Minute)) { // The clock was set back.
		r.last = now
	}
	next, latest := sc.after(r.last), sc.atOrBefore(now)
	if !next.Before(latest) {
		r.behindSince = time.Time{}
		return next
	}
	slot := next
	if oldest := now.Add(-s.MaxCatchUp); slot.Before(oldest) {
		slot = sc.after(oldest)
	}
	if r.behindSince.IsZero() || now.Sub(r.behindSince) >= progressWindow {
		if !r.behindSince.IsZero() && now.Sub(next) >= r.behindBy {
			if r.inputs == nil {
				slot = latest
			}
			r.inputs = nil // If another group is the slow one, this group can still catch up alone.
		}
		r.behindSince, r.behindBy = now, now.Sub(slot)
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

// evaluate evaluates all rules for a slot. If ctx ends, the slot is not completed.
func (r *runner) evaluate(ctx context.Context, s *Settings, sc schedule, slot time.Time) {
	started := time.Now()
	e := &evaluation{
		Settings: s, slot: slot, offset: sc.offset, limit: r.group.Limit,
		maxAlerts: r.opts.Limits(r.group.Tenant).AlertsPerRule, query: r.instantQuery(r.group.Tenant),
		yield: func() { r.turn.yield(ctx) },
	}
	t, out, validFor := slot.Add(-sc.offset).UnixMilli(), newOutput(), s.validFor(sc)
	for _, rule := range r.rules {
		if out.blocks(rule) {
			r.write(ctx, out)
			out = newOutput()
		}
		e.yield()
		samples := r.evaluateRule(ctx, rule, e)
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
	if r.write(ctx, out) {
		clear(r.orphans)
	}
	if ctx.Err() == nil {
		r.complete(slot, started)
	}
}

func (r *runner) evaluateRule(ctx context.Context, rule *rule, e *evaluation) (samples promql.Vector) {
	rule.started = time.Now()
	rule.err = retry(ctx, rule.err == nil, func() (err error) {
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

// write stores an output, and reports whether that succeeded.
func (r *runner) write(ctx context.Context, out *output) bool {
	var written series.Written
	var err error
	if len(out.batch.Entries) > 0 {
		err = retry(ctx, true, func() (err error) {
			written, err = r.opts.Sink.Append(ctx, r.group.Tenant, &out.batch)
			return err
		})
	}
	out.settle(&written, err)
	return err == nil
}

func (r *runner) complete(slot, started time.Time) {
	c := &checkpoint{Format: checkpointFormat, Slot: slot, Started: started, Duration: time.Since(started)}
	for _, rule := range r.rules {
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

func temporary(err error) bool {
	return errors.Is(err, series.ErrNotReady) || errors.Is(err, series.ErrOverload)
}

// retry calls f, and again after a temporary error if patient is set. A rule that keeps failing is not retried, so that it
// does not hold up the rest of its group at every slot.
func retry(ctx context.Context, patient bool, f func() error) error {
	for deadline := time.Now().Add(retryFor); ctx.Err() == nil; sleep(ctx, retryPause) {
		if err := f(); !patient || !temporary(err) || time.Now().After(deadline) {
			return err
		}
	}
	return ctx.Err()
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
