package remote

import (
	"encoding/hex"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/prometheus/prometheus/model/exemplar"
	"github.com/prometheus/prometheus/model/value"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"

	"herringbone/storage/series"
)

// This file adds gauges, sums and explicit histograms to the batch without Prometheus' converter, which builds a new label
// set for every sample. The batch must be the same either way, which FuzzOTLPDirect checks.

// encodedNames are the encoded __name__ labels of a metric's series.
type encodedNames struct{ number, sum, count, bucket []byte }

func (n *encodedNames) set(name string, kind pmetric.MetricType) {
	if kind != pmetric.MetricTypeHistogram {
		n.number = series.AppendKeyLabel(n.number[:0], metricName, name)
		return
	}
	n.sum = series.AppendKeyLabel(n.sum[:0], metricName, name+"_sum")
	n.count = series.AppendKeyLabel(n.count[:0], metricName, name+"_count")
	n.bucket = series.AppendKeyLabel(n.bucket[:0], metricName, name+"_bucket")
}

// directSeries is one series of the current data point.
type directSeries struct {
	name, bound []byte // See otlpKeys.appendKey.
	value       float64
	// Its range of the data point's exemplars.
	exemplarsFrom, exemplarsTo int
}

// directPoint is what all series of a data point share.
type directPoint struct {
	start, time pcommon.Timestamp
	flags       pmetric.DataPointFlags
	exemplars   pmetric.ExemplarSlice
}

func (c *otlpConversion) hasDirectType(m pmetric.Metric) bool {
	switch m.Type() {
	case pmetric.MetricTypeGauge, pmetric.MetricTypeSum:
		return true
	case pmetric.MetricTypeHistogram:
		return !c.settings.ConvertHistogramsToNHCB
	}
	return false
}

// addDirectly adds the data points of m, up to the first that needs the converter. If there is one, it returns false and
// leaves only the remaining data points in m, or in plain if that is not nil.
func (c *otlpConversion) addDirectly(m pmetric.Metric, plain *plainMetric) (complete bool, err error) {
	metadata, ok := c.keys.setMetric(m)
	if !ok {
		return false, nil
	}
	if err := c.describe(metadata); err != nil {
		return false, err
	}
	c.names.set(metadata.Metric, m.Type())
	if plain != nil {
		return c.addPlain(plain)
	}
	switch m.Type() {
	case pmetric.MetricTypeHistogram:
		return c.addHistograms(m.Histogram().DataPoints())
	case pmetric.MetricTypeSum:
		return c.addNumbers(m.Sum().DataPoints(), true)
	default:
		return c.addNumbers(m.Gauge().DataPoints(), false) // Prometheus drops the exemplars of gauges.
	}
}

func (c *otlpConversion) addPlain(m *plainMetric) (complete bool, err error) {
	for i := range m.points {
		p := &m.points[i]
		if c.keys.text = m.appendAttributes(c.keys.text[:0], p); !c.keys.setPoint(c.keys.text) {
			m.points = m.points[i:]
			return false, nil
		}
		if m.isHistogram {
			m.restoreHistogram(p, c.histogram)
			err = c.addHistogram(c.histogram)
		} else {
			err = c.addDirectSeries(&directPoint{start: p.start, time: p.time, flags: p.flags}, &directSeries{name: c.names.number, value: p.value})
		}
		if err != nil {
			return false, err
		}
		c.next++
	}
	return true, nil
}

func (c *otlpConversion) addNumbers(points pmetric.NumberDataPointSlice, withExemplars bool) (complete bool, err error) {
	for i, p := range points.All() {
		if !c.keys.setPoint(c.keys.asText(p.Attributes())) {
			points.RemoveIf(firstElements[pmetric.NumberDataPoint](i))
			return false, nil
		}
		point := directPoint{start: p.StartTimestamp(), time: p.Timestamp(), flags: p.Flags(), exemplars: p.Exemplars()}
		s := directSeries{name: c.names.number, value: p.DoubleValue()}
		if p.ValueType() == pmetric.NumberDataPointValueTypeInt {
			s.value = float64(p.IntValue())
		}
		if withExemplars {
			s.exemplarsTo = point.exemplars.Len()
		}
		if err := c.addDirectSeries(&point, &s); err != nil {
			return false, err
		}
		c.next++
	}
	return true, nil
}

func (c *otlpConversion) addHistograms(points pmetric.HistogramDataPointSlice) (complete bool, err error) {
	for i, p := range points.All() {
		if !c.keys.setPoint(c.keys.asText(p.Attributes())) {
			points.RemoveIf(firstElements[pmetric.HistogramDataPoint](i))
			return false, nil
		}
		if err := c.addHistogram(p); err != nil {
			return false, err
		}
		c.next++
	}
	return true, nil
}

// firstElements returns a predicate that is true for its first n calls.
func firstElements[T any](n int) func(T) bool {
	return func(T) bool {
		n--
		return n >= 0
	}
}

func (c *otlpConversion) addHistogram(p pmetric.HistogramDataPoint) error {
	point := directPoint{start: p.StartTimestamp(), time: p.Timestamp(), flags: p.Flags(), exemplars: p.Exemplars()}
	if p.HasSum() {
		if err := c.addDirectSeries(&point, &directSeries{name: c.names.sum, value: p.Sum()}); err != nil {
			return err
		}
	}
	if err := c.addDirectSeries(&point, &directSeries{name: c.names.count, value: float64(p.Count())}); err != nil {
		return err
	}
	bounds, counts := p.ExplicitBounds(), p.BucketCounts()
	bounded := min(bounds.Len(), counts.Len())
	bucket := directSeries{name: c.names.bucket}
	var cumulative uint64
	for i := range bounded + 1 {
		bound := math.Inf(1)
		if i < bounded {
			bound = bounds.At(i)
			cumulative += counts.At(i)
			if math.IsInf(bound, 1) { // The last bucket has this bound.
				continue
			}
		} else {
			cumulative = p.Count()
		}
		bucket.bound = c.keys.encodeBound(i, bound)
		bucket.value = float64(cumulative)
		bucket.exemplarsFrom = bucket.exemplarsTo
		bucket.exemplarsTo = nextExemplarAbove(point.exemplars, bucket.exemplarsFrom, bound)
		if err := c.addDirectSeries(&point, &bucket); err != nil {
			return err
		}
	}
	return nil
}

// nextExemplarAbove returns the first index from i on with a value above bound, or the length of the list.
func nextExemplarAbove(list pmetric.ExemplarSlice, i int, bound float64) int {
	for ; i < list.Len(); i++ {
		if exemplarValue(list.At(i)) > bound {
			break
		}
	}
	return i
}

func exemplarValue(e pmetric.Exemplar) float64 {
	if e.ValueType() == pmetric.ExemplarValueTypeInt {
		return float64(e.IntValue())
	}
	return e.DoubleValue()
}

func (c *otlpConversion) addDirectSeries(p *directPoint, s *directSeries) error {
	key, err := c.openSeries(c.keys.keySize(s.name, s.bound))
	if err != nil {
		return err
	}
	key = c.keys.appendKey(key, s.name, s.bound)
	v := otlpValue{start: int64(p.start) / 1e6, float: s.value}
	if p.flags.NoRecordedValue() {
		v.float = math.Float64frombits(value.StaleNaN)
	}
	if ok, err := c.addSample(c.next, key, v, int64(p.time)/1e6); !ok {
		return err
	}
	first := len(c.decoder.batch.Exemplars)
	for i := s.exemplarsFrom; i < s.exemplarsTo; i++ {
		if err := c.addExemplar(p.exemplars.At(i)); err != nil {
			return err
		}
	}
	slices.SortFunc(c.decoder.batch.Exemplars[first:], func(a, b series.Exemplar) int {
		return exemplar.Compare(exemplar.Exemplar{Ts: a.T, Value: a.V, Labels: a.Labels}, exemplar.Exemplar{Ts: b.T, Value: b.V, Labels: b.Labels})
	})
	c.decoder.close(key)
	return nil
}

// addExemplar adds e to the open series. If its labels would be too long for OpenMetrics, it keeps only its IDs.
func (c *otlpConversion) addExemplar(e pmetric.Exemplar) error {
	d := c.decoder
	if err := d.count(); err != nil {
		return err
	}
	ls := exemplarLabels{builder: &d.builder}
	d.builder.Reset()
	if id := e.TraceID(); !id.IsEmpty() {
		d.scratch = hex.AppendEncode(d.scratch[:0], id[:])
		ls.add([]byte("trace_id"), d.scratch)
	}
	if id := e.SpanID(); !id.IsEmpty() {
		d.scratch = hex.AppendEncode(d.scratch[:0], id[:])
		ls.add([]byte("span_id"), d.scratch)
	}
	hasTraceID, hasSpanID := !e.TraceID().IsEmpty(), !e.SpanID().IsEmpty()
	repeatsID := func(name string) bool { return hasTraceID && name == "trace_id" || hasSpanID && name == "span_id" }
	runes := ls.size // The IDs are ASCII.
	for name, v := range e.FilteredAttributes().All() {
		if !repeatsID(name) {
			runes += utf8.RuneCountInString(name) + utf8.RuneCountInString(v.AsString())
		}
	}
	if runes <= exemplar.ExemplarMaxLabelSetLength {
		for name, v := range e.FilteredAttributes().All() {
			if !repeatsID(name) {
				ls.add([]byte(name), []byte(v.AsString()))
			}
		}
	}
	d.exemplar(series.Exemplar{T: e.Timestamp().AsTime().UnixMilli(), V: exemplarValue(e)}, ls)
	return nil
}
