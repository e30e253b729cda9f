package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/internal/work"
	"herringbone/rules/spec"
	"herringbone/storage/aggregate"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// maxReplayAttempts is how often a replay tries a query that has a temporary error, over about 15 seconds.
const maxReplayAttempts = 7

// chunk is what a replay has read for consecutive slots.
type chunk struct {
	first       time.Time
	slots       int
	result      promql.Matrix
	failure     error // Of the query of a single slot. It is the rule's failure.
	approximate error // The result is approximate, or the live history has lost its raw samples.

	compared bool
	// The raw samples of the live history. A failure writes no staleness marker, so the lookback would invent states.
	records, otherVersions, alerts promql.Matrix
}

// readChunk returns an error unless it has a result, or knows which slot fails.
func (r *replayer) readChunk(ctx context.Context, first time.Time, n int) (*chunk, error) {
	c, sc := &chunk{first: first, slots: n}, r.schedule
	start, end, step := first.Add(-sc.Offset), r.slot(first, n-1).Add(-sc.Offset), sc.Interval
	if n == 1 {
		step = 0
	}
	r.chunkBytes = 0
	var err error
	c.result, err = r.read(ctx, c, r.rule.Text, start, end, step)
	if isRuleFailure := n == 1 && !endsReplay(err) && !errors.Is(err, aggregate.ErrSamplesDropped); isRuleFailure {
		c.failure, err = err, nil
	}
	if err != nil || !r.Compare || c.approximate != nil {
		return c, err
	}
	err = r.readLive(ctx, c, end)
	if errors.Is(err, aggregate.ErrSamplesDropped) {
		c.approximate, c.records, c.otherVersions, err = errors.New("the live history has only downsampled data"), nil, nil, nil
	}
	return c, err
}

// readLive reads the records first, because the ALERTS of a slot are stored before its record.
func (r *replayer) readLive(ctx context.Context, c *chunk, end time.Time) error {
	raw := func(metric string, matchers ...*labels.Matcher) (promql.Matrix, error) {
		selector := &parser.VectorSelector{Name: metric, LabelMatchers: matchers}
		window := &parser.MatrixSelector{VectorSelector: selector, Range: time.Duration(c.slots) * r.schedule.Interval}
		return r.read(ctx, c, window.String(), end, end, 0)
	}
	records, err := raw(series.RuleResultMetric, &labels.Matcher{Name: series.RuleIDLabel, Value: RuleID(r.Group, r.rule.RuleDefinition)})
	if err != nil {
		return err
	}
	for _, s := range records {
		if s.Metric.Get(series.RuleVersionLabel) == r.version {
			c.records = append(c.records, s)
		} else {
			c.otherVersions = append(c.otherVersions, s)
		}
	}
	c.alerts, err = raw(series.AlertsMetric, append(constantLabels(r.rule.RuleDefinition), &labels.Matcher{Name: labels.AlertName, Value: r.rule.Alert})...)
	c.compared = err == nil
	return err
}

// constantLabels returns matchers for the labels that all ALERTS of a rule have.
func constantLabels(d *spec.RuleDefinition) (matchers []*labels.Matcher) {
	d.LabelSet.Range(func(l labels.Label) {
		if overwritten := l.Name == labels.AlertName || l.Name == alertStateLabel; !overwritten && !strings.Contains(l.Value, "{{") {
			matchers = append(matchers, &labels.Matcher{Name: l.Name, Value: l.Value})
		}
	})
	return matchers
}

// read returns a copy of a query's result. Using it during the query would hold a query slot, for which a template may wait.
func (r *replayer) read(ctx context.Context, c *chunk, expr string, start, end time.Time, step time.Duration) (m promql.Matrix, err error) {
	use := func(v parser.Value, warnings annotations.Annotations) error {
		for _, w := range warnings {
			if errors.Is(w, aggregate.ErrApproximate) {
				c.approximate = w
			}
		}
		m = asMatrix(v)
		r.chunkBytes += matrixCost(m)
		if err := r.reserve(); err != nil {
			return err
		}
		m = cloneMatrix(m)
		return nil
	}
	worthRepeating := func(err error) bool { return r.worthRepeating(err) && (c.slots == 1 || !timedOut(err)) } // Otherwise it is halved.
	err = retry(ctx, worthRepeating, func() error { return r.engine(ctx, r.Group.Tenant, expr, start, end, step, use) })
	if err != nil {
		return nil, err
	}
	if err := r.host.CheckTenant(ctx, r.Group); err != nil {
		return nil, fmt.Errorf("%w: %w", errReplayTenant, err)
	}
	return m, nil
}

var errReplayTenant = errors.New("check the tenant")

// needsDropped reports whether the query of a slot is refused. Raw samples are dropped oldest first, so the earlier slots are
// then taken to be refused too, which saves a query for each.
func (r *replayer) needsDropped(ctx context.Context, slot time.Time) bool {
	at := slot.Add(-r.schedule.Offset)
	_, err := r.read(ctx, &chunk{slots: 1}, r.rule.Text, at, at, 0)
	return errors.Is(err, aggregate.ErrSamplesDropped)
}

// endsReplay reports whether the error of a single slot says nothing about the rule.
func endsReplay(err error) bool {
	return Temporary(err) || errors.Is(err, queries.ErrBlocked) || errors.Is(err, errReplayMemory) || errors.Is(err, errReplayTenant)
}

// smallerMayWork reports whether the halves of a failed chunk are worth trying.
func smallerMayWork(ctx context.Context, err error) bool {
	return ctx.Err() == nil && (!endsReplay(err) || timedOut(err) || errors.Is(err, errReplayMemory))
}

func (r *replayer) worthRepeating(err error) bool {
	return Temporary(err) && (!r.isCheck || !timedOut(err))
}

// retry repeats f while it fails with an error that is worth it.
func retry(ctx context.Context, worthIt func(error) bool, f func() error) error {
	for attempt := 0; ; attempt++ {
		err := f()
		if err == nil || attempt+1 == maxReplayAttempts || !worthIt(err) || work.Sleep(ctx, minRetryPause<<attempt) != nil {
			return err
		}
	}
}

// asMatrix gives the result of an instant query the form of a range query's.
func asMatrix(v parser.Value) (m promql.Matrix) {
	switch v := v.(type) {
	case promql.Matrix:
		return v
	case promql.Scalar:
		return promql.Matrix{{Floats: []promql.FPoint{{T: v.T, F: v.V}}}}
	case promql.Vector:
		for _, s := range v {
			if s.H != nil {
				m = append(m, promql.Series{Metric: s.Metric, Histograms: []promql.HPoint{{T: s.T, H: s.H}}})
			} else {
				m = append(m, promql.Series{Metric: s.Metric, Floats: []promql.FPoint{{T: s.T, F: s.F}}})
			}
		}
	}
	return m
}

func matrixCost(m promql.Matrix) (n int64) {
	const pointBytes = 16
	for i := range m {
		n += seriesCost(m[i].Metric) + pointBytes*int64(len(m[i].Floats)+len(m[i].Histograms))
		for _, p := range m[i].Histograms {
			n += int64(p.H.Size())
		}
	}
	return n
}

func cloneMatrix(m promql.Matrix) promql.Matrix {
	m = slices.Clone(m)
	for i := range m {
		s := &m[i]
		s.Floats, s.Histograms = slices.Clone(s.Floats), slices.Clone(s.Histograms)
		for j := range s.Histograms {
			s.Histograms[j].H = s.Histograms[j].H.Copy()
		}
	}
	return m
}
