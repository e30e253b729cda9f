package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/template"

	"herringbone/rules/spec"
)

// templateTimeout bounds the expansion of the templates of all alerts of a rule.
const templateTimeout = time.Minute

var errTemplateTimeout = errors.New("expanding the templates of the rule's alerts took longer than 1 minute")

// templates expands the labels and annotations of one alerting rule during one evaluation.
type templates struct {
	*evaluation
	alert string
	// failed is a temporary error of a template's query. It fails the evaluation, because the error message would
	// otherwise become a label value, and the alert would resolve.
	failed  error
	invalid error // The last error that became the text of a label or annotation.
}

// apply returns the labels and annotations of the alert for a sample.
func (t *templates) apply(ctx context.Context, d *spec.RuleDefinition, s promql.Sample) (ls, annotations labels.Labels, err error) {
	var data any
	expand := func(text string) string {
		if !strings.Contains(text, "{{") {
			return text
		}
		if data == nil {
			data = template.AlertTemplateData(s.Metric.Map(), t.ExternalLabels.Map(), t.ExternalURL.String(), s)
		}
		result, err := t.expand(ctx, d.Metered[text], text, data)
		if err != nil {
			t.invalid = err
			return fmt.Sprintf("<error expanding template: %s>", err)
		}
		return result
	}
	// Prometheus' Eval removes these labels too. The caller finds an alert by its labels, so they have to be final.
	b := labels.NewBuilder(s.Metric).Del(labels.MetricName, model.MetricTypeLabel, model.MetricUnitLabel)
	d.LabelSet.Range(func(l labels.Label) { b.Set(l.Name, expand(l.Value)) })
	notes := labels.NewScratchBuilder(d.AnnotationSet.Len())
	d.AnnotationSet.Range(func(l labels.Label) { notes.Add(l.Name, expand(l.Value)) })
	if ctx.Err() != nil {
		t.failed = context.Cause(ctx)
	}
	return b.Set(labels.AlertName, t.alert).Labels(), notes.Labels(), t.failed
}

// expand prefers the metered version of a template, if there is one.
func (t *templates) expand(ctx context.Context, metered, text string, data any) (string, error) {
	query := func(ctx context.Context, expr string, at time.Time) (promql.Vector, error) {
		t.yield()
		v, err := t.query(ctx, expr, at)
		if Temporary(err) {
			t.failed = err
		}
		return v, err
	}
	if t.yield(); ctx.Err() != nil {
		return "", ctx.Err()
	}
	e := template.NewTemplateExpander(ctx, cmp.Or(metered, spec.TemplateVariables+text), "__alert_"+t.alert, data, model.Time(t.slot.UnixMilli()), query, t.ExternalURL, nil)
	if metered != "" {
		e.Funcs(spec.MeteredFuncs(ctx))
	}
	return e.Expand()
}
