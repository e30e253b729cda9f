package series

import (
	"errors"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/histogram"
)

// EncodedHistogram is a native histogram in the form of the __histogram__ column: the Histogram message of remote write 2.0,
// without its timestamps. It takes a sixth of the memory of a decoded one, and flushes and merges only copy it.
//
// Every value comes from EncodeHistogram or has passed a HistogramChecker, so decoding cannot fail. The empty string stands for no histogram.
type EncodedHistogram string

// EncodeHistogram encodes h.
func EncodeHistogram(h *Histogram) EncodedHistogram {
	var buffer [512]byte
	return EncodedHistogram(h.AppendEncoded(buffer[:0]))
}

var errMalformedHistogram = errors.New("malformed native histogram")

// HistogramChecker checks the histograms of a file. It must not be used after an error.
type HistogramChecker struct{ fields histogramFields }

// Check returns an error unless e has the layout that EncodeHistogram writes.
func (c *HistogramChecker) Check(e EncodedHistogram) error {
	if !c.fields.parse(e) || !c.fields.listsAreComplete() {
		return errMalformedHistogram
	}
	return nil
}

// HasFloatCounts reports whether e is a float histogram.
func (e EncodedHistogram) HasFloatCounts() bool { return e[0] == tagCountFloat }

// CountAndSum does not decode the buckets.
func (e EncodedHistogram) CountAndSum() (count, sum float64) {
	var f histogramFields
	f.parseTotals(&wireReader{data: string(e)})
	if f.sum == 0 { // A negative zero is at the end.
		f.parse(e)
	}
	return f.asFloat(f.count), f.sum
}

// Decode returns a new histogram, without timestamps.
func (e EncodedHistogram) Decode() Histogram {
	if e.HasFloatCounts() {
		return Histogram{FH: e.DecodeFloat()}
	}
	return Histogram{H: e.DecodeInteger(nil)}
}

// DecodeInteger decodes a histogram with integer counts. It reuses the memory of h, which may be nil.
func (e EncodedHistogram) DecodeInteger(h *histogram.Histogram) *histogram.Histogram {
	if h == nil {
		h = &histogram.Histogram{}
	}
	var f histogramFields
	f.parse(e)
	h.CounterResetHint, h.Schema, h.ZeroThreshold = f.hint, f.schema, f.zeroThreshold
	h.Count, h.ZeroCount, h.Sum = f.count, f.zeroCount, f.sum
	h.NegativeSpans = decodeSpans(h.NegativeSpans, f.negativeSpans)
	h.PositiveSpans = decodeSpans(h.PositiveSpans, f.positiveSpans)
	h.NegativeBuckets = decodeDeltas(h.NegativeBuckets, f.negativeBuckets)
	h.PositiveBuckets = decodeDeltas(h.PositiveBuckets, f.positiveBuckets)
	h.CustomValues = decodeBounds(h.CustomValues, f.customValues)
	return h
}

// DecodeFloat decodes any histogram into new memory, and converts integer counts.
func (e EncodedHistogram) DecodeFloat() *histogram.FloatHistogram {
	d := HistogramDecoder{KeepEmptySpans: true}
	d.Decode(e)
	return new(d.FloatHistogram)
}

// HistogramDecoder decodes one histogram after the other into the same memory. Callers must not change its spans.
type HistogramDecoder struct {
	histogram.FloatHistogram
	// KeepEmptySpans returns the layout as it was sent, which is unsafe for arithmetic: see RemoveEmptySpans.
	// It must not change after the first Decode.
	KeepEmptySpans bool

	fields histogramFields
}

// Decode replaces the decoder's histogram with e, and converts integer counts.
func (d *HistogramDecoder) Decode(e EncodedHistogram) {
	f := &d.fields
	f.parse(e)
	d.CounterResetHint, d.Schema, d.ZeroThreshold = f.hint, f.schema, f.zeroThreshold
	d.Count, d.ZeroCount, d.Sum = f.asFloat(f.count), f.asFloat(f.zeroCount), f.sum
	if !f.sameSpans {
		d.NegativeSpans = decodeSpans(d.NegativeSpans, f.negativeSpans)
		d.PositiveSpans = decodeSpans(d.PositiveSpans, f.positiveSpans)
		if !d.KeepEmptySpans {
			d.NegativeSpans, d.PositiveSpans = RemoveEmptySpans(d.NegativeSpans), RemoveEmptySpans(d.PositiveSpans)
		}
	}
	decodeCounts := sumDeltas
	if f.floatCounts {
		decodeCounts = decodeDoubles
	}
	d.NegativeBuckets = decodeCounts(d.NegativeBuckets, f.negativeBuckets)
	d.PositiveBuckets = decodeCounts(d.PositiveBuckets, f.positiveBuckets)
	d.CustomValues = decodeBounds(d.CustomValues, f.customValues)
}

// RemoveEmptySpans removes spans of length 0 in place, and keeps every bucket at its index. Such spans are valid, and OTLP
// buckets that begin with zeros have one. But Prometheus' addition and subtraction mistake the offset of a leading empty span
// for the index of the first bucket, and then count observations in the wrong bucket.
func RemoveEmptySpans(spans []histogram.Span) []histogram.Span {
	kept := spans[:0]
	var offset int32
	for _, s := range spans {
		offset += s.Offset
		if s.Length > 0 {
			kept = append(kept, histogram.Span{Offset: offset, Length: s.Length})
			offset = 0
		}
	}
	return kept
}

// BucketBytes returns the memory of the buckets and spans once they are decoded.
func (e EncodedHistogram) BucketBytes() int {
	var f histogramFields
	f.parse(e)
	var spans [16]histogram.Span
	n := 8 * (len(decodeSpans(spans[:], f.negativeSpans)) + len(decodeSpans(spans[:], f.positiveSpans)))
	if f.floatCounts {
		return n + len(f.negativeBuckets) + len(f.positiveBuckets)
	}
	return n + 8*(countVarints(f.negativeBuckets)+countVarints(f.positiveBuckets))
}

func decodeSpans(dst []histogram.Span, data string) []histogram.Span {
	dst = dst[:0]
	for r := (wireReader{data: data}); r.at < len(data); {
		r.at++ // The tag.
		dst = append(dst, r.span())
	}
	return dst
}

func decodeDeltas(dst []int64, data string) []int64 {
	dst = resized(dst, countVarints(data))
	r := wireReader{data: data}
	for i := range dst {
		dst[i] = unzigzag(r.varint())
	}
	return dst
}

// sumDeltas returns absolute counts. Like Histogram.ToFloat, it adds them as floats. Queries spend most of their time here.
func sumDeltas(dst []float64, data string) []float64 {
	dst = resized(dst, countVarints(data))
	at, count := 0, 0.0
	for i := range dst {
		b := data[at]
		at++
		v := uint64(b & 0x7f)
		for shift := uint(7); b >= 0x80; shift += 7 {
			b = data[at]
			at++
			v |= uint64(b&0x7f) << (shift & 63)
		}
		count += float64(unzigzag(v))
		dst[i] = count
	}
	return dst
}

func decodeDoubles(dst []float64, data string) []float64 {
	dst = resized(dst, len(data)/8)
	for i := range dst {
		dst[i] = math.Float64frombits(word(data[8*i:]))
	}
	return dst
}

// decodeBounds returns previous if it has the same custom bounds. It never overwrites them, because Prometheus shares
// them between the copies of a histogram.
func decodeBounds(previous []float64, data string) []float64 {
	same := len(data) > 0 && len(data) == 8*len(previous)
	for i := 0; same && i < len(previous); i++ {
		same = math.Float64bits(previous[i]) == word(data[8*i:])
	}
	if same {
		return previous
	}
	return decodeDoubles(nil, data)
}

func resized[T any](s []T, n int) []T { return slices.Grow(s[:0], n)[:n] }
