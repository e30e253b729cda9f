package runner

import (
	"cmp"
	"math"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/promql"

	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// maxBatchSeries is the size at which output is written without waiting for the rest of the group.
const maxBatchSeries = 10_000

var StaleMarker = math.Float64frombits(value.StaleNaN)

// output collects the samples of several rules, so that they share one write.
type output struct {
	batch   series.Batch
	results []result
	metrics map[string]bool
}

// result is the set of series that a rule has added to an output.
type result struct {
	rule   *rule
	series seriesSet
}

func newOutput() *output {
	return &output{batch: series.Batch{Origin: series.OriginRule}, metrics: map[string]bool{}}
}

// add appends the samples of a rule, and staleness markers for its series that have disappeared.
func (o *output) add(r *rule, v promql.Vector, t int64) {
	current := seriesOf(v)
	for i := range v {
		o.append(v[i].Metric, t, &v[i])
	}
	o.markStale(r.written, current, t)
	if len(v) > 0 && r.Metadata != nil {
		o.describe(r)
	}
	o.results = append(o.results, result{r, current})
	for _, name := range r.Metrics() {
		o.metrics[name] = true
	}
}

// describe adds the metadata block of a recording rule. A backfill adds many evaluations of one rule to a batch.
func (o *output) describe(r *rule) {
	kind := cmp.Or(r.Metadata.Type, model.MetricTypeUnknown)
	m := series.Metadata{Metric: r.Record, Type: string(kind), Help: r.Metadata.Help, Unit: r.Metadata.Unit}
	if !slices.Contains(o.batch.Metadata, m) {
		o.batch.Metadata = append(o.batch.Metadata, m)
	}
}

func (o *output) markStale(before, current seriesSet, t int64) {
	for key, ls := range before {
		if _, found := current[key]; !found {
			o.append(ls, t, &promql.Sample{F: StaleMarker})
		}
	}
}

func (o *output) append(ls labels.Labels, t int64, s *promql.Sample) {
	entry := series.Entry{Key: series.AppendKey(nil, ls)}
	if s.H != nil {
		entry.Histograms, o.batch.Histograms = 1, append(o.batch.Histograms, series.Histogram{T: t, FH: s.H})
	} else {
		entry.Samples, o.batch.Samples = 1, append(o.batch.Samples, series.Sample{T: t, V: s.F})
	}
	o.batch.Entries = append(o.batch.Entries, entry)
}

// blocks reports whether the output has to be written before a rule is evaluated.
func (o *output) blocks(r *spec.RuleDefinition) bool {
	return len(o.batch.Entries) >= maxBatchSeries || len(o.metrics) > 0 && r.Reads(func(name string) bool { return o.metrics[name] })
}

// settle tells the rules the outcome of the write.
func (o *output) settle(written *series.Written, err error) {
	attributed := 0
	for _, n := range written.RejectedOf {
		attributed += n
	}
	rejected, rejection := rejections(written)
	for _, res := range o.results {
		r := res.rule
		if err != nil {
			if len(res.series)+len(r.written) > 0 {
				r.err = err
			}
			continue
		}
		r.written = res.series
		if len(res.series) > 0 && (attributed < rejected || slices.ContainsFunc(r.Metrics(), func(name string) bool { return written.RejectedOf[name] > 0 })) {
			r.err = rejection
		}
	}
}

// rejections returns how many samples were rejected, and an error if any were.
func rejections(w *series.Written) (n int, err error) {
	for _, r := range w.Rejected {
		n += r.Count
	}
	if n == 0 {
		return 0, nil
	}
	return n, series.Errorf(series.ErrInvalid, "rejected samples: %d, for example: %s", n, w.Rejected[0].Example)
}
