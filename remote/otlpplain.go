package remote

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"

	"github.com/prometheus/common/model"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
)

// This file decodes the data points of plain gauges, sums and explicit histograms from protobuf. The pdata library allocates three objects for each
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
	tagHiddenPoint = 15<<3 | Bytes // No type of data has such a field, so pdata skips it.

	tagPointStart = 2<<3 | fixed64
	tagPointTime  = 3<<3 | fixed64

	tagPointDouble    = 4<<3 | fixed64
	tagPointInt       = 6<<3 | fixed64
	tagPointAttribute = 7<<3 | Bytes
	tagPointFlags     = 8<<3 | varint

	tagHistogramCount     = 4<<3 | fixed64
	tagHistogramSum       = 5<<3 | fixed64
	tagHistogramCounts    = 6<<3 | Bytes
	tagHistogramBounds    = 7<<3 | Bytes
	tagHistogramAttribute = 9<<3 | Bytes
	tagHistogramFlags     = 10<<3 | varint
	tagHistogramMin       = 11<<3 | fixed64
	tagHistogramMax       = 12<<3 | fixed64

	tagAttributeName  = 1<<3 | Bytes
	tagAttributeValue = 2<<3 | Bytes

	tagStringValue = 1<<3 | Bytes
	tagBoolValue   = 2<<3 | varint
	tagIntValue    = 3<<3 | varint
)

// A plain data point is far below maxAttributes and maxLabelText.
const maxPlainAttributes, maxPlainBytes = 64, 64 << 10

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
	alternatives := 0
	for number, content := range nestedFields(b) {
		switch number {
		case fieldGauge, fieldSum, fieldHistogram:
			d.data, d.isHistogram = content, number == fieldHistogram
			alternatives++
		case fieldExponentialHistogram, fieldSummary:
			return nil
		}
	}
	if alternatives != 1 || !d.decodePoints() || len(d.points) == 0 {
		return nil
	}
	for _, at := range d.tags {
		d.data[at] = tagHiddenPoint
	}
	return &plainMetric{data: d.data, isHistogram: d.isHistogram, points: slices.Clone(d.points), attributes: slices.Clone(d.attributes)}
}

func (d *plainDecoder) decodePoints() (plain bool) {
	d.points, d.attributes, d.tags = d.points[:0], d.attributes[:0], d.tags[:0]
	for i := 0; i < len(d.data); {
		switch d.data[i] {
		case tagTemporality, tagMonotonic:
			if _, i = uvarint(d.data, i+1); i == 0 {
				return false
			}
		case tagDataPoint:
			point, ok := d.content(i, len(d.data))
			if !ok || point.len() > maxPlainBytes || !d.point(point) {
				return false
			}
			d.tags = append(d.tags, i)
			i = int(point.to)
		default:
			return false
		}
	}
	return true
}

// content returns the content of the length-delimited field whose one-byte tag is at i, unless it goes beyond end.
func (d *plainDecoder) content(i, end int) (_ span, ok bool) {
	content, to := lengthPrefixed(d.data[:end], i+1)
	return span{uint32(to - len(content)), uint32(to)}, to != 0
}

func (d *plainDecoder) point(message span) (plain bool) {
	tagAttribute, tagFlags := byte(tagPointAttribute), byte(tagPointFlags)
	if d.isHistogram {
		tagAttribute, tagFlags = tagHistogramAttribute, tagHistogramFlags
	}
	p := plainPoint{from: int32(len(d.attributes))}
	for i, end := int(message.from), int(message.to); i < end; {
		var ok bool
		switch tag := d.data[i]; {
		case tag == tagAttribute:
			var attribute span
			attribute, ok = d.content(i, end)
			ok, i = ok && d.attribute(attribute, d.attributes[p.from:]), int(attribute.to)
		case tag == tagFlags:
			var flags uint64
			flags, i = uvarint(d.data[:end], i+1)
			ok, p.flags = i != 0, pmetric.DataPointFlags(flags)
		case tag&7 == fixed64 && end-i >= 9:
			ok, i = d.setFixed(&p, tag, binary.LittleEndian.Uint64(d.data[i+1:])), i+9
		case tag&7 == Bytes && d.isHistogram:
			var list span
			list, ok = d.content(i, end)
			ok, i = ok && p.setList(tag, list), int(list.to)
		}
		if !ok {
			return false
		}
	}
	p.to = int32(len(d.attributes))
	d.points = append(d.points, p)
	return p.hasValue || d.isHistogram
}

// setFixed sets a field of eight bytes.
func (d *plainDecoder) setFixed(p *plainPoint, tag byte, bits uint64) (plain bool) {
	switch tag {
	case tagPointStart:
		p.start = pcommon.Timestamp(bits)
	case tagPointTime:
		p.time = pcommon.Timestamp(bits)
	default:
		if d.isHistogram {
			return p.setTotal(tag, bits)
		}
		return p.setNumber(tag, bits)
	}
	return true
}

func (p *plainPoint) setNumber(tag byte, bits uint64) (plain bool) {
	switch tag {
	case tagPointDouble:
		p.value, p.hasValue = math.Float64frombits(bits), true
	case tagPointInt:
		p.value, p.hasValue = float64(int64(bits)), true
	default:
		return false
	}
	return true
}

func (p *plainPoint) setTotal(tag byte, bits uint64) (plain bool) {
	switch tag {
	case tagHistogramCount:
		p.count = bits
	case tagHistogramSum:
		p.value, p.hasValue = math.Float64frombits(bits), true
	case tagHistogramMin, tagHistogramMax: // Prometheus' converter ignores them.
	default:
		return false
	}
	return true
}

// setList sets a packed field of a histogram. A list that comes in several parts is not plain.
func (p *plainPoint) setList(tag byte, list span) (plain bool) {
	var field *span
	switch tag {
	case tagHistogramCounts:
		field = &p.counts
	case tagHistogramBounds:
		field = &p.bounds
	default:
		return false
	}
	isFirstPart, hasWholeElements := field.len() == 0, list.len()%8 == 0
	*field = list
	return isFirstPart && hasWholeElements
}

// attribute decodes a KeyValue. earlier are the other attributes of its data point.
func (d *plainDecoder) attribute(message span, earlier []plainAttribute) (plain bool) {
	a, ok := stringAttribute(d.data, message)
	if !ok {
		a, ok = d.anyAttribute(message)
	}
	if !ok || len(earlier) >= maxPlainAttributes {
		return false
	}
	d.attributes = append(d.attributes, a)
	name := d.text(a.name)
	canClash := name == model.JobLabel || name == model.InstanceLabel
	repeated := slices.ContainsFunc(earlier, func(other plainAttribute) bool { return d.text(other.name) == name })
	return hasAlphanumeric(name) && !canClash && !repeated
}

// stringAttribute decodes the most common form of a KeyValue in b: a name and then a string, with one byte for each length.
func stringAttribute(b []byte, message span) (_ plainAttribute, ok bool) {
	const header = 2 // A tag and a length.
	kv := b[message.from:message.to]
	if len(kv) < 3*header || len(kv) >= 0x80 {
		return plainAttribute{}, false
	}
	nameEnd := header + int(kv[1])
	textStart := nameEnd + 2*header
	if kv[0] != tagAttributeName || textStart > len(kv) {
		return plainAttribute{}, false
	}
	valueFillsRest := kv[nameEnd] == tagAttributeValue && int(kv[nameEnd+1]) == len(kv)-nameEnd-header
	stringFillsValue := kv[nameEnd+2] == tagStringValue && int(kv[nameEnd+3]) == len(kv)-textStart
	name, text := span{message.from + header, message.from + uint32(nameEnd)}, span{message.from + uint32(textStart), message.to}
	return plainAttribute{name: name, value: text, kind: tagStringValue}, valueFillsRest && stringFillsValue
}

// anyAttribute decodes a KeyValue that has a name and a value, in either order.
func (d *plainDecoder) anyAttribute(message span) (a plainAttribute, plain bool) {
	for i, end := int(message.from), int(message.to); i < end; {
		content, ok := d.content(i, end)
		if !ok {
			return a, false
		}
		switch d.data[i] {
		case tagAttributeName:
			a.name = content
		case tagAttributeValue:
			if a.kind, a.value, plain = d.value(content); !plain {
				return a, false
			}
		default:
			return a, false
		}
		i = int(content.to)
	}
	return a, plain
}

// value decodes an AnyValue that consists of one string, boolean or integer.
func (d *plainDecoder) value(message span) (kind byte, _ span, plain bool) {
	if message.len() == 0 {
		return 0, span{}, false
	}
	i, end := int(message.from), int(message.to)
	switch kind = d.data[i]; kind {
	case tagStringValue:
		text, ok := d.content(i, end)
		return kind, text, ok && text.to == message.to
	case tagBoolValue, tagIntValue:
		_, to := uvarint(d.data[:end], i+1)
		return kind, span{message.from + 1, message.to}, to == end
	}
	return 0, span{}, false
}
