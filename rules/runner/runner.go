package runner

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	promrules "github.com/prometheus/prometheus/rules"

	"herringbone/internal/work"
	"herringbone/rules/spec"
)

// progress says which slots of a rule have been evaluated.
type progress struct {
	Filled  time.Time     `json:"filled"`  // All slots up to this time have their final results, or were given up.
	Resumed time.Time     `json:"resumed"` // The slots from Resumed to Last have results, which may not be final.
	Last    time.Time     `json:"last"`
	Delay   time.Duration `json:"delay"`             // From Last until its results were stored.
	Failing bool          `json:"failing,omitempty"` // Its latest evaluation had a temporary error.
	// The slots from finalFrom to Last have final results. It is zero if there is no gap or no such slot, and is not saved.
	finalFrom time.Time
}

func progressAt(t time.Time) progress { return progress{Filled: t, Resumed: t, Last: t} }

// ruleState is what the lanes know about a rule. It is guarded by Runner.state.
type ruleState struct {
	*spec.RuleDefinition
	index     int
	recordKey []byte
	progress
	repair          repairState
	outdatedRepairs int // See settleRepair.
	repairReport    repairReport
	findings        Findings

	live, catchUp, repairer worker

	saved       SavedRule // The result of the latest live evaluation.
	attempted   time.Time // Its slot.
	notified    time.Time // When its alerts were last due to be sent, or when the runner started.
	withheld    bool      // Its latest evaluation was silent, and its alerts have not been sent since.
	blocked     time.Time // Since when its inputs have been missing.
	interrupted bool      // It has had to wait since Last, as opposed to being slow.
	stuckAt     time.Time // The slot of a live evaluation that has outlived its timeout, or zero.
	renewAt     time.Time // When its firing alerts are sent again, unless it is evaluated first.

	ended []*promrules.Alert // Resolutions that have not been sent yet. See sendEnded.
}

func (st *ruleState) workers() []*worker { return []*worker{&st.live, &st.catchUp, &st.repairer} }

// Runner evaluates one version of a group.
type Runner struct {
	env      *Env
	host     Host
	group    *spec.Group
	schedule spec.Schedule
	log      *slog.Logger
	counters groupCounters
	created  time.Time // Zero if the group was restored from a checkpoint.
	rules    []*ruleState
	byKey    map[string]*ruleState

	cancel                   context.CancelFunc
	tasks                    sync.WaitGroup
	done                     chan struct{}
	wakeLive, wakeBackground chan struct{}
	latest                   atomic.Pointer[Checkpoint] // nil before the group's first slot.

	state       sync.Mutex // Never held during a query or write. Once the runner is cancelled, results are discarded.
	orphans     seriesSet  // Written by rules that have been removed from the group.
	timeline    timeline
	missedUntil time.Time // The latest slot that was counted as missed.
	warnings    work.Repeated
}

// New continues from saved state, which may be nil, and from the stopped runner of the group's previous version.
func New(ctx context.Context, env *Env, host Host, g *spec.Group, from *Checkpoint, previous *Runner) *Runner {
	r := &Runner{
		env: env, host: host, group: g, schedule: g.Schedule(host.Graph().settings), counters: env.Metrics.of(g),
		log:  env.Logger.With("tenant", g.Tenant, "file", g.Namespace, "group", g.Name),
		done: make(chan struct{}), wakeLive: make(chan struct{}, 1), wakeBackground: make(chan struct{}, 1),
		orphans: seriesSet{}, byKey: map[string]*ruleState{},
	}
	r.latest.Store(from)
	if previous != nil {
		previous.state.Lock()
		defer previous.state.Unlock()
		previous.timeline.see(time.Now().Round(0), previous.schedule, host.Settings())
		from, r.orphans, r.created = previous.snapshot(), maps.Clone(previous.orphans), previous.created
	} else if from == nil {
		r.created = time.Now().Round(0)
		from = &Checkpoint{Slot: r.created, Offset: r.schedule.Offset}
	}
	if r.timeline = from.Timeline; r.timeline.Seen.IsZero() { // A new group, or a checkpoint of version 0.4.
		r.timeline = timelineAt(from.Slot)
	}
	r.timeline.see(time.Now().Round(0), r.schedule, host.Settings()) // The handover was no time to catch up in.
	// With a shorter offset, the times between the old and the new offset have not been queried yet.
	saved, shift := from.ByKey(), min(r.schedule.Offset-from.Offset, 0)
	for i := range g.ParsedRules {
		d := &g.ParsedRules[i]
		st := &ruleState{RuleDefinition: d, index: i, saved: saved[d.Key], interrupted: true, attempted: from.Slot, notified: time.Now()}
		if st.saved.Progress.Last.IsZero() { // Version 0.4 let alerts expire after any error.
			st.saved.Broken = st.saved.Error != ""
		}
		p := from.progressOf(st.saved)
		st.progress = progress{Filled: p.Filled.Add(shift), Resumed: p.Resumed.Add(shift), Last: p.Last.Add(shift), Failing: p.Failing}
		st.saved.Key, st.recordKey = d.Key, recordKey(g, d, r.schedule)
		for lane, w := range st.workers() {
			w.rule = newRule(d)
			w.rule.lane, w.rule.duration = lane, st.saved.Duration
		}
		r.restoreRepair(st)
		r.restoreFindings(st)
		if rule := st.live.rule; d.Alert != "" {
			if err := rule.restore(ctx, st.saved.Alerts); err != nil {
				r.log.Error("could not restore the state of alerts", "rule", d.Name(), "err", err)
			}
			rule.shift(shift)
			alerts := rule.save().Alerts
			restoreNotices(alerts, withCurrentLabels(st.saved.Alerts))
			st.withheld = slices.ContainsFunc(alerts, func(a SavedAlert) bool { return a.Unsent })
			st.live.written, st.saved.Alerts = rule.written, alerts
		} else if st.saved.Started.IsZero() {
			st.live.written = seriesSet{}
		}
		r.rules, r.byKey[d.Key] = append(r.rules, st), st
	}
	if previous != nil {
		for _, old := range previous.rules {
			if st := r.byKey[old.Key]; st != nil {
				st.live.written, st.blocked = old.live.written, old.blocked
			} else {
				r.orphan(old)
			}
		}
	}
	return r
}

// orphan notes that the series of a removed rule need staleness markers. A recording rule that has moved to another group
// gets none, because its series would disappear until that group is evaluated. Nor does a rule that was removed
// while the node was stopped, because the series that it has written are known only in memory.
func (r *Runner) orphan(removed *ruleState) {
	moved := slices.ContainsFunc(r.host.Graph().writersIn(r.group.Tenant)[removed.Record], func(in input) bool {
		return in.group.ID != r.group.ID && labels.Equal(in.group.ParsedRules[in.index].LabelSet, removed.LabelSet)
	})
	if !moved {
		maps.Copy(r.orphans, removed.live.written)
	}
}

// Start evaluates the group in the background, until ctx ends or Cancel is called.
func (r *Runner) Start(ctx context.Context) {
	ctx, r.cancel = context.WithCancel(ctx)
	go r.run(ctx)
}

// Cancel makes a started runner discard all further results. It does not wait.
func (r *Runner) Cancel() { r.cancel() }

// Done is closed when the last query and write have returned.
func (r *Runner) Done() <-chan struct{} { return r.done }

func (r *Runner) run(ctx context.Context) {
	defer close(r.done)
	for _, st := range r.rules {
		r.account(st.live.rule, st.live.rule.cost())
	}
	r.RenewAlerts()
	r.tasks.Go(func() { r.runBackground(ctx) })
	r.tasks.Go(func() { r.watchSlots(ctx) })
	r.runLive(ctx)
	r.tasks.Wait()
	for _, st := range r.rules {
		for _, w := range st.workers() {
			r.account(w.rule, 0)
		}
	}
}

// snapshot returns the current state. The caller holds r.state.
func (r *Runner) snapshot() *Checkpoint {
	c := &Checkpoint{Format: CheckpointFormat, Slot: time.Now().Round(0), Offset: r.schedule.Offset, Timeline: r.timeline}
	if r.group.FromFile {
		c.Definition = r.group.Definition()
	}
	for i, st := range r.rules {
		s := st.saved
		s.Progress, s.Repair, s.Findings = st.progress, st.repair, st.findings
		c.Rules, c.Duration = append(c.Rules, s), c.Duration+s.Duration
		if st.attempted.Before(c.Slot) {
			c.Slot = st.attempted
		}
		if i == 0 || s.Started.Before(c.Started) {
			c.Started = s.Started
		}
	}
	return c
}

// Publish makes the current state visible to the API and to other nodes.
func (r *Runner) Publish(ctx context.Context) {
	r.state.Lock()
	defer r.state.Unlock()
	if ctx.Err() != nil {
		return
	}
	c := r.snapshot()
	if old := r.latest.Swap(c); old == nil || c.Slot.After(old.Slot) {
		r.env.Metrics.duration.Observe(c.Duration.Seconds())
	}
	r.host.Publish(r.group, c)
}

// Retire ends the series of a group that has been removed. The runner must have been cancelled.
func (r *Runner) Retire(ctx context.Context) {
	r.state.Lock()
	for _, st := range r.rules {
		r.orphan(st)
	}
	r.state.Unlock()
	written := make(chan struct{})
	go func() {
		defer close(written)
		r.endOrphans(ctx, time.Now())
	}()
	select {
	case <-written:
	case <-ctx.Done(): // A write to a hung disk ignores ctx, and must not keep the node from giving up its other groups.
	}
	r.host.Publish(r.group, nil)
}

// endOrphans writes the staleness markers for removed rules.
func (r *Runner) endOrphans(ctx context.Context, slot time.Time) {
	out := newOutput()
	r.state.Lock()
	out.markStale(r.orphans, nil, slot.Add(-r.schedule.Offset).UnixMilli())
	clear(r.orphans)
	r.state.Unlock()
	if len(out.batch.Entries) > 0 {
		if _, err := store(ctx, r.host, r.env.Sink, r.group, &out.batch); err != nil {
			r.log.Warn("could not write staleness markers for removed rules", "err", err)
		}
	}
}

// warn logs at a limited rate. The caller holds r.state.
func (r *Runner) warn(msg string, args ...any) {
	if times, say := r.warnings.Again(time.Now()); say {
		r.log.Warn(msg, append(args, "times", times)...)
	}
}

func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
