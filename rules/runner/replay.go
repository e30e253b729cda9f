package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"

	"herringbone/rules/spec"
	"herringbone/storage/aggregate"
	"herringbone/storage/reason"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// A replay evaluates an alerting rule over stored samples, and stores and sends nothing. It reads many slots at once
// (replayread.go), passes each to rule.eval as the live lane does, and compares the states with ALERTS (compare.go).

const (
	chunkSlots          = 1000
	maxAlertEvaluations = 20_000_000
	maxFailedSlots      = 1000 // Each takes about two queries to find.
	// MaxReplaySlots is 38 years at one minute.
	MaxReplaySlots = 20_000_000
)

// Replay is a request to replay one alerting rule. The queries are attributed to the source of the context.
type Replay struct {
	Group       *spec.Group
	Index       int
	For         time.Duration // Replaces the rule's.
	First, Last time.Time     // Slots of the group.
	UntilNow    bool          // Last was the latest slot at the time of the request.
	Compare     bool          // The rule is loaded, and the caller may see its history.
	Filter      restrict.Filter
	Graph       *Graph          // The rules that the caller may know of.
	MaxAlerts   int             // In the result.
	Progress    func(slots int) // Called after each chunk. It may be nil.
}

// begin returns the first slot to evaluate. After for and keep_firing_for, most states no longer depend on earlier slots.
func (p *Replay) begin(sc spec.Schedule) time.Time {
	keepFor := time.Duration(p.Group.ParsedRules[p.Index].KeepFiringFor)
	early := min(p.For/sc.Interval+keepFor/sc.Interval+2, p.First.Sub(time.Unix(0, 0))/sc.Interval)
	return p.First.Add(-early * sc.Interval)
}

// Slots returns the number of slots that the replay evaluates.
func (p *Replay) Slots(s *spec.Settings) int {
	sc := p.Group.Schedule(s)
	return int(p.Last.Sub(p.begin(sc))/sc.Interval) + 1
}

// definition returns the rule as it is replayed. Annotations decide nothing, and can be expensive.
func (p *Replay) definition() *spec.RuleDefinition {
	d := p.Group.ParsedRules[p.Index]
	d.For, d.AnnotationSet = model.Duration(p.For), labels.EmptyLabels()
	return &d
}

// Run replays the rule. If it has to stop early, the result says so.
func (p *Replay) Run(ctx context.Context, env *Env, host Host) *Replayed {
	r := newReplayer(p, env, host)
	result := r.run(ctx)
	result.Notes = append(p.notes(), result.Notes...)
	if result.Incomplete == "" && !r.history.everActive {
		r.explain(ctx, result)
	}
	return result
}

// notes names what the result depends on, besides the rule and its samples.
func (p *Replay) notes() (notes []string) {
	d, writers := &p.Group.ParsedRules[p.Index], p.Graph.writersIn(p.Group.Tenant)
	for _, s := range d.Selectors {
		inGroup := slices.ContainsFunc(p.Group.ParsedRules, func(o spec.RuleDefinition) bool { return s.Metric != "" && o.Record == s.Metric })
		switch {
		case len(writers[s.Metric]) > 0:
			notes = append(notes, fmt.Sprintf("The replay reads %s as it is stored, and does not compute it again.", s.Metric))
		case inGroup:
			notes = append(notes, BackfillAdvice(s.Metric))
		}
	}
	if p.Compare && slices.ContainsFunc(writers[series.AlertsMetric], p.sharesAlerts) {
		notes = append(notes, "Another rule has the same name and labels, so the live history can include its alerts.")
	}
	if p.Group.Limit > 0 && d.KeepFiringFor > 0 { // Exceeding the limit resets all alerts, so no earlier start is sure to be enough.
		notes = append(notes, "Alerts that kept firing from before the replay counted toward the group's limit, so the limit can be exceeded at other times than it was live.")
	}
	slices.Sort(notes)
	return slices.Compact(notes)
}

// BackfillAdvice is the note for a rule that reads the metric of a recording rule which may never have run.
func BackfillAdvice(metric string) string {
	return fmt.Sprintf("The replay does not compute %s. If that recording rule is new, load it and run `herringbone rules backfill` first.", metric)
}

// sharesAlerts reports whether the series of another rule match the selector for this rule's ALERTS.
func (p *Replay) sharesAlerts(other input) bool {
	d, o := &p.Group.ParsedRules[p.Index], &other.group.ParsedRules[other.index]
	if self := other.group.ID == p.Group.ID && o.Key == d.Key; self || o.Alert != d.Alert {
		return false
	}
	return !slices.ContainsFunc(constantLabels(d), func(m *labels.Matcher) bool { return o.LabelSet.Has(m.Name) && !m.Matches(o.LabelSet.Get(m.Name)) })
}

// replayer is the state of one Replay.
type replayer struct {
	*Replay
	env      *Env
	host     Host
	settings *spec.Settings
	schedule spec.Schedule
	engine   QueryFunc
	version  string
	isCheck  bool // Nobody waits for the result, so a query that times out is neither repeated nor halved.

	rule      *rule // It lives across all chunks.
	templated bool  // The labels of an alert can change although its series stays the same.
	history   *comparison
	held      *rule // Has the reservation for the history and the current chunk.

	chunkBytes               int64
	evaluations, failedSlots int
	failure                  error // What ended the replay early.
}

func newReplayer(p *Replay, env *Env, host Host) *replayer {
	d := p.definition()
	r := &replayer{Replay: p, env: env, host: host, settings: host.Settings(), engine: env.Engine(), held: &rule{lane: replayLane}}
	if p.Filter.Restricts() {
		r.engine = env.RestrictedEngine(p.Filter)
	}
	r.schedule, r.templated = p.Group.Schedule(r.settings), strings.Contains(d.LabelSet.String(), "{{")
	defined := &p.Group.ParsedRules[p.Index]
	r.version = ruleVersion(defined, r.schedule)
	r.history = newComparison(p.First, r.schedule.Interval, time.Duration(d.KeepFiringFor))
	r.history.otherFor = d.For != defined.For
	r.restart(d)
	return r
}

// restart begins with a rule that has no alerts.
func (r *replayer) restart(d *spec.RuleDefinition) {
	if r.rule != nil {
		r.env.Memory.set(r.Group.Tenant, r.rule, 0)
	}
	r.rule = newRule(d)
	r.rule.lane = replayLane
}

func (r *replayer) run(ctx context.Context) *Replayed {
	defer func() {
		r.env.Memory.set(r.Group.Tenant, r.rule, 0)
		r.env.Memory.set(r.Group.Tenant, r.held, 0)
	}()
	ctx = aggregate.WithBackfill(ctx, r.schedule.Interval)
	slot := r.begin(r.schedule)
	var err error
	for err == nil && !slot.After(r.Last) {
		n := min(chunkSlots, int(r.Last.Sub(slot)/r.schedule.Interval)+1)
		err = r.replay(ctx, slot, n)
		slot = r.slot(slot, n)
		if err == nil && r.Progress != nil {
			r.Progress(n)
		}
	}
	result := r.history.result(r.MaxAlerts)
	result.Name, result.Index, result.Query, result.Compared = r.rule.Alert, r.Index, r.rule.Text, r.Compare
	result.For, result.Interval, result.QueryOffset = r.For.Seconds(), r.schedule.Interval.Seconds(), r.schedule.Offset.Seconds()
	if err != nil {
		result.Incomplete, r.failure = spec.Shorten(err).Error(), err
	}
	if r.history.beginsWithheld {
		result.Notes = append(result.Notes, "The rules were behind at the start of this replay. Start earlier to see whether the alerts of that time were sent.")
	}
	return result
}

// slot returns the slot that is n intervals after first.
func (r *replayer) slot(first time.Time, n int) time.Time {
	return first.Add(time.Duration(n) * r.schedule.Interval)
}

// replay evaluates n slots. One bad slot fails a whole range query, so it halves the range until the failures are isolated.
// An error ends the replay.
func (r *replayer) replay(ctx context.Context, first time.Time, n int) error {
	if n == 1 || !r.rule.UsesRange {
		c, err := r.readChunk(ctx, first, n)
		last := r.slot(first, n-1)
		switch {
		case err == nil:
			return r.evaluate(ctx, c)
		case errors.Is(err, aggregate.ErrSamplesDropped) && (n == 1 || r.needsDropped(ctx, last)):
			r.history.skip(first, last, err)
			r.restart(r.rule.RuleDefinition)
			return nil
		case n == 1 || !smallerMayWork(ctx, err) || r.isCheck && timedOut(err):
			return err
		}
	}
	if err := r.replay(ctx, first, n/2); err != nil {
		return err
	}
	return r.replay(ctx, r.slot(first, n/2), n-n/2)
}

// evaluate passes the slots of a chunk to the rule.
func (r *replayer) evaluate(ctx context.Context, c *chunk) error {
	if c.approximate == nil && r.history.approximate {
		r.history.forget()
		r.restart(r.rule.RuleDefinition)
	}
	r.history.load(c)
	steps, steady := newStepper(c.result), false
	for i := range c.slots {
		slot := r.slot(c.first, i)
		at := slot.Add(-r.schedule.Offset).UnixMilli()
		v, same := steps.next(at)
		var failure error
		// rule.eval costs far more than the query. If no alert waits for a time, the same series change nothing.
		if unchanged := steady && same && (!r.templated || len(v) == 0); !unchanged {
			failure = c.failure
			if failure == nil {
				failure = r.eval(ctx, slot, v)
			}
			if ctx.Err() != nil || endsReplay(failure) {
				return cmp.Or(ctx.Err(), failure)
			}
			steady = r.history.update(r.rule, failure)
			r.evaluations += len(r.history.open)
		}
		r.history.observe(slot, at, len(v), failure)
		if err := r.checkBounds(failure); err != nil {
			return err
		}
	}
	return nil
}

// eval is the live lane's evaluation with a prepared result. Only the queries of templates run.
func (r *replayer) eval(ctx context.Context, slot time.Time, v promql.Vector) error {
	return retry(ctx, r.worthRepeating, func() error {
		prepared := true
		e := &evaluation{
			Settings: r.settings, slot: slot, offset: r.schedule.Offset, limit: r.Group.Limit, tenant: r.Group.Tenant,
			maxAlerts: r.env.Limits(r.Group.Tenant).AlertsPerRule, memory: r.env.Memory, yield: func() {},
		}
		e.query = func(ctx context.Context, expr string, at time.Time) (promql.Vector, error) {
			if prepared { // The first query is the rule's own.
				prepared = false
				return slices.Clone(v), nil
			}
			return instantQuery(r.engine, r.host, r.Group, r.rule)(ctx, expr, at)
		}
		_, err := r.rule.eval(ctx, e)
		return err
	})
}

// checkBounds is called after each slot.
func (r *replayer) checkBounds(failure error) error {
	if failure != nil {
		r.failedSlots++
	}
	switch {
	case r.failedSlots >= maxFailedSlots:
		return fmt.Errorf("%d evaluations have failed", r.failedSlots)
	case r.evaluations >= maxAlertEvaluations:
		return fmt.Errorf("it has evaluated %d alerts: choose a shorter range", maxAlertEvaluations)
	}
	return r.reserve()
}

func (r *replayer) reserve() error {
	needed := r.chunkBytes + r.history.bytes
	if needed <= r.held.reserved { // This runs at each slot, and saves the lock.
		return nil
	}
	return r.env.Memory.reserve(r.Group.Tenant, r.held, needed)
}

// explain adds why the rule returned nothing in its last chunk.
func (r *replayer) explain(ctx context.Context, result *Replayed) {
	sc := r.schedule
	start, end, step := later(r.First, r.slot(r.Last, 1-chunkSlots)), r.Last, sc.Interval
	if slices.ContainsFunc(result.Failures, func(s Span) bool { return !s.End.Before(start) }) {
		return // The probes would only repeat that error.
	}
	if r.rule.UsesRange {
		start, step = end, 0
	}
	var senderLabels []string
	if r.UntilNow { // A sender that was missing in the past may exist by now.
		senderLabels = r.settings.SenderLabels
	}
	reasons, err := r.env.Explain()(aggregate.WithBackfill(ctx, sc.Interval), r.Group.Tenant, r.Filter, r.rule.Text, start.Add(-sc.Offset), end.Add(-sc.Offset), step, senderLabels)
	if err == nil {
		err = r.host.CheckTenant(ctx, r.Group)
	}
	if err != nil {
		reasons = []reason.Reason{{
			Kind: reason.Undetermined, Expr: r.rule.Text, Text: reason.UndeterminedText(shortText(r.rule.Text), spec.Shorten(err).Error()),
			Start: model.Time(start.Add(-sc.Offset).UnixMilli()), End: model.Time(end.Add(-sc.Offset).UnixMilli()),
		}}
	}
	result.ReasonsStart = start
	for _, why := range reasons { // A rule can repeat a selector.
		if !slices.ContainsFunc(result.Reasons, func(o reason.Reason) bool { return o.Text == why.Text }) {
			result.Reasons = append(result.Reasons, why)
		}
	}
	result.Warnings = cannotFire(reasons, r.rule.RuleDefinition, r.settings, r.Graph.writersIn(r.Group.Tenant))
}
