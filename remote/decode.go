package remote

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"herringbone/remote/pipeline"
	"herringbone/storage/series"
)

// Tags of the outermost fields: of prometheus.WriteRequest, and of
// io.prometheus.write.v2.Request. Each version's decoder knows a body of the other
// by them.
const (
	tagOneSeries   = 1<<3 | Bytes
	tagOneMetadata = 3<<3 | Bytes

	tagTwoSymbol = 4<<3 | Bytes
	tagTwoSeries = 5<<3 | Bytes
)

// decoder turns one decoded body into a batch and keeps what it set aside. It is
// used by one goroutine and reused for request after request; reset starts the
// next one.
//
// Memory: a message of two bytes can stand for a struct of hundreds, so the
// number of things in a request is bounded (see bounds). written bounds
// what its symbol references add up to.
type decoder struct {
	batch    series.Batch
	setAside series.Written // Only Rejected is used.

	maxTime   int64 // Samples after it are in the future, milliseconds.
	ahead     time.Duration
	sawFuture bool // Something was set aside because of maxTime.

	budget
	written     int64         // Bytes that symbol references may still amount to.
	labelLimits series.Limits // For formats that must check labels before they build keys.

	// spill, if set, stores the batch. It is called between two series when the batch has grown to spillBytes.
	spill  func() error
	spills int

	current  current
	problems []problem // Of the current series.
	keys     pipeline.Arena
	scratch  []byte // Labels (1.0) or references (2.0) that do not lie in one piece.
	builder  labels.ScratchBuilder

	// For 2.0 only.
	typeAndUnit  bool // See Options.TypeAndUnitLabels.
	symbols      symbols
	refs         []uint32 // The series' references, decoded.
	last         writtenSeries
	labels       [1024]writtenLabel // By value reference, modulo.
	texts        interner
	lastMetadata metadataRef
	lastFamily   []byte
}

// current is what the decoder knows of the series that it is in.
type current struct {
	samples, histograms, exemplars int // Lengths of the batch's lists at its start.

	future     int // Samples and histograms set aside for their time.
	futureTime int64

	start     int64 // 2.0, field 6 of old senders: start time of all samples.
	metadata  metadataRef
	described bool // The metadata is in the batch.

	checkedPoint uint32 // See series.Entry.
}

// problem is what is set aside of the open series for one reason.
type problem struct {
	reason series.Reason
	n      int
	first  error
}

// reset prepares for the next body. now is the clock's milliseconds.
func (d *decoder) reset(b bounds, now int64, ahead time.Duration, written int64, reserve func(int64) error) {
	d.maxTime, d.ahead, d.sawFuture = now+ahead.Milliseconds(), ahead, false
	d.budget, d.written = newBudget(b, reserve), written
	d.emptyBatch()
	clear(d.labels[:min(len(d.labels), len(d.symbols.spans))]) // Those that the last request used.
	d.symbols.reset(nil)
	d.last = writtenSeries{refs: d.last.refs[:0]}
	d.texts.Trim()
	d.lastMetadata, d.lastFamily = metadataRef{}, nil
}

func (d *decoder) emptyBatch() {
	d.batch.Reset()
	d.setAside, d.reserved = series.Written{}, 0
	d.keys.Reset(d.charge)
}

// spillBytes is the size at which the batch of a streamed format is stored.
const spillBytes = 16 << 20

// open starts a series.
func (d *decoder) open() error {
	if d.reserved >= spillBytes && d.spill != nil {
		if err := d.spill(); err != nil {
			return err
		}
		d.spills++
		d.emptyBatch()
	}
	return d.openInBatch()
}

// openInBatch starts a series without storing the batch first.
func (d *decoder) openInBatch() error {
	d.current = current{
		samples:    len(d.batch.Samples),
		histograms: len(d.batch.Histograms),
		exemplars:  len(d.batch.Exemplars),
	}
	clear(d.problems)
	d.problems = d.problems[:0]
	return d.take(&d.left.series, pipeline.EntryBytes)
}

// describe adds the metadata of a metric.
func (d *decoder) describe(m series.Metadata) error {
	if err := d.take(&d.left.metadata, pipeline.MetadataBytes); err != nil {
		return err
	}
	d.batch.Metadata = append(d.batch.Metadata, m)
	return nil
}

// sample adds one decoded sample to the open series.
func (d *decoder) sample(s series.Sample) {
	if s.T > d.maxTime {
		d.early(s.T)
		return
	}
	d.batch.Samples = append(d.batch.Samples, s)
}

// early sets a sample or histogram aside because its time t is too far ahead.
func (d *decoder) early(t int64) {
	d.sawFuture = true
	if d.current.future++; d.current.future == 1 {
		d.current.futureTime = t
	}
}

// spoil sets one thing of the open series aside because of err.
func (d *decoder) spoil(r series.Reason, what string, err error) {
	for i := range d.problems {
		if d.problems[i].reason == r {
			d.problems[i].n++
			return
		}
	}
	d.problems = append(d.problems, problem{r, 1, fmt.Errorf("%s: %w", what, err)})
}

// close ends the open series, whose key is a slice that stays as it is until the
// next reset.
func (d *decoder) close(key []byte) {
	c := &d.current
	e := series.Entry{
		Key:        key,
		Samples:    int32(len(d.batch.Samples) - c.samples),
		Histograms: int32(len(d.batch.Histograms) - c.histograms),
		Exemplars:  int32(len(d.batch.Exemplars) - c.exemplars),

		CheckedPoint: c.checkedPoint,
	}
	if d.spoiled() > 0 {
		d.report(key)
	}
	if e.Samples|e.Histograms|e.Exemplars != 0 {
		d.batch.Entries = append(d.batch.Entries, e)
		return
	}
	if d.spoiled() == 0 && !c.described {
		d.setAside.RejectSeries(series.ReasonEmpty, key, 1, func() string {
			return pipeline.Describe(key) + ": the series has no samples, histograms or exemplars"
		})
	}
}

// spoiled is the number of things of the open series that were set aside.
func (d *decoder) spoiled() int {
	n := d.current.future
	for _, p := range d.problems {
		n += p.n
	}
	return n
}

// report moves what was set aside in the open series to the request's account.
func (d *decoder) report(key []byte) {
	c := &d.current
	if c.future > 0 {
		d.setAside.RejectSeries(series.ReasonFuture, key, c.future, func() string { return d.describeFuture(key, c.futureTime) })
	}
	for _, p := range d.problems {
		d.setAside.RejectSeries(p.reason, key, p.n, func() string { return pipeline.Describe(key) + ": " + p.first.Error() })
	}
}

// drop ends the open series by setting all of it aside because of err. key is nil if the labels are unreadable.
func (d *decoder) drop(key []byte, err error) {
	c := &d.current
	n := len(d.batch.Samples) - c.samples + len(d.batch.Histograms) - c.histograms + len(d.batch.Exemplars) - c.exemplars
	n += d.spoiled()
	clear(d.batch.Histograms[c.histograms:])
	clear(d.batch.Exemplars[c.exemplars:])
	d.batch.Samples = d.batch.Samples[:c.samples]
	d.batch.Histograms = d.batch.Histograms[:c.histograms]
	d.batch.Exemplars = d.batch.Exemplars[:c.exemplars]
	d.setAside.RejectSeries(series.ReasonLabels, key, max(n, 1), err.Error)
}

func (d *decoder) describeFuture(key []byte, t int64) string {
	return fmt.Sprintf("%s: timestamp %s is more than %v in the future (remote_write.max_future)", pipeline.Describe(key), time.UnixMilli(t).UTC().Format(time.RFC3339Nano), d.ahead)
}

// metadataRef is a 2.0 Metadata message. It comes with every series, often empty.
type metadataRef struct{ kind, help, unit uint32 }

// writtenSeries is the series that was written out last: senders put several of the
// same labels behind each other (samples, exemplars).
type writtenSeries struct {
	valid bool
	refs  []byte // As sent.
	size  int    // Upper bound for the key's length.
	key   []byte
	name  []byte // The metric.
	err   error  // The references are wrong; wraps series.ErrInvalid.
}

// writtenLabel is where in the arena a label was written before. Most labels of
// a request come in many of its series.
type writtenLabel struct {
	name, value uint32
	label       []byte
}

// labelOverhead is what tags and lengths add to one label at most.
const labelOverhead = 3 + 3*5

// Tags of Sample, and its field numbers as bits.
const (
	tagSampleValue = 1<<3 | fixed64
	tagSampleTime  = 2<<3 | varint
	tagSampleStart = 3<<3 | varint // 2.0 only.

	fieldsSample = 1<<1 | 1<<2 | 1<<3
)

// decodeSample decodes a Sample of either version.
func decodeSample(m []byte) (s series.Sample, ok bool) {
	if len(m) == 16 && m[0] == tagSampleValue && m[9] == tagSampleTime {
		if t, ok := sixByteUvarint(binary.LittleEndian.Uint64(m[8:]) >> 16); ok {
			return series.Sample{T: int64(t), V: math.Float64frombits(binary.LittleEndian.Uint64(m[1:]))}, true
		}
	}
	for i := 0; i < len(m); {
		switch m[i] {
		case tagSampleValue:
			if len(m)-i < 9 {
				return s, false
			}
			s.V = math.Float64frombits(binary.LittleEndian.Uint64(m[i+1:]))
			i += 9
		case tagSampleTime, tagSampleStart:
			v, next := uvarint(m, i+1)
			if next == 0 {
				return s, false
			}
			if m[i] == tagSampleTime {
				s.T = int64(v)
			} else {
				s.Start = int64(v)
			}
			i = next
		default:
			if i = skipField(m, i, fieldsSample); i == 0 {
				return s, false
			}
		}
	}
	return s, true
}

// Tags of 1.0's TimeSeries.
const (
	tagOneLabel     = 1<<3 | Bytes
	tagOneSample    = 2<<3 | Bytes
	tagOneExemplar  = 3<<3 | Bytes
	tagOneHistogram = 4<<3 | Bytes
)

// Field numbers of a message, as bits.
const (
	fieldsOneRequest = 1<<1 | 1<<3
	fieldsOneSeries  = 1<<1 | 1<<2 | 1<<3 | 1<<4
)

// decodeOne decodes a remote-write 1.0 request. Keys are slices of body. Errors
// wrap series.ErrInvalid, or series.ErrOverload from reserving memory. Its loop over the
// request is much like that of decodeTwo: one for both takes 4 % more instructions.
func (d *decoder) decodeOne(body []byte) error {
	known, foreign := 0, 0
	for i := 0; i < len(body); {
		tag := body[i]
		switch tag {
		case tagOneSeries, tagOneMetadata:
			field, next := lengthPrefixed(body, i+1)
			if next == 0 {
				return malformed("remote-write 1.0 request")
			}
			if err := d.fieldOne(tag, field); err != nil {
				return err
			}
			i = next
			known++
		default:
			if tag == tagTwoSymbol || tag == tagTwoSeries {
				foreign++
			}
			if i = skipField(body, i, fieldsOneRequest); i == 0 {
				return malformed("remote-write 1.0 request")
			}
		}
	}
	if known == 0 && foreign > 0 {
		return errTwoSentAsOne
	}
	return nil
}

func (d *decoder) fieldOne(tag byte, field []byte) error {
	if tag == tagOneMetadata {
		return d.metadataOne(field)
	}
	return d.seriesOne(field)
}

// seriesOne decodes one TimeSeries.
func (d *decoder) seriesOne(m []byte) error {
	if err := d.open(); err != nil {
		return err
	}
	var key pieces
	for i := 0; i < len(m); {
		tag := m[i]
		if tag == tagOneLabel {
			next := shortRun(m, i, tagOneLabel)
			if next == i { // One long label.
				if _, next = lengthPrefixed(m, i+1); next == 0 {
					return malformed("TimeSeries")
				}
			}
			d.scratch = key.add(m, i, next, d.scratch)
			i = next
			continue
		}
		if tag < tagOneLabel || tag > tagOneHistogram || tag&7 != Bytes {
			if i = skipField(m, i, fieldsOneSeries); i == 0 {
				return malformed("TimeSeries")
			}
			continue
		}
		var field []byte
		if field, i = lengthPrefixed(m, i+1); i == 0 {
			return malformed("TimeSeries")
		}
		if err := d.valueOne(tag, field); err != nil {
			return err
		}
	}
	return d.closeOne(m, key)
}

// pieces are the labels of a series in the message that it came in. Every known
// sender writes them in one piece, which then is the key; else they are put
// together in scratch.
type pieces struct {
	from, to int
	apart    bool
}

// add takes note of more labels at m[from:to]. It returns scratch.
func (p *pieces) add(m []byte, from, to int, scratch []byte) []byte {
	switch {
	case p.apart:
		return append(scratch, m[from:to]...)
	case p.to == 0:
		p.from, p.to = from, to
	case p.to == from:
		p.to = to
	default:
		p.apart = true
		return append(append(scratch[:0], m[p.from:p.to]...), m[from:to]...)
	}
	return scratch
}

// closeOne ends the open series, which came as m.
func (d *decoder) closeOne(m []byte, p pieces) error {
	if !p.apart {
		d.close(m[p.from:p.to:p.to])
		return nil
	}
	key, err := d.keys.Take(len(d.scratch))
	if err != nil {
		return err
	}
	d.close(append(key, d.scratch...))
	return nil
}

// valueOne decodes a sample, exemplar or histogram of the open series.
func (d *decoder) valueOne(tag byte, field []byte) error {
	if err := d.count(); err != nil {
		return err
	}
	switch tag {
	case tagOneSample:
		s, ok := decodeSample(field)
		if !ok {
			return malformed("Sample")
		}
		s.Start = 0 // Not a field of 1.0.
		d.sample(s)
		return nil
	case tagOneExemplar:
		return d.exemplarOne(field)
	default:
		return d.histogramOne(field)
	}
}

var errSymbolExpansion = series.Errorf(series.ErrInvalid, "the symbol references of the request expand to more than remote_write.max_decoded_body; send smaller requests")

// symbols is the table of a 2.0 request: where in its body each string lies.
// Eight bytes a symbol, because a symbol may be as short as two.
type symbols struct {
	body  []byte
	spans []span
}

type span struct{ from, to uint32 }

const spanBytes = 8

func (s *symbols) reset(body []byte) { s.body, s.spans = body, s.spans[:0] }

func (s *symbols) add(from, to int) { s.spans = append(s.spans, span{uint32(from), uint32(to)}) }

// at returns symbol i, which must be in the table.
func (s *symbols) at(i uint32) []byte {
	p := s.spans[i]
	return s.body[p.from:p.to]
}

func (s *symbols) isMetricName(i uint32) bool {
	p := s.spans[i]
	return p.to-p.from == uint32(len(metricName)) && string(s.body[p.from:p.to]) == metricName
}

// check reports whether i is in the table. The error wraps series.ErrInvalid.
func (s *symbols) check(i uint32, what string) error {
	if int(i) < len(s.spans) {
		return nil
	}
	return series.Errorf(series.ErrInvalid, "%s reference %d is outside the table of %d symbols", what, i, len(s.spans))
}

const metricName = "__name__"

// maxHistogramBytes bounds one encoded histogram. Prometheus' own decoder makes
// up to 24 bytes of one; the widest real histograms have a few KiB.
const maxHistogramBytes = 256 << 10

// wireHistogram is a histogram as a version of the protocol writes it.
type wireHistogram interface {
	Unmarshal([]byte) error
	IsFloatHistogram() bool
	ToIntHistogram() *histogram.Histogram
	ToFloatHistogram() *histogram.FloatHistogram
}

// histogramOne decodes a 1.0 Histogram of the open series.
func (d *decoder) histogramOne(field []byte) error {
	var m prompb.Histogram
	if ok, err := d.decodeHistogram(field, &m); !ok {
		return err
	}
	return d.histogram(histogramOf(&m, series.Histogram{T: m.Timestamp}))
}

// histogramTwo decodes a 2.0 Histogram of the open series.
func (d *decoder) histogramTwo(field []byte) error {
	var m writev2.Histogram
	if ok, err := d.decodeHistogram(field, &m); !ok {
		return err
	}
	return d.histogram(histogramOf(&m, series.Histogram{T: m.Timestamp, Start: m.StartTimestamp}))
}

// decodeHistogram decodes field into m, within the limits of a request. A histogram that is too large is rejected on its own.
func (d *decoder) decodeHistogram(field []byte, m wireHistogram) (ok bool, err error) {
	if err := d.take(&d.left.histograms, 0); err != nil {
		return false, err
	}
	if len(field) > maxHistogramBytes {
		d.spoil(series.ReasonHistogram, "histogram", fmt.Errorf("it has %d bytes, and the limit is %d", len(field), maxHistogramBytes))
		return false, nil
	}
	if err := m.Unmarshal(field); err != nil {
		return false, series.Errorf(series.ErrInvalid, "decode Histogram: %w", err)
	}
	return true, nil
}

// histogramOf gives h, which has times only, the buckets of m.
func histogramOf(m wireHistogram, h series.Histogram) series.Histogram {
	if m.IsFloatHistogram() {
		h.FH = m.ToFloatHistogram()
	} else {
		h.H = m.ToIntHistogram()
	}
	return h
}

// histogram checks h, reduces a resolution that storage does not have, and adds
// it to the open series. Its own error is that of reserving memory.
func (d *decoder) histogram(h series.Histogram) error {
	if h.T > d.maxTime {
		d.early(h.T)
		return nil
	}
	if err := checkHistogram(h); err != nil {
		d.spoil(series.ReasonHistogram, "histogram", err)
		return nil
	}
	d.batch.Histograms = append(d.batch.Histograms, h)
	return d.charge(pipeline.HistogramBytes + int64(unsafe.Sizeof(histogram.FloatHistogram{})) + bucketBytes(h))
}

// bucketBytes is the memory of h's buckets and spans: up to eight bytes for each of the
// request.
func bucketBytes(h series.Histogram) int64 {
	if b := h.H; b != nil {
		return 8 * int64(len(b.PositiveBuckets)+len(b.NegativeBuckets)+len(b.PositiveSpans)+len(b.NegativeSpans)+len(b.CustomValues))
	}
	b := h.FH
	return 8 * int64(len(b.PositiveBuckets)+len(b.NegativeBuckets)+len(b.PositiveSpans)+len(b.NegativeSpans)+len(b.CustomValues))
}

func checkHistogram(h series.Histogram) error {
	if h.H != nil {
		if tooFine(h.H.Schema) {
			if err := h.H.ReduceResolution(histogram.ExponentialSchemaMax); err != nil {
				return err
			}
		}
		h.H.CounterResetHint = knownHint(h.H.CounterResetHint)
		return h.H.Validate()
	}
	if tooFine(h.FH.Schema) {
		if err := h.FH.ReduceResolution(histogram.ExponentialSchemaMax); err != nil {
			return err
		}
	}
	h.FH.CounterResetHint = knownHint(h.FH.CounterResetHint)
	return h.FH.Validate()
}

// tooFine: the schema is known, but of a resolution that storage reduces.
func tooFine(schema int32) bool {
	return histogram.IsExponentialSchemaReserved(schema) && schema > histogram.ExponentialSchemaMax
}

// knownHint replaces hints of a later protocol: unknown is always right.
func knownHint(h histogram.CounterResetHint) histogram.CounterResetHint {
	if h > histogram.GaugeType {
		return histogram.UnknownCounterReset
	}
	return h
}

// maxExemplarBytes bounds the labels of one exemplar. OpenMetrics 1.0 allows 128
// characters; others send a few attributes more.
const maxExemplarBytes = 4 << 10

// Tags of Exemplar, and its field numbers as bits.
const (
	tagExemplarLabel = 1<<3 | Bytes // 2.0: label references, packed.
	tagExemplarRef   = 1<<3 | varint
	tagExemplarValue = 2<<3 | fixed64
	tagExemplarTime  = 3<<3 | varint

	fieldsExemplar = 1<<1 | 1<<2 | 1<<3
)

// decodeExemplar decodes an Exemplar of either version but for its labels: label gets
// each field 1, whose tag says how it is written.
func decodeExemplar(m []byte, label func(tag byte, field []byte) bool) (e series.Exemplar, ok bool) {
	for i := 0; i < len(m); {
		at, tag := i, m[i]
		switch tag {
		case tagExemplarLabel:
			var field []byte
			if field, i = lengthPrefixed(m, i+1); i == 0 || !label(tag, field) {
				return e, false
			}
		case tagExemplarRef:
			if _, i = uvarint(m, i+1); i == 0 || !label(tag, m[at+1:i]) {
				return e, false
			}
		case tagExemplarValue:
			if len(m)-i < 9 {
				return e, false
			}
			e.V = math.Float64frombits(binary.LittleEndian.Uint64(m[i+1:]))
			i += 9
		case tagExemplarTime:
			var v uint64
			if v, i = uvarint(m, i+1); i == 0 {
				return e, false
			}
			e.T = int64(v)
		default:
			if i = skipField(m, i, fieldsExemplar); i == 0 {
				return e, false
			}
		}
	}
	return e, true
}

// exemplarOne decodes a 1.0 Exemplar of the open series.
func (d *decoder) exemplarOne(m []byte) error {
	ls := exemplarLabels{builder: &d.builder}
	d.builder.Reset()
	e, ok := decodeExemplar(m, func(tag byte, field []byte) bool {
		name, value, ok := decodeLabel(field)
		ls.add(name, value)
		return ok && tag == tagExemplarLabel
	})
	if !ok {
		return malformed("Exemplar")
	}
	d.exemplar(e, ls)
	return nil
}

// decodeLabel decodes a 1.0 Label.
func decodeLabel(m []byte) (name, value []byte, ok bool) {
	const tagName, tagValue, fields = 1<<3 | Bytes, 2<<3 | Bytes, 1<<1 | 1<<2
	for i := 0; i < len(m); {
		switch m[i] {
		case tagName:
			name, i = lengthPrefixed(m, i+1)
		case tagValue:
			value, i = lengthPrefixed(m, i+1)
		default:
			i = skipField(m, i, fields)
		}
		if i == 0 {
			return nil, nil, false
		}
	}
	return name, value, true
}

// exemplarTwo decodes a 2.0 Exemplar of the open series.
func (d *decoder) exemplarTwo(m []byte) error {
	ls := exemplarLabels{builder: &d.builder}
	d.builder.Reset()
	var name uint32 // The reference before, if n is odd.
	var bad error
	n := 0
	e, ok := decodeExemplar(m, func(_ byte, refs []byte) bool {
		for i := 0; i < len(refs); n++ {
			ref, next := shortUvarint(refs, i)
			if next == 0 {
				return false
			}
			switch i = next; {
			case bad != nil:
			case int(ref) >= len(d.symbols.spans):
				bad = d.symbols.check(ref, "label")
			case n%2 == 0:
				name = ref
			default:
				ls.add(d.symbols.at(name), d.symbols.at(ref))
			}
		}
		return true
	})
	if !ok {
		return malformed("Exemplar")
	}
	if n%2 != 0 {
		bad = series.Errorf(series.ErrInvalid, "odd number of label references (%d)", n)
	}
	if bad != nil {
		d.spoil(series.ReasonLabels, "exemplar", bad)
		return nil
	}
	if ls.err == nil {
		if d.written -= int64(ls.size); d.written < 0 {
			return errSymbolExpansion
		}
	}
	d.exemplar(e, ls)
	return nil
}

// exemplar adds e with the labels ls to the open series.
func (d *decoder) exemplar(e series.Exemplar, ls exemplarLabels) {
	var err error
	if e.Labels, err = ls.sorted(); err == nil && e.T > d.maxTime {
		d.sawFuture = true
		err = series.Errorf(series.ErrInvalid, "timestamp %d is more than %v in the future", e.T, d.ahead)
	}
	if err != nil {
		d.spoil(series.ReasonExemplar, "exemplar", err)
		return
	}
	d.batch.Exemplars = append(d.batch.Exemplars, e)
	d.unreserved += pipeline.ExemplarBytes + int64(ls.size) // Reserved with the next charge.
}

// exemplarLabels are the labels of one exemplar. From the first bad one on, no more are
// kept: a label of two bytes in a request would take many times that in memory.
type exemplarLabels struct {
	builder *labels.ScratchBuilder
	size    int // Bytes of names and values.
	err     error
}

func (ls *exemplarLabels) add(name, value []byte) {
	if ls.err != nil {
		return
	}
	switch ls.size += len(name) + len(value); {
	case ls.size > maxExemplarBytes:
		ls.err = series.Errorf(series.ErrInvalid, "labels are longer than %d bytes", maxExemplarBytes)
	case len(name) == 0 || !utf8.Valid(name) || !utf8.Valid(value):
		ls.err = series.Errorf(series.ErrInvalid, "invalid label %q=%.100q", name, value)
	default:
		ls.builder.Add(string(name), string(value))
	}
}

func (ls *exemplarLabels) sorted() (labels.Labels, error) {
	if ls.err != nil {
		return labels.EmptyLabels(), ls.err
	}
	ls.builder.Sort()
	sorted := ls.builder.Labels()
	if name, dup := sorted.HasDuplicateLabelNames(); dup {
		return labels.EmptyLabels(), series.Errorf(series.ErrInvalid, "duplicate label name %q", name)
	}
	return sorted, nil
}

// metricTypes are the types by their number on the wire, the same in both
// versions.
var metricTypes = [...]string{"unknown", "counter", "gauge", "histogram", "gaugehistogram", "summary", "info", "stateset"}

func metricType(number uint32) string {
	if number < uint32(len(metricTypes)) {
		return metricTypes[number]
	}
	return metricTypes[0]
}

// metadataOne decodes a 1.0 MetricMetadata.
func (d *decoder) metadataOne(field []byte) error {
	var m prompb.MetricMetadata
	if err := m.Unmarshal(field); err != nil {
		return series.Errorf(series.ErrInvalid, "decode MetricMetadata: %w", err)
	}
	if m.MetricFamilyName == "" {
		return nil // Describes nothing.
	}
	return d.describe(series.Metadata{
		Metric: strings.ToValidUTF8(m.MetricFamilyName, "\uFFFD"),
		Type:   metricType(uint32(m.Type)),
		Help:   strings.ToValidUTF8(m.Help, "\uFFFD"),
		Unit:   strings.ToValidUTF8(m.Unit, "\uFFFD"),
	})
}

const (
	tagMetadataType = 1<<3 | varint
	tagMetadataHelp = 3<<3 | varint
	tagMetadataUnit = 4<<3 | varint
	fieldsMetadata  = 1<<1 | 1<<3 | 1<<4
)

func (r metadataRef) present() bool { return r != metadataRef{} }

// decode adds what m says; a field that comes twice counts the second time.
func (r *metadataRef) decode(m []byte) error {
	for i := 0; i < len(m); {
		tag := m[i]
		var v uint64
		switch tag {
		case tagMetadataType, tagMetadataHelp, tagMetadataUnit:
			v, i = uvarint(m, i+1)
		default:
			i = skipField(m, i, fieldsMetadata)
		}
		if i == 0 {
			return malformed("Metadata")
		}
		switch tag {
		case tagMetadataType:
			r.kind = uint32(v)
		case tagMetadataHelp:
			r.help = uint32(v)
		case tagMetadataUnit:
			r.unit = uint32(v)
		}
	}
	return nil
}

// checkMetadata reports whether the open series' metadata refers to the table.
func (d *decoder) checkMetadata() error {
	r := d.current.metadata
	if !r.present() {
		return nil
	}
	if err := d.symbols.check(r.help, "metadata help"); err != nil {
		return err
	}
	return d.symbols.check(r.unit, "metadata unit")
}

// metadataTwo adds the open series' metadata to the batch, unless the series
// before had the same.
func (d *decoder) metadataTwo() error {
	r := d.current.metadata
	if !r.present() || len(d.last.name) == 0 {
		return nil
	}
	family := family(d.last.name, r.kind, len(d.batch.Histograms) > d.current.histograms)
	d.current.described = true
	if r == d.lastMetadata && bytes.Equal(family, d.lastFamily) {
		return nil
	}
	help, unit := d.symbols.at(r.help), d.symbols.at(r.unit)
	// Whoever stores it writes the texts out, for each metric.
	if d.written -= int64(len(family) + len(help) + len(unit)); d.written < 0 {
		return errSymbolExpansion
	}
	d.lastMetadata, d.lastFamily = r, family
	return d.describe(series.Metadata{
		Metric: d.texts.Text(family),
		Type:   metricType(r.kind),
		Help:   d.texts.Text(help),
		Unit:   d.texts.Text(unit),
	})
}

// family is the name that metadata of metric name is known under: for the parts of
// a classic histogram or summary the name without what names the part, as 1.0
// senders send it. A native histogram has no parts.
func family(name []byte, kind uint32, native bool) []byte {
	if native {
		return name
	}
	var parts []string
	switch metricType(kind) {
	case "histogram":
		parts = []string{"_bucket", "_count", "_sum"}
	case "gaugehistogram":
		parts = []string{"_bucket", "_gcount", "_gsum", "_count", "_sum"}
	case "summary":
		parts = []string{"_count", "_sum"}
	}
	for _, p := range parts {
		if len(name) > len(p) && bytes.HasSuffix(name, []byte(p)) {
			return name[:len(name)-len(p)]
		}
	}
	return name
}

const (
	typeLabel = "__type__"
	unitLabel = "__unit__"
)

// typedKey returns the key of the open 2.0 series with the type and the unit of its
// metadata as labels, if Options.TypeAndUnitLabels says so. They replace labels of
// these names that were sent. Without metadata the series stays what it is.
func (d *decoder) typedKey() ([]byte, error) {
	m := d.current.metadata
	kind, unit := metricType(m.kind), []byte(nil)
	if m.unit != 0 {
		unit = d.symbols.at(m.unit)
	}
	if kind == metricTypes[0] {
		kind = ""
	}
	if !d.typeAndUnit || kind == "" && len(unit) == 0 {
		return d.last.key, nil
	}
	size := d.last.size + len(typeLabel) + len(kind) + len(unitLabel) + len(unit) + 2*labelOverhead
	if d.written -= int64(size); d.written < 0 {
		return nil, errSymbolExpansion
	}
	key, err := d.keys.Take(size)
	if err != nil {
		return nil, err
	}
	for i := 0; i+1 < len(d.refs); i += 2 {
		if name := d.symbols.at(d.refs[i]); string(name) != typeLabel && string(name) != unitLabel {
			key = series.AppendKeyLabel(key, name, d.symbols.at(d.refs[i+1]))
		}
	}
	if kind != "" {
		key = series.AppendKeyLabel(key, typeLabel, kind)
	}
	if len(unit) > 0 {
		key = series.AppendKeyLabel(key, []byte(unitLabel), unit)
	}
	return key, nil
}
