package rules

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	promrules "github.com/prometheus/prometheus/rules"

	"herringbone/storage/human"
)

// The series that alerting rules write.
const (
	alertsMetric   = "ALERTS"
	forStateMetric = "ALERTS_FOR_STATE"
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
	*ruleDefinition
	text string // The expression.

	// One of these is set. The AlertingRule has no labels or annotations of its own. It receives the label sets that
	// result from the templates, which is what allows restore to put saved alerts back.
	recording *promrules.RecordingRule
	alerting  *promrules.AlertingRule

	reads    []string // The metrics that the rule selects.
	readsAny bool     // It may select other metrics too.

	written  seriesSet // By the last successful evaluation.
	started  time.Time
	duration time.Duration
	err      error
}

func newRule(d *ruleDefinition) *rule {
	r := &rule{ruleDefinition: d, text: d.expr.String()}
	if none := labels.EmptyLabels(); d.Alert != "" {
		r.alerting = promrules.NewAlertingRule(d.Alert, d.expr, time.Duration(d.For), time.Duration(d.KeepFiringFor), none, none, none, "", true, slog.New(slog.DiscardHandler))
		r.readsAny = strings.Contains(d.labels.String()+d.annotations.String(), "query")
	} else {
		r.recording = promrules.NewRecordingRule(d.Record, d.expr, d.labels)
	}
	parser.Inspect(d.expr, func(n parser.Node, _ []parser.Node) error {
		switch n := n.(type) {
		case *parser.VectorSelector:
			r.reads, r.readsAny = append(r.reads, n.Name), r.readsAny || n.Name == ""
		case *parser.Call:
			r.readsAny = r.readsAny || n.Func.Name == "info"
		}
		return nil
	})
	return r
}

// metrics returns the names of the metrics that the rule writes.
func (r *rule) metrics() []string {
	if r.alerting != nil {
		return []string{alertsMetric, forStateMetric}
	}
	return []string{r.Record}
}

// constant is a query function with a known result.
func constant(v promql.Vector) promrules.QueryFunc {
	return func(context.Context, string, time.Time) (promql.Vector, error) { return v, nil }
}

// evaluation holds the inputs of one evaluation of a group.
type evaluation struct {
	*Settings
	slot      time.Time
	offset    time.Duration
	limit     int   // The group's.
	maxAlerts int64 // The tenant's, per rule.
	query     promrules.QueryFunc
}

// eval returns the samples that the rule produces. If a query fails, the rule's state does not change.
func (r *rule) eval(ctx context.Context, e *evaluation) (promql.Vector, error) {
	result, err := e.query(ctx, r.text, e.slot.Add(-e.offset))
	switch {
	case err != nil:
		return nil, err
	case r.recording != nil:
		return r.recording.Eval(ctx, e.offset, e.slot, constant(result), nil, e.limit)
	case e.maxAlerts > 0 && int64(len(result)) > e.maxAlerts:
		return nil, fmt.Errorf("the rule has %d alerts, exceeding the limit of %d (limits.alerts_per_rule)", len(result), e.maxAlerts)
	}
	annotations := make(map[uint64]labels.Labels, len(result))
	t, size := &templates{evaluation: e, alert: r.Alert}, uint64(0)
	for i := range result {
		ls, notes, err := t.apply(ctx, r.ruleDefinition, result[i])
		if err != nil {
			return nil, err
		}
		if size += ls.ByteSize() + notes.ByteSize(); size > maxAlertBytes {
			return nil, fmt.Errorf("the labels and annotations of the rule's %d alerts exceed the limit of %s", len(result), human.Bytes(maxAlertBytes))
		}
		result[i].Metric, annotations[ls.Hash()] = ls, notes
	}
	samples, err := r.alerting.Eval(ctx, e.offset, e.slot, constant(result), nil, e.limit)
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		if notes, found := annotations[a.Labels.Hash()]; found && err == nil {
			a.Annotations = notes
		}
	})
	return samples, err
}

// restore puts back the alerts of a checkpoint, and notes the series that they had written.
func (r *rule) restore(ctx context.Context, saved []savedAlert) error {
	byHash, v := make(map[uint64]*savedAlert, len(saved)), make(promql.Vector, len(saved))
	for i := range saved {
		byHash[saved[i].Labels.Hash()], v[i].Metric = &saved[i], saved[i].Labels
	}
	if _, err := r.alerting.Eval(ctx, 0, time.Time{}, constant(v), nil, 0); err != nil {
		return err
	}
	var written promql.Vector
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		if s := byHash[a.Labels.Hash()]; s != nil {
			*a = s.alert()
		}
		if a.State != promrules.StateInactive {
			b := labels.NewBuilder(a.Labels)
			written = append(written,
				promql.Sample{Metric: b.Set(labels.MetricName, forStateMetric).Labels()},
				promql.Sample{Metric: b.Set(labels.MetricName, alertsMetric).Set("alertstate", a.State.String()).Labels()})
		}
	})
	r.written = seriesOf(written)
	return nil
}

// due returns copies of the alerts that have to be sent at a slot, by the same rules as Prometheus.
func (r *rule) due(slot time.Time, resendDelay, validFor time.Duration) (due []*promrules.Alert) {
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		if a.State != promrules.StatePending && (a.ResolvedAt.After(a.LastSentAt) || a.LastSentAt.Add(resendDelay).Before(slot)) {
			a.LastSentAt, a.ValidUntil = slot, slot.Add(validFor)
			sent := *a
			due = append(due, &sent)
		}
	})
	return due
}

// extend renews the firing alerts that have not expired in the Alertmanager yet, and returns copies of them.
func (r *rule) extend(now time.Time, validFor time.Duration) (extended []*promrules.Alert) {
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		if a.State == promrules.StateFiring && a.ValidUntil.After(now) {
			sent := *a
			sent.ValidUntil = now.Add(validFor)
			extended = append(extended, &sent)
		}
	})
	return extended
}
