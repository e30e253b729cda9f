package remote

import (
	"encoding/binary"
	"math"
	"strconv"
	"unsafe"

	"github.com/prometheus/prometheus/model/labels"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
)

// plainMetric has the data points that pdata has not seen of one metric. Its lists have no pointers, so the garbage collector
// need not scan them.
type plainMetric struct {
	data        []byte // The Gauge, Sum or Histogram message. All spans refer to it.
	isHistogram bool
	points      []plainPoint
	attributes  []plainAttribute
}

type plainPoint struct {
	start, time pcommon.Timestamp
	value       float64 // Of a histogram, the sum.
	hasValue    bool
	flags       pmetric.DataPointFlags
	from, to    int32 // Its range of plainMetric.attributes.

	// Only histograms have these. The lists have eight bytes per element.
	count          uint64
	counts, bounds span
}

type plainAttribute struct {
	name, value span
	kind        byte // The tag of the value, which is a string or a varint.
}

func (s span) len() int { return int(s.to - s.from) }

// text returns a string without copying it. Only tags are ever overwritten, and no span includes one.
func (m *plainMetric) text(s span) string {
	return unsafe.String(unsafe.SliceData(m.data), len(m.data))[s.from:s.to]
}

// appendAttributes appends those of a data point, with the names of the request and the values of pcommon.Value.AsString.
func (m *plainMetric) appendAttributes(to []labels.Label, p *plainPoint) []labels.Label {
	for _, a := range m.attributes[p.from:p.to] {
		value := m.text(a.value)
		if a.kind != tagStringValue {
			n, _ := uvarint(m.data, int(a.value.from))
			if a.kind == tagBoolValue {
				value = strconv.FormatBool(n != 0)
			} else {
				value = strconv.FormatInt(int64(n), 10)
			}
		}
		to = append(to, labels.Label{Name: m.text(a.name), Value: value})
	}
	return to
}

// restore moves the data points to their metric, for Prometheus' converter. m may be nil.
func (m *plainMetric) restore(to pmetric.Metric) {
	if m == nil {
		return
	}
	var list []labels.Label
	for i := range m.points {
		p := &m.points[i]
		var attributes pcommon.Map
		switch to.Type() {
		case pmetric.MetricTypeHistogram:
			point := to.Histogram().DataPoints().AppendEmpty()
			m.restoreHistogram(p, point)
			attributes = point.Attributes()
		case pmetric.MetricTypeSum:
			attributes = p.restoreNumber(to.Sum().DataPoints().AppendEmpty())
		default:
			attributes = p.restoreNumber(to.Gauge().DataPoints().AppendEmpty())
		}
		list = m.appendAttributes(list[:0], p)
		attributes.EnsureCapacity(len(list))
		for _, a := range list {
			attributes.PutStr(a.Name, a.Value)
		}
	}
}

// restoreNumber sets all fields except the attributes, which it returns.
func (p *plainPoint) restoreNumber(to pmetric.NumberDataPoint) pcommon.Map {
	to.SetStartTimestamp(p.start)
	to.SetTimestamp(p.time)
	to.SetFlags(p.flags)
	to.SetDoubleValue(p.value)
	return to.Attributes()
}

// restoreHistogram sets all fields except the attributes. It reuses the lists that to already has.
func (m *plainMetric) restoreHistogram(p *plainPoint, to pmetric.HistogramDataPoint) {
	to.SetStartTimestamp(p.start)
	to.SetTimestamp(p.time)
	to.SetFlags(p.flags)
	to.SetCount(p.count)
	if to.SetSum(p.value); !p.hasValue {
		to.RemoveSum()
	}
	counts, bounds := to.BucketCounts(), to.ExplicitBounds()
	counts.FromRaw(nil)
	counts.EnsureCapacity(p.counts.len() / 8)
	for i := p.counts.from; i < p.counts.to; i += 8 {
		counts.Append(binary.LittleEndian.Uint64(m.data[i:]))
	}
	bounds.FromRaw(nil)
	bounds.EnsureCapacity(p.bounds.len() / 8)
	for i := range p.bounds.len() / 8 {
		bounds.Append(m.bound(p, i))
	}
}

// bound returns an explicit bound of a histogram.
func (m *plainMetric) bound(p *plainPoint, i int) float64 {
	return math.Float64frombits(binary.LittleEndian.Uint64(m.data[int(p.bounds.from)+8*i:]))
}
