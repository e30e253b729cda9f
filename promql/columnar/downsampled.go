package columnar

import (
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/promql/queryable"
	"herringbone/storage/series"
)

// This file computes the rows of selectors that read aggregates. The arithmetic is in package queryable, which the
// Prometheus engine uses too.

// aggregateBytes is the memory of an aggregate with all its columns.
const aggregateBytes = 11 * 8

// loadDownsampled reads a series into w.downsampled, and into w.samples the samples that its computer starts from. It
// returns the number of raw samples and aggregates.
func (w *worker) loadDownsampled(s series.Series) (int, error) {
	d := &w.downsampled
	if err := d.Read(s.(queryable.DownsampledSeries).Series, w.choice); err != nil {
		return 0, err
	}
	if d.NeedsSamples(w.choice) {
		return 0, fallback("the downsampled data does not record all counter resets")
	}
	if queryable.RangeFunctions[w.choice.Function].Evaluate == nil {
		d.Points(&w.samples, w.choice)
	} else {
		w.samples.Reset()
		w.samples.AppendRange(&d.Samples, 0, d.Samples.Len())
	}
	return d.Samples.Len() + d.Aggregates.Len(), nil
}

// downsampledBytes returns the memory of w.downsampled.
func (w *worker) downsampledBytes() int64 {
	d := &w.downsampled
	return int64(d.Samples.Len())*pointBytes + int64(d.Aggregates.Len())*aggregateBytes
}

// downsampledReader applies a range function to series with aggregates.
type downsampledReader struct {
	raw    *windowReader
	choice *queryable.Choice
	series *queryable.Downsampled // The worker loads each series into it.
	window queryable.Window
}

// Focus implements computer.
func (r *downsampledReader) Focus(s *series.Samples) span {
	steps := r.raw.stepsOf(s.Times)
	if ends := r.series.Aggregates.Ends; len(ends) > 0 {
		steps = steps.hull(r.raw.stepsBetween(ends[0]-r.choice.Combined, ends[len(ends)-1]))
	}
	return r.raw.focusOn(steps)
}

// Compute fills values, which are absent. s comes from loadDownsampled.
func (r *downsampledReader) Compute(metric labels.Labels, s *series.Samples, values []float64) error {
	if r.series.Aggregates.Len() == 0 {
		return r.raw.Compute(metric, s, values)
	}
	r.window.Reset(r.series, r.choice)
	evaluate := queryable.RangeFunctions[r.choice.Function].Evaluate
	if evaluate == nil {
		return r.computeWidened(metric, s, values)
	}
	onlyWindowHasAggregates := len(values) == 1 && r.window.MoveTo(r.raw.Start, r.raw.Start+r.raw.Length)
	if !onlyWindowHasAggregates {
		if err := r.raw.Compute(metric, s, values); err != nil {
			return err
		}
	}
	for i := range values {
		start := r.raw.Start + int64(i)*r.raw.Step
		if !r.window.MoveTo(start, start+r.raw.Length) {
			continue // The result from raw samples is exact.
		}
		if err := r.raw.visit(int32(r.window.Len())); err != nil {
			return err
		}
		v, ok := evaluate(&r.window)
		if !ok {
			v = absentValue
		}
		values[i] = v
	}
	return nil
}

// computeWidened applies the usual function to points, and widens the windows that touch an aggregate.
func (r *downsampledReader) computeWidened(metric labels.Labels, points *series.Samples, values []float64) error {
	raw := r.raw
	dropStale(points)
	raw.times, raw.values = points.Times, points.Values
	raw.place()
	for i := range values {
		start := raw.Start + int64(i)*raw.Step
		if !r.window.MoveTo(start, start+raw.Length) {
			continue
		}
		start = r.window.WidenedStart(r.choice)
		for raw.from[i] > 0 && raw.times[raw.from[i]-1] > start {
			raw.from[i]--
			raw.widened = true
		}
	}
	defer raw.place() // The next series may have the same times, and reuse the windows.
	return raw.function(&raw.Windows, metric, values)
}
