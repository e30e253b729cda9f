package columnar

import (
	"math"
	"slices"
	"strconv"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"
)

// This file evaluates the functions that turn classic and native histograms into floats.

// nativeFunction returns the value of a function for the native histogram of a step.
type nativeFunction func(step int, h *histogram.FloatHistogram) (float64, annotations.Annotations)

// classicFunction is the same for the buckets of a classic histogram.
type classicFunction func(step int, metric labels.Labels, buckets prom.Buckets) (float64, error)

// applyTo turns a row of histograms into one of floats.
func (f nativeFunction) applyTo(r *Row) error {
	for i, h := range r.Histograms {
		if h == nil {
			continue
		}
		v, warnings := f(r.First+i, h)
		if len(warnings) > 0 {
			return errNativeAnnotation
		}
		if isAbsent(v) {
			return errLikeStale
		}
		r.Values[i] = v
	}
	r.Histograms = nil
	return nil
}

// histogramTotal makes histogram_count, histogram_sum and histogram_avg, which ignore floats.
func histogramTotal(total func(count, sum float64) float64) func(*Evaluator, *parser.Call, Sink) error {
	f := nativeFunction(func(_ int, h *histogram.FloatHistogram) (float64, annotations.Annotations) {
		return total(h.Count, h.Sum), nil
	})
	return func(e *Evaluator, n *parser.Call, out Sink) error {
		unique := distinct{}
		return e.Run(n.Args[0], func(r Row) error {
			if r.Histograms == nil {
				return nil
			}
			if err := f.applyTo(&r); err != nil {
				return err
			}
			r.Metric, r.DropName = e.Unnamed(r.Metric), true
			if err := unique.Add(r.Metric); err != nil {
				return err
			}
			return out(r)
		})
	}
}

func histogramFraction(e *Evaluator, n *parser.Call, out Sink) error {
	lower, err := e.Scalar(n.Args[0])
	if err != nil {
		return err
	}
	upper, err := e.Scalar(n.Args[1])
	if err != nil {
		return err
	}
	ofNative := func(step int, h *histogram.FloatHistogram) (float64, annotations.Annotations) {
		return prom.HistogramFraction(lower[step], upper[step], h, "", n.PosRange)
	}
	ofClassic := func(step int, _ labels.Labels, buckets prom.Buckets) (float64, error) {
		return prom.BucketFraction(lower[step], upper[step], buckets), nil
	}
	return evalBuckets(e, n.Args[2], ofNative, ofClassic, out)
}

func histogramQuantile(e *Evaluator, n *parser.Call, out Sink) error {
	quantiles, err := e.Scalar(n.Args[0])
	if err != nil {
		return err
	}
	ofNative := func(step int, h *histogram.FloatHistogram) (float64, annotations.Annotations) {
		return prom.HistogramQuantile(quantiles[step], h, "", n.PosRange)
	}
	ofClassic := func(step int, metric labels.Labels, buckets prom.Buckets) (float64, error) {
		quantile, corrected, _, minBucket, maxBucket, maxDiff := prom.BucketQuantile(quantiles[step], buckets)
		if !corrected {
			return quantile, nil
		}
		c := correction{Time: e.Grid.At(step), Histograms: 1, MinBucket: minBucket, MaxBucket: maxBucket, MaxDiff: maxDiff}
		return quantile, e.noteCorrection(n, metric, step, c)
	}
	if err := evalBuckets(e, n.Args[1], ofNative, ofClassic, out); err != nil {
		return err
	}
	for _, q := range quantiles {
		if math.IsNaN(q) || q < 0 || q > 1 {
			e.Warnings.Add(annotations.NewInvalidQuantileWarning(q, n.Args[0].PositionRange()))
		}
	}
	return nil
}

// evalBuckets applies a function to both kinds of histogram in arg. If one exists in both forms, the query falls back
// because of the identical labels.
func evalBuckets(e *Evaluator, arg parser.Expr, ofNative nativeFunction, ofClassic classicFunction, out Sink) error {
	unique := distinct{}
	put := func(r Row) error {
		r.Metric, r.DropName = e.Unnamed(r.Metric), true
		if err := unique.Add(r.Metric); err != nil {
			return err
		}
		return out(r)
	}
	rows := e.NewRows()
	defer rows.Free()
	found, err := histograms(e, arg, rows, func(r Row) error {
		if err := ofNative.applyTo(&r); err != nil {
			return err
		}
		return put(r)
	})
	if err != nil {
		return err
	}
	rows.Release()
	buffer := make([]float64, e.Grid.Steps)
	for _, h := range found {
		h.sort()
		r, err := h.row(ofClassic, buffer)
		if err != nil {
			return err
		}
		if isEmptyRow(r.Values) {
			continue
		}
		if err := put(r); err != nil {
			return err
		}
	}
	return nil
}

// classic is one classic histogram: the rows of its buckets.
type classic struct {
	metric  labels.Labels
	bounds  []float64
	buckets []Row
	span    span // Of all buckets.
}

// histograms collects the classic buckets of arg in rows, and passes the rows of native histograms to native.
func histograms(e *Evaluator, arg parser.Expr, rows *Rows, native Sink) ([]*classic, error) {
	var found []*classic
	byLabels := map[string]*classic{}
	var key []byte
	err := e.Run(arg, func(r Row) error {
		if r.Histograms != nil {
			return native(r)
		}
		text := r.Metric.Get(labels.BucketLabel)
		bound, err := strconv.ParseFloat(text, 64)
		if err != nil || math.IsNaN(bound) {
			name := ""
			if e.Options.LateNames {
				name = r.Metric.Get(labels.MetricName)
			}
			e.Warnings.Add(annotations.NewBadBucketLabelWarning(name, text, arg.PositionRange()))
			return nil
		}
		key = r.Metric.BytesWithoutLabels(key, labels.BucketLabel)
		h := byLabels[string(key)]
		if h == nil {
			h = &classic{metric: labels.NewBuilder(r.Metric).Del(labels.BucketLabel).Labels()}
			byLabels[string(key)], found = h, append(found, h)
		}
		if err := rows.Add(r); err != nil {
			return err
		}
		h.bounds, h.buckets = append(h.bounds, bound), append(h.buckets, rows.List[len(rows.List)-1])
		h.span = h.span.hull(r.span())
		return nil
	})
	return found, err
}

// sort puts buckets into the order of their bounds, which saves work at each step. Where
// two have the same bound, the engine adds them in an order that depends on where they
// stand; then they stay there.
func (h *classic) sort() {
	order := make([]int, len(h.bounds))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int {
		switch {
		case h.bounds[a] < h.bounds[b]:
			return -1
		case h.bounds[a] > h.bounds[b]:
			return 1
		}
		return 0
	})
	bounds, buckets := make([]float64, len(order)), make([]Row, len(order))
	for i, o := range order {
		bounds[i], buckets[i] = h.bounds[o], h.buckets[o]
		if i > 0 && !(bounds[i-1] < bounds[i]) { // Equal, or not a number.
			return
		}
	}
	h.bounds, h.buckets = bounds, buckets
}

// row applies f at each step of the histogram's span. values has room for all steps.
func (h *classic) row(f classicFunction, values []float64) (_ Row, err error) {
	var buckets prom.Buckets
	for i := h.span.first; i < h.span.end; i++ {
		buckets = buckets[:0]
		for k := range h.buckets {
			if count := h.buckets[k].at(i); !isAbsent(count) {
				buckets = append(buckets, prom.Bucket{UpperBound: h.bounds[k], Count: count})
			}
		}
		values[i] = absentValue
		if len(buckets) > 0 {
			if values[i], err = f(i, h.metric, buckets); err != nil {
				return Row{}, err
			}
		}
	}
	return Row{Metric: h.metric, First: h.span.first, Values: values[h.span.first:h.span.end]}, nil
}
