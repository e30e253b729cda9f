package remote

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strconv"
	"unsafe"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
)

// This file decodes the data points of plain gauges and sums from protobuf. The pdata library allocates three objects for each
// attribute, which would be half the cost of a request.
//
// A metric is plain if none of its data points needs a rule of the filter other than those on timestamps: each has a value, no
// exemplars, and a few ordinary attributes. Its points are hidden from pdata, which still decodes everything else, including all
// that is malformed. The batch must be the same either way, which FuzzOTLPDirect checks.

// Field numbers of the OTLP schema.
const (
	fieldResourceMetrics = 1 // Of the request.
	fieldScopeMetrics    = 2 // Of ResourceMetrics.
	fieldMetrics         = 2 // Of ScopeMetrics.

	// The alternatives for the data of a Metric.
	fieldGauge, fieldSum, fieldHistogram, fieldExponentialHistogram, fieldSummary = 5, 7, 9, 10, 11
)

// Tags of the OTLP schema. A metric with any other tag in its data is not plain.
const (
	tagDataPoint   = 1<<3 | Bytes
	tagTemporality = 2<<3 | varint
	tagMonotonic   = 3<<3 | varint
	tagHiddenPoint = 15<<3 | Bytes // Gauge and Sum have no such field, so pdata skips it.

	tagPointStart     = 2<<3 | fixed64
	tagPointTime      = 3<<3 | fixed64
	tagPointDouble    = 4<<3 | fixed64
	tagPointInt       = 6<<3 | fixed64
	tagPointAttribute = 7<<3 | Bytes
	tagPointFlags     = 8<<3 | varint

	tagAttributeName  = 1<<3 | Bytes
	tagAttributeValue = 2<<3 | Bytes

	tagStringValue = 1<<3 | Bytes
	tagBoolValue   = 2<<3 | varint
	tagIntValue    = 3<<3 | varint
)

// A plain data point is far below maxAttributes and maxLabelText.
const maxPlainAttributes, maxPlainBytes = 64, 64 << 10

// plainMetric has the data points that pdata has not seen of one metric.
type plainMetric struct {
	points     []plainPoint
	attributes []labels.Label // With the names of the request, and the values of pcommon.Value.AsString.
}

type plainPoint struct {
	start, time pcommon.Timestamp
	value       float64
	flags       pmetric.DataPointFlags
	from, to    int32 // Its range of plainMetric.attributes.
}

// restore moves the data points to their metric, for Prometheus' converter. p may be nil.
func (p *plainMetric) restore(m pmetric.Metric) {
	if p == nil {
		return
	}
	var list pmetric.NumberDataPointSlice
	if m.Type() == pmetric.MetricTypeSum {
		list = m.Sum().DataPoints()
	} else {
		list = m.Gauge().DataPoints()
	}
	for _, point := range p.points {
		to := list.AppendEmpty()
		to.SetStartTimestamp(point.start)
		to.SetTimestamp(point.time)
		to.SetDoubleValue(point.value)
		to.SetFlags(point.flags)
		to.Attributes().EnsureCapacity(int(point.to - point.from))
		for _, a := range p.attributes[point.from:point.to] {
			to.Attributes().PutStr(a.Name, a.Value)
		}
	}
}

// plainQueue has one element for each metric of a resource, in the order of the request. It is nil unless the metric is plain.
// Missing elements are nil too.
type plainQueue []*plainMetric

func (q plainQueue) peek() *plainMetric {
	if len(q) == 0 {
		return nil
	}
	return q[0]
}

func (q *plainQueue) pop() *plainMetric {
	first := q.peek()
	*q = (*q)[min(1, len(*q)):]
	return first
}

// takePlainMetrics decodes the plain metrics of each resource, and hides their data points in body. The body must have passed
// scanOTLP, whose estimate of memory also covers the result.
//
// The attributes refer to body, so it must not be reused before the conversion has ended. The batch has only copies of them.
func takePlainMetrics(body []byte) (resources []plainQueue) {
	var d plainDecoder
	for number, resource := range nestedFields(body) {
		if number == fieldResourceMetrics {
			resources = append(resources, d.resource(resource))
		}
	}
	return resources
}

// nestedFields yields the numbers and contents of the length-delimited fields of a scanned message.
func nestedFields(b []byte) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		for i := 0; i < len(b); {
			number, wire, next := tagAt(b, i)
			if wire != Bytes {
				if i = skipField(b, i, 0); i == 0 {
					return
				}
				continue
			}
			var content []byte
			if content, i = lengthPrefixed(b, next); i == 0 || !yield(number, content) {
				return
			}
		}
	}
}

// plainDecoder has the state for one metric. Its lists are reused.
type plainDecoder struct {
	data []byte // The Gauge or Sum message. All positions refer to it.
	text string // The same memory. Only tags are ever overwritten, and no attribute includes one.

	plainMetric
	tags []int // The positions of the data points' tags.
}

func (d *plainDecoder) resource(b []byte) (metrics plainQueue) {
	for number, scope := range nestedFields(b) {
		if number != fieldScopeMetrics {
			continue
		}
		for number, metric := range nestedFields(scope) {
			if number == fieldMetrics {
				metrics = append(metrics, d.metric(metric))
			}
		}
	}
	return metrics
}

// metric returns nil, and leaves the message unchanged, unless it is plain.
func (d *plainDecoder) metric(b []byte) *plainMetric {
	var data []byte
	alternatives := 0
	for number, content := range nestedFields(b) {
		switch number {
		case fieldGauge, fieldSum:
			data = content
			alternatives++
		case fieldHistogram, fieldExponentialHistogram, fieldSummary:
			return nil
		}
	}
	if alternatives != 1 || !d.decodePoints(data) || len(d.points) == 0 {
		return nil
	}
	for _, at := range d.tags {
		data[at] = tagHiddenPoint
	}
	return &plainMetric{points: slices.Clone(d.points), attributes: slices.Clone(d.attributes)}
}

func (d *plainDecoder) decodePoints(data []byte) (plain bool) {
	d.data, d.text = data, unsafe.String(unsafe.SliceData(data), len(data))
	d.points, d.attributes, d.tags = d.points[:0], d.attributes[:0], d.tags[:0]
	for i := 0; i < len(data); {
		switch data[i] {
		case tagTemporality, tagMonotonic:
			if _, i = uvarint(data, i+1); i == 0 {
				return false
			}
		case tagDataPoint:
			from, to, ok := d.content(i, len(data))
			if !ok || to-from > maxPlainBytes || !d.point(from, to) {
				return false
			}
			d.tags = append(d.tags, i)
			i = to
		default:
			return false
		}
	}
	return true
}

// content returns the range of the content of the length-delimited field whose one-byte tag is at i, unless it goes beyond end.
func (d *plainDecoder) content(i, end int) (from, to int, ok bool) {
	content, to := lengthPrefixed(d.data[:end], i+1)
	return to - len(content), to, to != 0
}

func (d *plainDecoder) point(i, end int) (plain bool) {
	p, hasValue := plainPoint{from: int32(len(d.attributes))}, false
	for i < end {
		switch tag := d.data[i]; tag {
		case tagPointAttribute:
			from, to, ok := d.content(i, end)
			if !ok || !d.attribute(from, to, d.attributes[p.from:]) {
				return false
			}
			i = to
		case tagPointFlags:
			var flags uint64
			if flags, i = uvarint(d.data[:end], i+1); i == 0 {
				return false
			}
			p.flags = pmetric.DataPointFlags(flags)
		case tagPointStart, tagPointTime, tagPointDouble, tagPointInt:
			if end-i < 9 {
				return false
			}
			p.setFixed(tag, binary.LittleEndian.Uint64(d.data[i+1:]))
			hasValue = hasValue || tag == tagPointDouble || tag == tagPointInt
			i += 9
		default:
			return false
		}
	}
	p.to = int32(len(d.attributes))
	d.points = append(d.points, p)
	return hasValue
}

func (p *plainPoint) setFixed(tag byte, bits uint64) {
	switch tag {
	case tagPointStart:
		p.start = pcommon.Timestamp(bits)
	case tagPointTime:
		p.time = pcommon.Timestamp(bits)
	case tagPointDouble:
		p.value = math.Float64frombits(bits)
	case tagPointInt:
		p.value = float64(int64(bits))
	}
}

// attribute decodes a KeyValue that has a name and a value, in either order. earlier are the other attributes of its data point.
func (d *plainDecoder) attribute(i, end int, earlier []labels.Label) (plain bool) {
	var name, value string
	hasValue := false
	for i < end {
		tag := d.data[i]
		from, to, ok := d.content(i, end)
		switch {
		case ok && tag == tagAttributeName:
			name = d.text[from:to]
		case ok && tag == tagAttributeValue && from < to:
			if value, hasValue = d.value(from, to); !hasValue {
				return false
			}
		default:
			return false
		}
		i = to
	}
	canClash := name == model.JobLabel || name == model.InstanceLabel
	repeated := slices.ContainsFunc(earlier, func(l labels.Label) bool { return l.Name == name })
	d.attributes = append(d.attributes, labels.Label{Name: name, Value: value})
	return hasValue && hasAlphanumeric(name) && !canClash && !repeated && len(earlier) < maxPlainAttributes
}

// value decodes an AnyValue that consists of one string, boolean or integer.
func (d *plainDecoder) value(i, end int) (_ string, plain bool) {
	switch d.data[i] {
	case tagStringValue:
		from, to, ok := d.content(i, end)
		return d.text[from:to], ok && to == end
	case tagBoolValue:
		n, to := uvarint(d.data[:end], i+1)
		return strconv.FormatBool(n != 0), to == end
	case tagIntValue:
		n, to := uvarint(d.data[:end], i+1)
		return strconv.FormatInt(int64(n), 10), to == end
	}
	return "", false
}
