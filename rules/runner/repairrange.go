package runner

import (
	"context"
	"errors"
	"fmt"
	"sort"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// This file repairs one rule, with one range query from the first slot to the rule's latest one.
//
// The replaced slots always reach up to the latest one, and each series is replaced in one write. A corrected result is
// therefore never followed by one that has seen fewer samples, which for a recorded counter would look like a reset.
//
// A repair can add series and overwrite values, but cannot remove a sample. If a slot shows a series that the new result lacks, such
// as a pod that was replaced meanwhile, a sum over both would count twice. That slot keeps its first result, and so do all earlier ones.

// maxRepairBatch is the number of samples at which a repair writes the series that it has collected.
const maxRepairBatch = 50_000

// rangeRepair is the state of one repair. Its slots are numbered from 0.
type rangeRepair struct {
	*Runner
	task       *task
	evaluation *evaluation
	first      time.Time
	slots      int
}

// evalRepair writes the results itself, while the query's memory is still reserved.
func (r *Runner) evalRepair(ctx context.Context, t *task, e *evaluation) (promql.Vector, error) {
	r.state.Lock()
	t.until = t.state.Last
	r.state.Unlock()
	lostUntil, err := r.inputsLostUntil(ctx, t.state, e.Settings)
	if err != nil {
		return nil, err
	}
	p := &rangeRepair{Runner: r, task: t, evaluation: e, first: t.slot}
	if !p.first.After(lostUntil) {
		t.keptUntil = earlier(r.schedule.AtOrBefore(lostUntil), t.until)
		t.keptBecause = keptInputsLost
		p.first = r.schedule.After(t.keptUntil)
	}
	if p.first.After(t.until) {
		return nil, nil
	}
	p.slots = int(t.until.Sub(p.first)/r.schedule.Interval) + 1

	visible := map[string][]bool{} // By series and slot.
	err = p.query(ctx, outputSelector(t.rule.RuleDefinition), func(stored promql.Matrix) error {
		for i := range stored {
			visible[string(stored[i].Metric.Bytes(nil))] = p.slotsOf(&stored[i])
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	err = p.query(ctx, t.rule.Text, func(result promql.Matrix) error {
		if p.overtaken() {
			return errOutdated
		}
		return p.replace(ctx, result, visible)
	})
	t.outdated = errors.Is(err, errOutdated)
	if t.outdated { // That is not a failure of the rule.
		return nil, nil
	}
	return nil, err
}

var errOutdated = errors.New("the result of the repair is outdated")

// overtaken reports whether a later slot may have been evaluated before the repair's query ended. If not, all later slots see at
// least the samples that the repair has seen.
func (p *rangeRepair) overtaken() bool {
	p.state.Lock()
	defer p.state.Unlock()
	st := p.task.state
	return st.live.busy || st.catchUp.busy || !st.Last.Equal(p.task.until)
}

// outputSelector selects the series of a recording rule. It can also match those of another rule with the same name, which prevents
// repairs.
func outputSelector(d *spec.RuleDefinition) string {
	matchers := []*labels.Matcher{{Type: labels.MatchEqual, Name: labels.MetricName, Value: d.Record}}
	d.LabelSet.Range(func(l labels.Label) {
		matchers = append(matchers, &labels.Matcher{Type: labels.MatchEqual, Name: l.Name, Value: l.Value})
	})
	return (&parser.VectorSelector{LabelMatchers: matchers}).String()
}

func (p *rangeRepair) slot(i int) time.Time {
	return p.first.Add(time.Duration(i) * p.schedule.Interval)
}

// queryTime returns the time of a slot's samples.
func (p *rangeRepair) queryTime(i int) time.Time { return p.slot(i).Add(-p.schedule.Offset) }

func (p *rangeRepair) query(ctx context.Context, expr string, use func(promql.Matrix) error) error {
	return p.env.Engine()(ctx, p.group.Tenant, expr, p.queryTime(0), p.queryTime(p.slots-1), p.schedule.Interval, func(v parser.Value, _ annotations.Annotations) error {
		matrix, ok := v.(promql.Matrix)
		if !ok {
			return fmt.Errorf("range query returned a %s", v.Type())
		}
		return use(matrix)
	})
}

// slotsOf returns for each slot whether a series has a sample there.
func (p *rangeRepair) slotsOf(s *promql.Series) []bool {
	present := make([]bool, p.slots)
	start, step := p.queryTime(0).UnixMilli(), p.schedule.Interval.Milliseconds()
	for _, f := range s.Floats {
		present[(f.T-start)/step] = true
	}
	for _, h := range s.Histograms {
		present[(h.T-start)/step] = true
	}
	return present
}

// replace writes the slots of a result that follow the last one which must be kept.
func (p *rangeRepair) replace(ctx context.Context, result promql.Matrix, visible map[string][]bool) error {
	names, err := p.recordedLabels(ctx, result)
	if err != nil {
		return err
	}
	present := make(map[string][]bool, len(result))
	for i := range result {
		present[string(names[i].Bytes(nil))] = p.slotsOf(&result[i])
	}
	from := p.lastKept(present, visible) + 1
	if from > 0 {
		p.task.keptUntil = p.slot(from - 1)
		p.task.keptBecause = keptExtraSeries
	}
	batch := series.Batch{Origin: series.OriginRule}
	for i := range result {
		shown := visible[string(names[i].Bytes(nil))]
		endedByLiveLane := shown != nil && shown[p.slots-1]
		p.addSeries(&batch, names[i], &result[i], from, endedByLiveLane)
		if len(batch.Samples)+len(batch.Histograms) >= maxRepairBatch {
			if err := p.write(ctx, &batch, from); err != nil {
				return err
			}
			batch = series.Batch{Origin: series.OriginRule}
		}
	}
	return p.write(ctx, &batch, from)
}

// recordedLabels returns the labels under which the rule records each series of a result. It fails if two get the same ones.
func (p *rangeRepair) recordedLabels(ctx context.Context, result promql.Matrix) ([]labels.Labels, error) {
	all := make(promql.Vector, len(result))
	for i := range result {
		all[i].Metric = result[i].Metric
	}
	e := *p.evaluation
	e.query, e.limit = constant(all), 0 // lastKept applies the limit to each slot.
	recorded, err := p.task.rule.eval(ctx, &e)
	names := make([]labels.Labels, len(recorded))
	for i := range recorded {
		names[i] = recorded[i].Metric
	}
	return names, err
}

// lastKept returns the last slot that shows a series which the new result lacks, or whose new result exceeds the group's limit.
// Without one, it returns -1.
func (p *rangeRepair) lastKept(present, visible map[string][]bool) int {
	last := -1
	for key, slots := range visible {
		replacement := present[key]
		for i := len(slots) - 1; i > last; i-- {
			if slots[i] && (replacement == nil || !replacement[i]) {
				last = i
			}
		}
	}
	if p.group.Limit <= 0 {
		return last
	}
	for i := p.slots - 1; i > last; i-- {
		count := 0
		for _, slots := range present {
			if slots[i] {
				count++
			}
		}
		if count > p.group.Limit {
			last = i
		}
	}
	return last
}

// addSeries appends the samples of a series from a slot on, and a staleness marker wherever it disappears. The live lane does not
// know a series that the repair has added, so that one also gets a marker after the last slot. A marker never replaces a value.
func (p *rangeRepair) addSeries(b *series.Batch, name labels.Labels, s *promql.Series, from int, endedByLiveLane bool) {
	samplesBefore, histogramsBefore := len(b.Samples), len(b.Histograms)
	start := p.queryTime(from).UnixMilli()
	floats := s.Floats[sort.Search(len(s.Floats), func(i int) bool { return s.Floats[i].T >= start }):]
	histograms := s.Histograms[sort.Search(len(s.Histograms), func(i int) bool { return s.Histograms[i].T >= start }):]
	inPreviousSlot := false
	for i := from; i <= p.slots; i++ {
		t, inThisSlot := p.queryTime(i).UnixMilli(), true
		switch {
		case len(floats) > 0 && floats[0].T == t:
			b.Samples, floats = append(b.Samples, series.Sample{T: t, V: floats[0].F}), floats[1:]
		case len(histograms) > 0 && histograms[0].T == t:
			b.Histograms, histograms = append(b.Histograms, series.Histogram{T: t, FH: histograms[0].H.Copy()}), histograms[1:]
		default:
			inThisSlot = false
		}
		seriesEnds := inPreviousSlot && !inThisSlot
		hasMarker := i >= p.slots && endedByLiveLane
		if seriesEnds && !hasMarker {
			b.Samples = append(b.Samples, series.Sample{T: t, V: StaleMarker})
		}
		inPreviousSlot = inThisSlot
	}
	entry := series.Entry{Samples: int32(len(b.Samples) - samplesBefore), Histograms: int32(len(b.Histograms) - histogramsBefore)}
	if entry.Samples+entry.Histograms > 0 {
		entry.Key = series.AppendKey(nil, name)
		b.Entries = append(b.Entries, entry)
	}
}

// write checks the inputs again, because they can have been removed since the query began. The next attempt then starts later.
func (p *rangeRepair) write(ctx context.Context, b *series.Batch, from int) error {
	if len(b.Entries) == 0 {
		return nil
	}
	lostUntil, err := p.inputsLostUntil(ctx, p.task.state, p.evaluation.Settings)
	if err != nil {
		return err
	}
	if !p.slot(from).After(lostUntil) {
		return errOutdated
	}
	ctx, cancel := context.WithTimeout(ctx, WriteTimeout)
	defer cancel()
	written, err := store(ctx, p.host, p.env.RepairSink, p.group, b)
	_, rejection := rejections(&written)
	return errors.Join(classifyWrite(err), rejection)
}
