package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	promrules "github.com/prometheus/prometheus/rules"
	"github.com/prometheus/prometheus/schema"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/internal/human"
	"herringbone/rules/spec"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// maxAlertBytes bounds the labels and annotations of all alerts of a rule.
const maxAlertBytes = 32 << 20

// seriesSet is a set of series, by their labels as bytes.
type seriesSet map[string]labels.Labels

func seriesOf(v promql.Vector) seriesSet {
	set := make(seriesSet, len(v))
	var buf []byte
	for i := range v {
		buf = v[i].Metric.Bytes(buf)
		set[string(buf)] = v[i].Metric
	}
	return set
}

// rule is a rule with its state. It belongs to one goroutine.
type rule struct {
	*spec.RuleDefinition

	// One of these is set. The AlertingRule has no labels or annotations of its own. It receives the label sets that
	// result from the templates, which is what allows restore to put saved alerts back.
	recording *promrules.RecordingRule
	alerting  *promrules.AlertingRule

	written  seriesSet // By the last successful evaluation.
	returned int       // The number of series in the result of the last successful query.
	started  time.Time
	duration time.Duration
	err      error
	warnings []string
	reserved int64 // See StateMemory.
	lane     int   // Whose allowance that counts toward.
}

func newRule(d *spec.RuleDefinition) *rule {
	r, unused := &rule{RuleDefinition: d}, &parser.NumberLiteral{} // eval runs the query itself.
	if none := labels.EmptyLabels(); d.Alert != "" {
		r.alerting = promrules.NewAlertingRule(d.Alert, unused, time.Duration(d.For), time.Duration(d.KeepFiringFor), none, none, none, "", true, slog.New(slog.DiscardHandler))
	} else {
		r.recording = promrules.NewRecordingRule(d.Record, unused, d.LabelSet)
	}
	return r
}

// constant is a query function with a known result.
func constant(v promql.Vector) promrules.QueryFunc {
	return func(context.Context, string, time.Time) (promql.Vector, error) { return v, nil }
}

// evaluation holds the inputs of one evaluation of a rule.
type evaluation struct {
	*spec.Settings
	slot       time.Time
	offset     time.Duration
	unobserved time.Duration // See rule.postpone.
	limit      int           // The group's.
	maxAlerts  int64         // The tenant's, per rule.
	query      promrules.QueryFunc
	yield      func() // Lets other tenants evaluate their rules. See turn.yield.
	tenant     series.Tenant
	memory     *StateMemory // nil for a group from a file.
}

// eval returns the samples that the rule produces. If a query fails, the rule's state does not change.
func (r *rule) eval(ctx context.Context, e *evaluation) (promql.Vector, error) {
	result, err := e.query(ctx, r.Text, e.slot.Add(-e.offset))
	if err != nil {
		return nil, err
	}
	r.returned = len(result)
	if r.recording != nil {
		return r.record(ctx, e, result)
	}
	if err := e.checkAlerts(len(result), 0); err != nil {
		return nil, err
	}
	expanding, cancel := context.WithTimeoutCause(ctx, templateTimeout, errTemplateTimeout)
	defer cancel()
	annotations := make(map[uint64]labels.Labels, len(result))
	t, size := &templates{evaluation: e, alert: r.Alert}, uint64(0)
	var cost int64
	for i := range result {
		ls, notes, err := t.apply(expanding, r.RuleDefinition, result[i])
		if err != nil {
			return nil, err
		}
		size += ls.ByteSize() + notes.ByteSize()
		cost += alertCost(ls, notes)
		if err := cmp.Or(e.checkNotification(ls.ByteSize()+notes.ByteSize()), e.checkAlerts(len(result), size), e.admit(r, cost)); err != nil {
			return nil, err
		}
		result[i].Metric, annotations[ls.Hash()] = ls, notes
	}
	if t.invalid != nil {
		r.addWarning(t.invalid)
	}
	if e.unobserved > 0 {
		r.postpone(e.unobserved)
	}
	if err := r.limitRetained(e, annotations, size); err != nil {
		return nil, err
	}
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		if _, found := annotations[a.Labels.Hash()]; !found {
			cost += alertCost(a.Labels, a.Annotations)
		}
	})
	if err := e.admit(r, cost); err != nil {
		return nil, err
	}
	samples, err := r.alerting.Eval(ctx, e.offset, e.slot, constant(result), nil, e.limit)
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		if notes, found := annotations[a.Labels.Hash()]; found && err == nil {
			a.Annotations = notes
		}
	})
	return samples, err
}

// record returns the samples that a recording rule makes of a query's result.
func (r *rule) record(ctx context.Context, e *evaluation, result promql.Vector) (promql.Vector, error) {
	added := int64(len(r.Record)) + int64(r.LabelSet.ByteSize())
	addsTypeAndUnit := r.Metadata != nil && e.TypeAndUnitLabels
	if addsTypeAndUnit {
		added += int64(len(r.Metadata.Type) + len(r.Metadata.Unit))
	}
	var cost int64
	for i := range result { // Before Eval gives each series a copy of the rule's labels.
		cost += seriesCost(result[i].Metric) + 2*added
	}
	if err := e.admit(r, cost); err != nil {
		return nil, err
	}
	samples, err := r.recording.Eval(ctx, e.offset, e.slot, constant(result), nil, e.limit)
	if addsTypeAndUnit {
		for i := range samples {
			b := labels.NewBuilder(samples[i].Metric)
			schema.Metadata{Name: r.Record, Type: r.Metadata.Type, Unit: r.Metadata.Unit}.SetToLabels(b)
			samples[i].Metric = b.Labels()
		}
	}
	return samples, err
}

// checkAlerts returns an error if a rule may not have n alerts whose labels and annotations have this total size.
func (e *evaluation) checkAlerts(n int, size uint64) error {
	switch {
	case e.maxAlerts > 0 && int64(n) > e.maxAlerts:
		return series.Errorf(series.ErrLimit, "the rule has %d alerts, exceeding the limit of %d (limits.alerts_per_rule)", n, e.maxAlerts)
	case size > maxAlertBytes:
		return series.Errorf(series.ErrLimit, "the labels and annotations of the rule's %d alerts exceed the limit of %s", n, human.Bytes(maxAlertBytes))
	}
	return nil
}

// limitRetained applies the limits to the alerts that are not in the current result, which is given by its label hashes and
// its size. Alerts that keep firing count toward the limits. Resolved alerts have an equal allowance, beyond which the
// oldest are forgotten.
func (r *rule) limitRetained(e *evaluation, current map[uint64]labels.Labels, size uint64) error {
	n, keepFor := len(current), time.Duration(r.KeepFiringFor)
	var resolved []*promrules.Alert
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		switch _, found := current[a.Labels.Hash()]; {
		case found:
			a.KeepFiringSince = time.Time{}
		case a.State == promrules.StateInactive:
			resolved = append(resolved, a)
		case a.State == promrules.StateFiring && keepFor > 0:
			if a.KeepFiringSince.IsZero() { // Even if the evaluation fails, or the rule would never recover.
				a.KeepFiringSince = e.slot
			}
			if e.slot.Sub(a.KeepFiringSince) < keepFor {
				n, size = n+1, size+a.Labels.ByteSize()+a.Annotations.ByteSize()
			}
		}
	})
	if err := e.checkAlerts(n, size); err != nil {
		return fmt.Errorf("including those that keep_firing_for retains, %w", err)
	}
	slices.SortFunc(resolved, func(a, b *promrules.Alert) int { return b.ResolvedAt.Compare(a.ResolvedAt) })
	size = 0
	for i, a := range resolved {
		if size += a.Labels.ByteSize() + a.Annotations.ByteSize(); e.checkAlerts(i+1, size) != nil {
			a.ResolvedAt = time.Unix(0, 0) // Eval removes alerts that were resolved long ago.
		}
	}
	return nil
}

// restore puts back the alerts of a checkpoint, and notes the series that they had written.
func (r *rule) restore(ctx context.Context, saved []SavedAlert) error {
	alerts := withCurrentLabels(saved)
	byHash, v := make(map[uint64]*SavedAlert, len(alerts)), make(promql.Vector, len(alerts))
	for i := range alerts {
		byHash[alerts[i].Labels.Hash()], v[i].Metric = &alerts[i], alerts[i].Labels
	}
	if _, err := r.alerting.Eval(ctx, 0, time.Time{}, constant(v), nil, 0); err != nil {
		return err
	}
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		if s := byHash[a.Labels.Hash()]; s != nil {
			*a = s.alert()
		}
	})
	var written promql.Vector
	for _, a := range saved {
		if a.State() != promrules.StateInactive {
			b := labels.NewBuilder(a.Labels)
			written = append(written,
				promql.Sample{Metric: b.Set(labels.MetricName, series.ForStateMetric).Labels()},
				promql.Sample{Metric: b.Set(labels.MetricName, series.AlertsMetric).Set(alertStateLabel, a.State().String()).Labels()})
		}
	}
	r.written = seriesOf(written)
	return nil
}

// withCurrentLabels returns saved alerts without the type and unit labels that they had up to release 0.11.0, sorted by their
// labels. Of alerts that differed only in those, the one that became active last remains.
func withCurrentLabels(saved []SavedAlert) []SavedAlert {
	alerts := slices.Clone(saved)
	for i := range alerts {
		alerts[i].Labels = spec.WithoutTypeAndUnit(alerts[i].Labels)
	}
	slices.SortFunc(alerts, func(a, b SavedAlert) int {
		return cmp.Or(labels.Compare(a.Labels, b.Labels), b.ActiveAt.Compare(a.ActiveAt))
	})
	return slices.CompactFunc(alerts, func(a, b SavedAlert) bool { return labels.Equal(a.Labels, b.Labels) })
}

// postpone keeps a period without evaluations from counting towards the for duration of pending alerts. It also
// restarts keep_firing_for, because the condition may have held in that period.
func (r *rule) postpone(d time.Duration) {
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		a.KeepFiringSince = time.Time{}
		if a.State == promrules.StatePending {
			a.ActiveAt = a.ActiveAt.Add(d)
		}
	})
}

// shift moves the history of the alerts by d, to follow a change in the slot at which a given time is queried.
func (r *rule) shift(d time.Duration) {
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		for _, t := range []*time.Time{&a.ActiveAt, &a.FiredAt, &a.ResolvedAt, &a.KeepFiringSince} {
			if !t.IsZero() {
				*t = t.Add(d)
			}
		}
	})
}

// maxWarnings is the number of warnings that a rule retains per evaluation.
const maxWarnings = 5

// noteWarnings retains the warnings of a query, for the rules API and the web UI.
func (r *rule) noteWarnings(warnings annotations.Annotations) {
	for _, w := range warnings {
		switch {
		case errors.Is(w, aggregate.ErrApproximate):
			r.warnings = r.warnings[:min(len(r.warnings), maxWarnings-1)] // Others must not crowd it out.
			r.addWarning(w)
		case !errors.Is(w, annotations.PromQLInfo):
			r.addWarning(w)
		}
	}
}

func (r *rule) addWarning(w error) {
	if text := spec.Shorten(w).Error(); len(r.warnings) < maxWarnings && !slices.Contains(r.warnings, text) {
		r.warnings = append(r.warnings, text)
	}
}
