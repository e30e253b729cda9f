package remote

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/prometheus/otlptranslator"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/storage/remote/otlptranslator/prometheusremotewrite"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"

	"herringbone/storage/series"
)

// This file removes the data points that cannot be stored before Prometheus' converter sees them. The converter abandons
// a metric at its first bad point, and does not say how many points it has left out.

// maxAttributes limits the attributes of one resource, scope or data point. Building labels takes quadratic time.
const maxAttributes = 1000

// maxLabelText limits the text that one resource, scope, metric, data point or exemplar adds to labels. The converter
// copies that text several times, and panics on a label of 16 MiB.
const maxLabelText = 1 << 20

// wrongUnitBefore is 1970-03-01 in milliseconds. A current timestamp that is read in too fine a unit is earlier.
const wrongUnitBefore = 59 * series.DayMillis

const deltaRemedy = "delta temporality is not enabled; set OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE=cumulative in the sender, " +
	"or enable the feature flags otlp-native-delta-ingestion and use-start-timestamps, or else otlp-deltatocumulative"

// fault is the reason for rejecting a data point. The zero value is no fault.
type fault struct {
	reason  series.Reason
	message string
}

// filterResource removes the bad data points of a resource, and lists the others in c.points. It also identifies the sender.
// The result has an element for each metric that is left.
func (c *otlpConversion) filterResource(rm pmetric.ResourceMetrics, unfiltered plainQueue) plainQueue {
	ofResource := checkSize("the resource", rm.Resource().Attributes())
	var sender otlpSender
	if ofResource.reason == "" {
		if !c.promotesAll { // Otherwise the attributes already tell senders apart.
			deriveInstance(rm.Resource().Attributes())
		}
		sender = senderOf(rm.Resource().Attributes())
	}
	filtered := unfiltered[:0] // Writing never overtakes reading.
	rm.ScopeMetrics().RemoveIf(func(sm pmetric.ScopeMetrics) bool {
		inherited, starts := ofResource, sender.startKind(sm.Scope().Name())
		if inherited.reason == "" {
			inherited = checkSize("the scope", sm.Scope().Attributes(), sm.Scope().Name(), sm.Scope().Version(), sm.SchemaUrl())
		}
		sm.Metrics().RemoveIf(func(m pmetric.Metric) bool {
			before := len(c.points)
			f := metricFilter{otlpConversion: c, metric: m, sender: sender, starts: starts, fault: inherited}
			plain := unfiltered.pop()
			if f.filter(); plain != nil {
				plain.points = slices.DeleteFunc(plain.points, func(p plainPoint) bool { return !f.list(p.time, f.fault, f.plainSamples(plain, &p)) })
			}
			isEmpty := len(c.points) == before
			if !isEmpty {
				filtered = append(filtered, plain)
			}
			return isEmpty
		})
		return sm.Metrics().Len() == 0
	})
	return filtered
}

// checkSize checks attributes, and other texts of their owner that can become labels.
func checkSize(owner string, attributes pcommon.Map, texts ...string) fault {
	if n := attributes.Len(); n > maxAttributes {
		return fault{series.ReasonLabels, fmt.Sprintf("%s has %d attributes; the limit is %d", owner, n, maxAttributes)}
	}
	size := 0
	for _, text := range texts {
		size += len(text)
	}
	for name, v := range attributes.All() {
		size += len(name) + textSize(v, 1)
	}
	if size > maxLabelText {
		return fault{series.ReasonLabels, fmt.Sprintf("the labels of %s can take %d bytes; the limit is %d", owner, size, maxLabelText)}
	}
	return fault{}
}

// textSize is an upper bound for the length of v as a label value, if each byte of a string becomes perByte bytes.
func textSize(v pcommon.Value, perByte int) int {
	const escaped = len(`\u0000`) // Arrays and maps become JSON.
	size := 32                    // A number, or punctuation.
	switch v.Type() {
	case pcommon.ValueTypeStr:
		size += perByte * len(v.Str())
	case pcommon.ValueTypeBytes:
		size += 2 * v.Bytes().Len()
	case pcommon.ValueTypeSlice:
		for _, element := range v.Slice().All() {
			size += textSize(element, escaped)
		}
	case pcommon.ValueTypeMap:
		for name, element := range v.Map().All() {
			size += escaped*len(name) + textSize(element, escaped)
		}
	}
	return size
}

// metricFilter filters the data points of one metric.
type metricFilter struct {
	*otlpConversion
	metric     pmetric.Metric
	sender     otlpSender
	starts     startKind
	fault      fault // Of all its points.
	delta      bool  // Its points are to be summed up.
	cumulative bool  // As it was sent.
}

func (f *metricFilter) filter() {
	f.checkName()
	switch m := f.metric; m.Type() {
	case pmetric.MetricTypeGauge:
		m.Gauge().DataPoints().RemoveIf(func(p pmetric.NumberDataPoint) bool { return !f.keepNumber(p) })
	case pmetric.MetricTypeSum:
		f.checkTemporality(m.Sum())
		m.Sum().DataPoints().RemoveIf(func(p pmetric.NumberDataPoint) bool {
			f.filterExemplars(p.Exemplars())
			return !f.keepNumber(p)
		})
	case pmetric.MetricTypeHistogram:
		f.checkTemporality(m.Histogram())
		m.Histogram().DataPoints().RemoveIf(func(p pmetric.HistogramDataPoint) bool {
			f.filterExemplars(p.Exemplars())
			return !f.keep(p.Timestamp(), p.Attributes(), f.histogramSamples(min(p.ExplicitBounds().Len(), p.BucketCounts().Len()), p.ExplicitBounds().At, p.HasSum()))
		})
	case pmetric.MetricTypeExponentialHistogram:
		f.checkTemporality(m.ExponentialHistogram())
		m.ExponentialHistogram().DataPoints().RemoveIf(func(p pmetric.ExponentialHistogramDataPoint) bool {
			if err := checkExponential(p); err != nil {
				f.reject(series.ReasonHistogram, err.Error)
				return true
			}
			setDefaultZeroThreshold(p)
			f.filterExemplars(p.Exemplars())
			return !f.keep(p.Timestamp(), p.Attributes(), 1)
		})
	case pmetric.MetricTypeSummary:
		f.cumulative = true
		m.Summary().DataPoints().RemoveIf(func(p pmetric.SummaryDataPoint) bool {
			return !f.keep(p.Timestamp(), p.Attributes(), 2+p.QuantileValues().Len()) // With _sum and _count.
		})
	}
}

// checkExponential checks the scale and the bucket indexes of p. Extreme indexes overflow in Prometheus' histogram arithmetic.
func checkExponential(p pmetric.ExponentialHistogramDataPoint) error {
	if p.Scale() < histogram.ExponentialSchemaMin {
		return fmt.Errorf("scale %d is below the minimum of %d", p.Scale(), histogram.ExponentialSchemaMin)
	}
	// The buckets from the smallest float64, 2^-1074, to the one for infinity, above 2^1024.
	lowest := math.Floor(math.Ldexp(-1074, int(p.Scale()))) - 1
	highest := min(math.Ldexp(1024, int(p.Scale())), math.MaxInt32)
	for _, b := range [...]pmetric.ExponentialHistogramDataPointBuckets{p.Positive(), p.Negative()} {
		first, n := int64(b.Offset()), int64(b.BucketCounts().Len())
		if last := first + n - 1; n > 0 && (float64(first) < lowest || float64(last) > highest) {
			return fmt.Errorf("bucket indexes %d to %d are outside the float64 range at scale %d", first, last, p.Scale())
		}
	}
	return nil
}

// defaultZeroThreshold is the threshold of every exponential histogram that a release up to 0.11.0 has stored.
const defaultZeroThreshold = 1e-128

// maxNominalThreshold is the default of Prometheus' client libraries. Like 0, it only means that the sender has chosen no threshold.
const maxNominalThreshold = 0x1p-128

// setDefaultZeroThreshold gives p a threshold if its sender has chosen none, unless the zero bucket would then overlap another.
// Prometheus stores what was sent instead. But PromQL reads a falling threshold as a counter reset, so rate() would count all earlier
// observations again wherever a stored series continues with 0, or on a node that has not been upgraded yet.
func setDefaultZeroThreshold(p pmetric.ExponentialHistogramDataPoint) {
	overlaps := func(b pmetric.ExponentialHistogramDataPointBuckets) bool {
		lowerBound := math.Exp2(math.Ldexp(float64(b.Offset()), -int(p.Scale())))
		return b.BucketCounts().Len() > 0 && lowerBound < defaultZeroThreshold
	}
	isNominal := p.ZeroThreshold() >= 0 && p.ZeroThreshold() <= maxNominalThreshold
	if isNominal && !overlaps(p.Positive()) && !overlaps(p.Negative()) {
		p.SetZeroThreshold(defaultZeroThreshold)
	}
}

// plainSamples is the number of samples that the converter makes of p.
func (f *metricFilter) plainSamples(m *plainMetric, p *plainPoint) int {
	if !m.isHistogram {
		return 1
	}
	return f.histogramSamples(min(p.bounds.len(), p.counts.len())/8, func(i int) float64 { return m.bound(p, i) }, p.hasValue)
}

// histogramSamples is the number of samples that the converter makes of a data point with so many buckets that have a bound.
func (f *metricFilter) histogramSamples(bounded int, bound func(int) float64, hasSum bool) int {
	if f.settings.ConvertHistogramsToNHCB {
		return 1
	}
	n := 2 // For _count and the +Inf bucket, which an explicit bound does not repeat.
	for i := range bounded {
		if !math.IsInf(bound(i), 1) {
			n++
		}
	}
	if hasSum {
		n++
	}
	return n
}

func (f *metricFilter) checkName() {
	if size := len(f.metric.Name()) + len(f.metric.Unit()); size > maxLabelText {
		f.fault = fault{series.ReasonLabels, fmt.Sprintf("the name and unit have %d bytes; the limit is %d", size, maxLabelText)}
		return
	}
	if hasAlphanumeric(f.metric.Name()) {
		return
	}
	namer := otlptranslator.MetricNamer{WithMetricSuffixes: f.settings.AddMetricSuffixes, UTF8Allowed: f.settings.AllowUTF8}
	if _, err := namer.Build(prometheusremotewrite.TranslatorMetricFromOtelMetric(f.metric)); err != nil {
		f.fault = fault{series.ReasonUntranslated, err.Error()}
	}
}

// hasAlphanumeric reports whether name has an ASCII letter or digit. Such a name survives every translation.
func hasAlphanumeric(name string) bool {
	for i := range len(name) {
		if c := name[i]; c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' {
			return true
		}
	}
	return false
}

type aggregation interface {
	AggregationTemporality() pmetric.AggregationTemporality
	SetAggregationTemporality(pmetric.AggregationTemporality)
}

func (f *metricFilter) checkTemporality(a aggregation) {
	switch t := a.AggregationTemporality(); {
	case t == pmetric.AggregationTemporalityCumulative:
		f.cumulative = true
	case t != pmetric.AggregationTemporalityDelta:
		f.fault = fault{series.ReasonUntranslated, "the aggregation temporality is neither cumulative nor delta"}
	case f.deltas != nil:
		f.delta = true
		a.SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
	case !f.settings.AllowDeltaTemporality:
		f.fault = fault{series.ReasonUntranslated, deltaRemedy}
	}
}

func (f *metricFilter) filterExemplars(list pmetric.ExemplarSlice) {
	list.RemoveIf(func(e pmetric.Exemplar) bool {
		if checkSize("an exemplar", e.FilteredAttributes()).reason != "" {
			e.FilteredAttributes().Clear() // The converter omits them above 128 characters, but only after building them.
		}
		empty := e.ValueType() == pmetric.ExemplarValueTypeEmpty
		if empty {
			f.decoder.setAside.RejectMetric(series.ReasonExemplar, f.metric.Name(), 1, func() string { return fmt.Sprintf("metric %.100q: an exemplar has no value", f.metric.Name()) })
		}
		return empty
	})
}

// keepNumber is keep for a gauge or a sum. The converter would store a missing value as 0.
func (f *metricFilter) keepNumber(p pmetric.NumberDataPoint) bool {
	if p.ValueType() == pmetric.NumberDataPointValueTypeEmpty && !p.Flags().NoRecordedValue() {
		f.reject(series.ReasonUntranslated, func() string { return "a data point has no value" })
		return false
	}
	return f.keep(p.Timestamp(), p.Attributes(), 1)
}

// keep lists a data point that will become the given number of samples, or rejects it.
func (f *metricFilter) keep(at pcommon.Timestamp, attributes pcommon.Map, samples int) bool {
	bad := f.fault
	if bad.reason == "" {
		bad = f.checkAttributes(attributes)
	}
	if !f.list(at, bad, samples) {
		return false
	}
	f.sender.exportClashes(attributes)
	return true
}

// list is the part of keep that does not look at attributes.
func (f *metricFilter) list(at pcommon.Timestamp, bad fault, samples int) bool {
	switch ms := int64(at / 1e6); {
	case bad.reason != "":
		f.reject(bad.reason, func() string { return bad.message })
	case ms < wrongUnitBefore:
		f.reject(series.ReasonTime, func() string { return fmt.Sprintf("time_unix_nano %d is missing or not in nanoseconds", uint64(at)) })
	case ms > f.decoder.maxTime || at > math.MaxInt64:
		f.decoder.sawFuture = true
		f.reject(series.ReasonFuture, func() string {
			return fmt.Sprintf("timestamp %s is more than %v in the future", time.UnixMilli(ms).UTC().Format(time.RFC3339), f.decoder.ahead)
		})
	default:
		point := otlpPoint{time: int64(at), samples: int32(samples), delta: f.delta}
		if f.cumulative {
			point.start = f.starts
		}
		f.points = append(f.points, point)
		return true
	}
	return false
}

func (f *metricFilter) checkAttributes(attributes pcommon.Map) (bad fault) {
	if bad = checkSize("a data point", attributes); bad.reason != "" || f.settings.AllowUTF8 {
		return bad
	}
	attributes.Range(func(name string, _ pcommon.Value) bool {
		if !hasAlphanumeric(name) {
			bad = fault{series.ReasonLabels, fmt.Sprintf("attribute name %.100q cannot be translated to a label name", name)}
		}
		return bad.reason == ""
	})
	return bad
}

func (f *metricFilter) reject(reason series.Reason, message func() string) {
	f.filtered++
	f.decoder.setAside.RejectMetric(reason, f.metric.Name(), 1, func() string { return fmt.Sprintf("metric %.100q: %s", f.metric.Name(), message()) })
}
