package series

import (
	"encoding/binary"
	"math"
	"math/bits"
	"strings"

	"github.com/prometheus/prometheus/model/histogram"
)

// This file has the wire format of EncodedHistogram. It writes the same bytes as the generated protobuf code, without its
// allocations: fields in the order of their numbers, packed lists, and no zeros except for the two counts. The generated code
// also omits a negative zero, so a sum or threshold with that value follows the last field.
//
// Only this layout is read. Histograms from other programs go through a general protobuf decoder.

const (
	wireVarint  = 0
	wireFixed64 = 1
	wireBytes   = 2
)

const (
	tagCountInt       = 1<<3 | wireVarint
	tagCountFloat     = 2<<3 | wireFixed64
	tagSum            = 3<<3 | wireFixed64
	tagSchema         = 4<<3 | wireVarint
	tagZeroThreshold  = 5<<3 | wireFixed64
	tagZeroCountInt   = 6<<3 | wireVarint
	tagZeroCountFloat = 7<<3 | wireFixed64
	tagNegativeSpan   = 8<<3 | wireBytes
	tagNegativeDeltas = 9<<3 | wireBytes
	tagNegativeCounts = 10<<3 | wireBytes
	tagPositiveSpan   = 11<<3 | wireBytes
	tagPositiveDeltas = 12<<3 | wireBytes
	tagPositiveCounts = 13<<3 | wireBytes
	tagResetHint      = 14<<3 | wireVarint
	tagCustomValues   = 16<<3 | wireBytes // The only tag of two bytes. The second is 1.

	tagSpanOffset = 1<<3 | wireVarint
	tagSpanLength = 2<<3 | wireVarint
)

const negativeZeroBits = 1 << 63

// AppendEncoded appends the bytes of EncodeHistogram.
func (h *Histogram) AppendEncoded(b []byte) []byte {
	if x := h.H; x != nil {
		b = binary.AppendUvarint(append(b, tagCountInt), x.Count)
		b = appendScalars(b, x.Sum, x.Schema, x.ZeroThreshold)
		b = binary.AppendUvarint(append(b, tagZeroCountInt), x.ZeroCount)
		b = appendSpans(b, tagNegativeSpan, x.NegativeSpans)
		b = appendDeltas(b, tagNegativeDeltas, x.NegativeBuckets)
		b = appendSpans(b, tagPositiveSpan, x.PositiveSpans)
		b = appendDeltas(b, tagPositiveDeltas, x.PositiveBuckets)
		return appendLastFields(b, x.CounterResetHint, x.CustomValues, x.Sum, x.ZeroThreshold)
	}
	x := h.FH
	b = appendDouble(b, tagCountFloat, x.Count)
	b = appendScalars(b, x.Sum, x.Schema, x.ZeroThreshold)
	b = appendDouble(b, tagZeroCountFloat, x.ZeroCount)
	b = appendSpans(b, tagNegativeSpan, x.NegativeSpans)
	b = appendDoubles(b, tagNegativeCounts, x.NegativeBuckets)
	b = appendSpans(b, tagPositiveSpan, x.PositiveSpans)
	b = appendDoubles(b, tagPositiveCounts, x.PositiveBuckets)
	return appendLastFields(b, x.CounterResetHint, x.CustomValues, x.Sum, x.ZeroThreshold)
}

func appendScalars(b []byte, sum float64, schema int32, zeroThreshold float64) []byte {
	if sum != 0 {
		b = appendDouble(b, tagSum, sum)
	}
	b = appendUnlessZero(b, tagSchema, zigzag(int64(schema)))
	if zeroThreshold != 0 {
		b = appendDouble(b, tagZeroThreshold, zeroThreshold)
	}
	return b
}

func appendLastFields(b []byte, hint histogram.CounterResetHint, customValues []float64, sum, zeroThreshold float64) []byte {
	b = appendUnlessZero(b, tagResetHint, uint64(hint))
	b = appendDoubles(b, tagCustomValues, customValues)
	if math.Float64bits(sum) == negativeZeroBits {
		b = appendDouble(b, tagSum, sum)
	}
	if math.Float64bits(zeroThreshold) == negativeZeroBits {
		b = appendDouble(b, tagZeroThreshold, zeroThreshold)
	}
	return b
}

func appendUnlessZero(b []byte, tag byte, v uint64) []byte {
	if v == 0 {
		return b
	}
	return binary.AppendUvarint(append(b, tag), v)
}

func appendDouble(b []byte, tag byte, v float64) []byte {
	return binary.LittleEndian.AppendUint64(append(b, tag), math.Float64bits(v))
}

func appendSpans(b []byte, tag byte, spans []histogram.Span) []byte {
	for _, s := range spans {
		b = append(b, tag, 0)
		start := len(b)
		b = appendUnlessZero(b, tagSpanOffset, zigzag(int64(s.Offset)))
		b = appendUnlessZero(b, tagSpanLength, uint64(s.Length))
		b[start-1] = byte(len(b) - start)
	}
	return b
}

func appendDeltas(b []byte, tag byte, deltas []int64) []byte {
	if len(deltas) == 0 {
		return b
	}
	var size uint64
	for _, d := range deltas {
		size += uint64(bits.Len64(zigzag(d)|1)+6) / 7
	}
	b = binary.AppendUvarint(append(b, tag), size)
	for _, d := range deltas {
		b = binary.AppendUvarint(b, zigzag(d))
	}
	return b
}

func appendDoubles(b []byte, tag uint64, values []float64) []byte {
	if len(values) == 0 {
		return b
	}
	b = binary.AppendUvarint(binary.AppendUvarint(b, tag), uint64(8*len(values)))
	for _, v := range values {
		b = binary.LittleEndian.AppendUint64(b, math.Float64bits(v))
	}
	return b
}

func zigzag(v int64) uint64   { return uint64(v<<1) ^ uint64(v>>63) }
func unzigzag(v uint64) int64 { return int64(v>>1) ^ -int64(v&1) }

// histogramFields is a parsed message whose lists are still encoded.
type histogramFields struct {
	floatCounts        bool
	count, zeroCount   uint64 // With floatCounts, the bits of a float.
	sum, zeroThreshold float64
	schema             int32
	hint               histogram.CounterResetHint

	negativeSpans, negativeBuckets string
	positiveSpans, positiveBuckets string
	customValues                   string
	sameSpans                      bool // As in the histogram that was parsed before.
}

func (f *histogramFields) asFloat(count uint64) float64 {
	if f.floatCounts {
		return math.Float64frombits(count)
	}
	return float64(count)
}

func (f *histogramFields) parseTotals(r *wireReader) {
	f.floatCounts = r.next(tagCountFloat)
	if f.floatCounts {
		f.count = r.fixed64()
	} else {
		r.expect(tagCountInt)
		f.count = r.varint()
	}
	if r.next(tagSum) {
		f.sum = math.Float64frombits(r.fixed64())
	}
}

// parse reports whether e has the expected layout. It does not look inside the packed lists.
// f is either zero or another histogram. Consecutive samples mostly have the same spans, which are then skipped at once.
func (f *histogramFields) parse(e EncodedHistogram) bool {
	negativeSpans, positiveSpans := f.negativeSpans, f.positiveSpans
	*f = histogramFields{}
	r := &wireReader{data: string(e)}
	f.parseTotals(r)
	if r.next(tagSchema) {
		f.schema = r.signed32()
	}
	if r.next(tagZeroThreshold) {
		f.zeroThreshold = math.Float64frombits(r.fixed64())
	}
	negative, positive := byte(tagNegativeDeltas), byte(tagPositiveDeltas)
	if f.floatCounts {
		negative, positive = tagNegativeCounts, tagPositiveCounts
		r.expect(tagZeroCountFloat)
		f.zeroCount = r.fixed64()
	} else {
		r.expect(tagZeroCountInt)
		f.zeroCount = r.varint()
	}
	f.negativeSpans = r.skipSpans(tagNegativeSpan, negativeSpans)
	if r.next(negative) {
		f.negativeBuckets = r.list()
	}
	f.positiveSpans = r.skipSpans(tagPositiveSpan, positiveSpans)
	f.sameSpans = f.negativeSpans == negativeSpans && f.positiveSpans == positiveSpans
	if r.next(positive) {
		f.positiveBuckets = r.list()
	}
	if r.next(tagResetHint) {
		f.hint = histogram.CounterResetHint(r.varint())
	}
	if r.next(tagCustomValues) {
		r.expect(1)
		f.customValues = r.list()
	}
	if f.sum == 0 && r.next(tagSum) {
		f.sum = math.Float64frombits(r.fixed64())
	}
	if f.zeroThreshold == 0 && r.next(tagZeroThreshold) {
		f.zeroThreshold = math.Float64frombits(r.fixed64())
	}
	// Releases up to 0.11.0 stored a threshold of NaN. Prometheus cannot add such a histogram to any other, so one sample
	// would fail every query and rule that aggregates its metric.
	if math.IsNaN(f.zeroThreshold) {
		f.zeroThreshold = 0
	}
	return !r.bad && r.at == len(e)
}

// listsAreComplete reports whether each list consists of whole elements.
func (f *histogramFields) listsAreComplete() bool {
	areBuckets := areVarints
	if f.floatCounts {
		areBuckets = areDoubles
	}
	spans := f.sameSpans || areSpans(f.negativeSpans) && areSpans(f.positiveSpans)
	buckets := areBuckets(f.negativeBuckets) && areBuckets(f.positiveBuckets)
	return spans && buckets && areDoubles(f.customValues)
}

func areDoubles(data string) bool { return len(data)%8 == 0 }

func areSpans(data string) bool {
	r := wireReader{data: data}
	for r.at < len(data) {
		r.at++ // The tag.
		r.span()
	}
	return !r.bad
}

// areVarints jumps ahead by the longest valid varint, and then steps back to the end of one.
func areVarints(data string) bool {
	for len(data) > 0 {
		end := min(len(data), binary.MaxVarintLen64)
		for data[end-1] >= 0x80 {
			end--
			if end == 0 {
				return false
			}
		}
		data = data[end:]
	}
	return true
}

// countVarints counts the bytes without a continuation bit.
func countVarints(data string) int {
	n := len(data)
	for ; len(data) >= 8; data = data[8:] {
		n -= bits.OnesCount64(word(data) & 0x8080808080808080)
	}
	for i := range len(data) {
		n -= int(data[i] >> 7)
	}
	return n
}

// word returns the first eight bytes. The conversion does not copy them.
func word(data string) uint64 { return binary.LittleEndian.Uint64([]byte(data[:8])) }

// wireReader reads protobuf values. If one is truncated, it sets bad and returns zero.
type wireReader struct {
	data string
	at   int
	bad  bool
}

// next consumes the next byte if it is the given tag.
func (r *wireReader) next(tag byte) bool {
	if r.at < len(r.data) && r.data[r.at] == tag {
		r.at++
		return true
	}
	return false
}

func (r *wireReader) expect(tag byte) {
	if !r.next(tag) {
		r.bad = true
	}
}

func (r *wireReader) varint() (v uint64) {
	for shift := uint(0); shift < 64 && r.at < len(r.data); shift += 7 {
		b := r.data[r.at]
		r.at++
		v |= uint64(b&0x7f) << shift
		if b < 0x80 {
			return v
		}
	}
	r.bad = true
	return 0
}

func (r *wireReader) signed32() int32 { return int32(unzigzag(uint64(uint32(r.varint())))) }

func (r *wireReader) fixed64() uint64 {
	if len(r.data)-r.at < 8 {
		r.bad = true
		return 0
	}
	r.at += 8
	return word(r.data[r.at-8:])
}

func (r *wireReader) list() string {
	size := r.varint()
	if size > uint64(len(r.data)-r.at) {
		r.bad = true
		return ""
	}
	start := r.at
	r.at += int(size)
	return r.data[start:r.at]
}

// skipSpans returns the consecutive fields with a tag, including their tags. likely is an earlier result.
func (r *wireReader) skipSpans(tag byte, likely string) string {
	start := r.at
	if likely != "" && strings.HasPrefix(r.data[start:], likely) {
		r.at += len(likely)
	}
	for r.next(tag) {
		r.list()
	}
	return r.data[start:r.at]
}

// span reads a span whose tag has been consumed.
func (r *wireReader) span() (s histogram.Span) {
	size := r.varint()
	start := r.at
	if r.next(tagSpanOffset) {
		s.Offset = r.signed32()
	}
	if r.next(tagSpanLength) {
		s.Length = uint32(r.varint())
	}
	r.bad = r.bad || uint64(r.at-start) != size
	return s
}
