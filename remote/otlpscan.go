package remote

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	jsoniter "github.com/json-iterator/go"
	metricspb "go.opentelemetry.io/proto/otlp/metrics/v1"
	"google.golang.org/protobuf/reflect/protoreflect"

	"herringbone/internal/human"
	"herringbone/remote/pipeline"
)

// This file measures an OTLP request before it is unmarshalled. The pdata library recurses without a bound, and allocates
// a hundred bytes or more for a message of two. The scan follows the official schema, so it visits what pdata will.

const (
	// maxValueDepth limits how deeply arrays and maps are nested in an attribute value.
	maxValueDepth = 32
	// minPointBytes derives the limit on data points from the limit on the body: a point with a timestamp and a value
	// is larger than this.
	minPointBytes = 16
)

// messageMemory is what pdata allocates for one message, in bytes, including its place in a slice that has grown by
// doubling. For arrays and maps it includes converting them to a label value.
var messageMemory = map[protoreflect.Name]int64{
	"ResourceMetrics": 144, "ScopeMetrics": 128, "Metric": 112, "EntityRef": 96,
	"Gauge": 32, "Sum": 40, "Histogram": 40, "ExponentialHistogram": 40, "Summary": 32,
	"NumberDataPoint": 120, "HistogramDataPoint": 176, "ExponentialHistogramDataPoint": 224, "SummaryDataPoint": 112,
	"ValueAtQuantile": 32, "Exemplar": 160, "KeyValue": 80, "AnyValue": 48, "ArrayValue": 64, "KeyValueList": 384,
}

// elementMemory is the same for one number in a repeated field.
const elementMemory = 16

// otlpMessage is a message type of the OTLP schema.
type otlpMessage struct {
	name     string
	memory   int64
	nests    bool         // It is an array or a map in an attribute value.
	byNumber []*otlpField // Unknown fields are nil.
	byName   map[string]*otlpField
}

type otlpField struct {
	kind      protoreflect.Kind
	repeated  bool
	point     bool
	attribute bool                        // Its message is a KeyValue.
	message   *otlpMessage                // Set if kind is MessageKind.
	enum      protoreflect.EnumDescriptor // Set if kind is EnumKind.
	idBytes   int                         // The length of a trace or span ID; otherwise 0.
}

var idBytes = map[protoreflect.Name]int{"trace_id": 16, "span_id": 8}

// otlpSchema describes an export request, which has the same fields as MetricsData.
var otlpSchema = describeMessage((*metricspb.MetricsData)(nil).ProtoReflect().Descriptor(), map[protoreflect.Name]*otlpMessage{})

func describeMessage(d protoreflect.MessageDescriptor, known map[protoreflect.Name]*otlpMessage) *otlpMessage {
	if m := known[d.Name()]; m != nil {
		return m
	}
	m := &otlpMessage{name: string(d.Name()), memory: messageMemory[d.Name()], byName: map[string]*otlpField{}}
	m.nests = m.name == "ArrayValue" || m.name == "KeyValueList"
	known[d.Name()] = m
	add := func(f *otlpField, number int, jsonName, protoName string) {
		for len(m.byNumber) <= number {
			m.byNumber = append(m.byNumber, nil)
		}
		m.byNumber[number], m.byName[jsonName], m.byName[protoName] = f, f, f
	}
	for i := range d.Fields().Len() {
		fd := d.Fields().Get(i)
		f := &otlpField{kind: fd.Kind(), repeated: fd.IsList(), point: fd.Name() == "data_points", enum: fd.Enum(), idBytes: idBytes[fd.Name()]}
		if f.kind == protoreflect.MessageKind {
			f.message, f.attribute = describeMessage(fd.Message(), known), fd.Message().Name() == "KeyValue"
		}
		add(f, int(fd.Number()), fd.JSONName(), string(fd.Name()))
		if fd.Name() == "scope_metrics" { // pdata also reads a predecessor that the schema no longer has.
			add(f, 1000, "deprecatedScopeMetrics", "deprecated_scope_metrics")
		}
	}
	return m
}

// otlpScan is the state of one scan.
type otlpScan struct {
	points, maxPoints int64
	memory, maxMemory int64
}

// scanOTLP checks a request against the limits that follow from maxDecoded, the limit on its size, and returns the memory
// that unmarshalling it will take.
func scanOTLP(body []byte, media string, maxDecoded int64) (memory int64, err error) {
	s := otlpScan{maxPoints: maxDecoded / minPointBytes, maxMemory: otlpExpansion * maxDecoded}
	if media == jsonType {
		iter := jsoniter.ConfigFastest.BorrowIterator(body)
		defer jsoniter.ConfigFastest.ReturnIterator(iter)
		if err = s.json(iter, otlpSchema, 0); err == nil && iter.Error != nil {
			err = invalidOTLP(iter.Error)
		}
		if iter.WhatIsNext(); err == nil && !errors.Is(iter.Error, io.EOF) { // pdata would ignore a second request.
			err = invalidOTLP(errors.New("unexpected data after the JSON object"))
		}
	} else {
		err = s.protobuf(body, otlpSchema, 0)
	}
	if err == nil {
		err = s.checkSize()
	}
	return s.memory, err
}

func invalidOTLP(cause error) error {
	return refuse(http.StatusBadRequest, "the body is not a valid OTLP metrics request: %s", pipeline.OneLine(cause.Error()))
}

// enter accounts for one message in field f, and returns the nesting depth inside it.
func (s *otlpScan) enter(f *otlpField, depth int) (int, error) {
	s.memory += f.message.memory
	if f.point {
		s.points++
	}
	if f.message.nests {
		if depth++; depth > maxValueDepth {
			return 0, refuse(http.StatusBadRequest, "an attribute value is nested more than %d levels deep", maxValueDepth)
		}
	}
	return depth, s.checkSize()
}

func (s *otlpScan) checkSize() error {
	switch {
	case s.points > s.maxPoints:
		return refuse(http.StatusRequestEntityTooLarge, "the request has more than %d data points; send smaller batches", s.maxPoints)
	case s.memory > s.maxMemory:
		return refuse(http.StatusRequestEntityTooLarge, "the data points and attributes of the request need more than %s of memory; send smaller batches", human.Bytes(s.maxMemory))
	}
	return nil
}

// stringMemory is the memory of a string of n bytes, which the allocator rounds up.
func stringMemory(n int) int64 { return int64(n + n/8 + 8) }

var stringAttributeMemory = messageMemory["KeyValue"] + messageMemory["AnyValue"]

// addStringAttribute accounts for a KeyValue in one step if it has the most common form, and reports whether it has.
func (s *otlpScan) addStringAttribute(message []byte) bool {
	a, ok := stringAttribute(message, span{0, uint32(len(message))})
	if ok {
		s.memory += stringAttributeMemory + stringMemory(a.name.len()) + stringMemory(a.value.len())
	}
	return ok
}

// addString accounts for a string of n bytes.
func (s *otlpScan) addString(f *otlpField, n int) {
	s.memory += stringMemory(n)
	if f.repeated {
		s.memory += 2 * elementMemory
	}
}

func (s *otlpScan) protobuf(b []byte, m *otlpMessage, depth int) error {
	for i := 0; i < len(b); {
		number, wire, next := tagAt(b, i)
		if wire == Group { // OTLP has no groups, and pdata would read the contents of one as fields of m.
			return invalidOTLP(malformed(m.name))
		}
		var f *otlpField
		if number < uint64(len(m.byNumber)) {
			f = m.byNumber[number]
		}
		if f == nil || wire != Bytes { // pdata stops at a known field with the wrong wire type.
			if f != nil && f.repeated {
				s.memory += elementMemory
			}
			if i = skipField(b, i, 0); i == 0 {
				return invalidOTLP(malformed(m.name))
			}
			continue
		}
		var value []byte
		if value, i = lengthPrefixed(b, next); i == 0 {
			return invalidOTLP(malformed(m.name))
		}
		if f.attribute && s.addStringAttribute(value) {
			continue
		}
		switch f.kind {
		case protoreflect.MessageKind:
			inner, err := s.enter(f, depth)
			if err == nil {
				err = s.protobuf(value, f.message, inner)
			}
			if err != nil {
				return err
			}
		case protoreflect.Uint64Kind: // Packed varints of one byte or more.
			s.memory += elementMemory * int64(len(value))
		default:
			s.addString(f, len(value))
		}
	}
	return nil
}

// json scans one object. An error in the JSON ends the scan and is left in iter.Error.
//
// The scan must find every error that pdata would. pdata does not stop at one: it continues out of step with the syntax,
// for example inside a string, where it can find a structure that the scan has not seen.
func (s *otlpScan) json(iter *jsoniter.Iterator, m *otlpMessage, depth int) (err error) {
	iter.ReadObjectCB(func(_ *jsoniter.Iterator, name string) bool {
		switch f := m.byName[name]; {
		case iter.Error != nil:
		case name == "": // pdata would take it for the end of the object.
			iter.ReportError("read object", "a field name is empty")
		case f == nil:
			iter.Skip()
		case f.repeated:
			iter.ReadArrayCB(func(*jsoniter.Iterator) bool {
				err = s.jsonValue(iter, f, depth)
				return err == nil && iter.Error == nil
			})
		default:
			err = s.jsonValue(iter, f, depth)
		}
		return err == nil && iter.Error == nil
	})
	return err
}

// jsonValue reads a value with the same calls as pdata.
func (s *otlpScan) jsonValue(iter *jsoniter.Iterator, f *otlpField, depth int) error {
	switch f.kind {
	case protoreflect.MessageKind:
		inner, err := s.enter(f, depth)
		if err != nil {
			return err
		}
		return s.json(iter, f.message, inner)
	case protoreflect.StringKind:
		s.addString(f, len(iter.ReadString()))
	case protoreflect.BytesKind:
		text := iter.ReadStringAsSlice()
		s.addString(f, len(text))
		if err := checkJSONBytes(text, f.idBytes); err != nil {
			iter.ReportError("read bytes", err.Error())
		}
	case protoreflect.BoolKind:
		iter.ReadBool()
	default:
		if f.repeated {
			s.memory += elementMemory
		}
		readJSONNumber(iter, f)
	}
	return nil
}

// checkJSONBytes checks an ID in hexadecimal or, if idBytes is 0, any bytes in base64.
func checkJSONBytes(text []byte, idBytes int) (err error) {
	switch {
	case len(text) == 0:
	case idBytes == 0:
		_, err = base64.StdEncoding.AppendDecode(nil, text)
	case len(text) != 2*idBytes:
		err = fmt.Errorf("the ID must have %d hexadecimal digits", 2*idBytes)
	default:
		_, err = hex.AppendDecode(nil, text)
	}
	return err
}

func readJSONNumber(iter *jsoniter.Iterator, f *otlpField) {
	switch next, kind := iter.WhatIsNext(), f.kind; {
	case next == jsoniter.StringValue:
		if !validQuotedNumber(iter.ReadString(), f) {
			iter.ReportError("read number", "the string is not a valid "+kind.String())
		}
	case next != jsoniter.NumberValue:
		iter.ReportError("read number", "expected a number or a string")
	case kind == protoreflect.DoubleKind:
		iter.ReadFloat64()
	case kind == protoreflect.Uint64Kind, kind == protoreflect.Fixed64Kind:
		iter.ReadUint64()
	case kind == protoreflect.Int64Kind, kind == protoreflect.Sfixed64Kind:
		iter.ReadInt64()
	case kind == protoreflect.Uint32Kind:
		iter.ReadUint32()
	default:
		iter.ReadInt32()
	}
}

func validQuotedNumber(text string, f *otlpField) bool {
	var err error
	switch f.kind {
	case protoreflect.EnumKind:
		return f.enum.Values().ByName(protoreflect.Name(text)) != nil
	case protoreflect.DoubleKind:
		_, err = strconv.ParseFloat(text, 64)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		_, err = strconv.ParseUint(text, 10, 64)
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		_, err = strconv.ParseInt(text, 10, 64)
	case protoreflect.Uint32Kind:
		_, err = strconv.ParseUint(text, 10, 32)
	default:
		_, err = strconv.ParseInt(text, 10, 32)
	}
	return err == nil
}
