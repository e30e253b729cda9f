package queryable

import (
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser/posrange"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/series"
)

// This file has what Prometheus' engine says where rate and increase read a metric
// that may not be a counter. The engine says it only of functions that it evaluates itself.

// lead is how far back resetHint looks for the histogram before. So much more than the
// query's range is read.
const lead = 5 * time.Minute

// keepsEmptySpans is true for remote read and federation, which return histograms as they were sent.
func (it *iterator) keepsEmptySpans() bool { return it.owner.use.Kind != Evaluated }

// AtHistogram decodes the current sample.
func (it *iterator) AtHistogram(dst *histogram.Histogram) (int64, *histogram.Histogram) {
	dst = it.samples.Histograms[it.at].DecodeInteger(dst)
	if !it.keepsEmptySpans() {
		dst.NegativeSpans, dst.PositiveSpans = series.RemoveEmptySpans(dst.NegativeSpans), series.RemoveEmptySpans(dst.PositiveSpans)
	}
	dst.CounterResetHint = it.resetHint()
	return it.AtT(), dst
}

// AtFloatHistogram returns a copy, because the engine changes what it gets.
func (it *iterator) AtFloatHistogram(dst *histogram.FloatHistogram) (int64, *histogram.FloatHistogram) {
	if dst == nil {
		dst = &histogram.FloatHistogram{}
	}
	it.float(it.at).CopyTo(dst)
	dst.CounterResetHint = it.resetHint()
	return it.AtT(), dst
}

// resetHint says of the current histogram what Prometheus' storage would: that
// it is a gauge, that it follows the one before without a counter reset, or
// that this is unknown, and then the engine compares them itself.
//
// Only that it is a gauge is taken from what was written. What came before may have been
// written or replaced since; and senders say of each histogram that there was a reset if
// they do not know the one before.
func (it *iterator) resetHint() histogram.CounterResetHint {
	if it.float(it.at).CounterResetHint == histogram.GaugeType {
		return histogram.GaugeType
	}
	if it.at == 0 || it.samples.IsStale(it.at) || it.samples.IsStale(it.at-1) {
		return histogram.UnknownCounterReset
	}
	if it.samples.Times[it.at]-it.samples.Times[it.at-1] > lead.Milliseconds() {
		return histogram.UnknownCounterReset // The same, whether or not the range reaches so far.
	}
	before, now := it.samples.Histograms[it.at-1], it.samples.Histograms[it.at]
	if before == "" || before.HasFloatCounts() != now.HasFloatCounts() {
		return histogram.UnknownCounterReset
	}
	previous := it.float(it.at - 1)
	if previous.CounterResetHint == histogram.GaugeType || IsReset(previous, it.float(it.at)) {
		return histogram.UnknownCounterReset
	}
	return histogram.NotCounterReset
}

// IsReset reports whether a counter was reset between two histograms. It compares their buckets, and ignores their hints.
func IsReset(previous, current *histogram.FloatHistogram) bool {
	if grown(previous, current) {
		return false
	}
	withoutHint := *current
	withoutHint.CounterResetHint = histogram.UnknownCounterReset
	return withoutHint.DetectReset(previous)
}

// grown reports whether two histograms have the same buckets and none has fewer observations
// than before. Then there was no reset, and DetectReset, which also compares different buckets and
// takes a third of a query's time, need not be asked.
func grown(previous, current *histogram.FloatHistogram) bool {
	return previous.Schema == current.Schema && previous.ZeroThreshold == current.ZeroThreshold &&
		previous.Count <= current.Count && previous.ZeroCount <= current.ZeroCount &&
		slices.Equal(previous.PositiveSpans, current.PositiveSpans) && slices.Equal(previous.NegativeSpans, current.NegativeSpans) &&
		slices.Equal(previous.CustomValues, current.CustomValues) &&
		noneLess(previous.PositiveBuckets, current.PositiveBuckets) && noneLess(previous.NegativeBuckets, current.NegativeBuckets)
}

func noneLess(previous, current []float64) bool {
	if len(previous) != len(current) {
		return false
	}
	for i, v := range current {
		if !(previous[i] <= v) { // Also if one is not a number.
			return false
		}
	}
	return true
}

// float returns sample i as floats, to be read only. The versions of two
// neighbours are kept, so that walking on converts each once.
func (it *iterator) float(i int) *histogram.FloatHistogram {
	v := &it.floats[i%2]
	if !v.valid || v.of != i {
		v.h.KeepEmptySpans = it.keepsEmptySpans()
		v.h.Decode(it.samples.Histograms[i])
		v.valid, v.of = true, i
	}
	return &v.h.FloatHistogram
}

// Doubt returns the info about a metric that is read by the expression at a position; nil if
// it looks like a counter. typed says that metrics have their type in a label; without it the
// name tells.
func Doubt(metric labels.Labels, typed bool, at posrange.PositionRange) error {
	name := metric.Get(labels.MetricName)
	if name == "" {
		return nil
	}
	if typed {
		kind := metric.Get(model.MetricTypeLabel)
		if kind == string(model.MetricTypeCounter) || kind == string(model.MetricTypeHistogram) {
			return nil
		}
		return annotations.NewPossibleNonCounterLabelInfo(name, kind, at)
	}
	for _, suffix := range []string{"_total", "_sum", "_count", "_bucket"} {
		if strings.HasSuffix(name, suffix) {
			return nil
		}
	}
	return annotations.NewPossibleNonCounterInfo(name, at)
}
