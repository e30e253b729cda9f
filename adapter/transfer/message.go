package transfer

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"herringbone/storage/series"
)

// messageBytes is the size before compression at which a request is sent.
const messageBytes = 1 << 20

// maxSeriesBytes is the size at which a series is split between requests. It holds a day of five floats per second.
const maxSeriesBytes = 8 << 20

// message is a request of remote-write 2.0 that is being made. The generated code would lose the sign of
// negative zeros, and takes several times as long.
type message struct {
	refs    map[string]uint32 // Of texts.
	symbols []byte            // The texts, encoded.
	series  []byte            // Those that are closed, encoded.
	samples int

	open       bool
	labels     labels.Labels // Of the open series.
	content    []byte        // Its floats or exemplars.
	histograms []byte        // Its histograms, which the specification forbids in one TimeSeries with floats.
	scratch    []byte

	uncompressed, compressed []byte
}

func newMessage() *message { return &message{refs: map[string]uint32{}} }

// Tags of protobuf fields: number<<3 | wire type.
const (
	tagSymbol    = 4<<3 | 2 // Of the request.
	tagSeries    = 5<<3 | 2
	tagRefs      = 1<<3 | 2 // Of a series.
	tagSample    = 2<<3 | 2
	tagHistogram = 3<<3 | 2

	tagValue, tagTime, tagStart         = 1<<3 | 1, 2 << 3, 3 << 3 // Of a sample.
	tagHistogramTime, tagHistogramStart = 15 << 3, 17 << 3         // Of a histogram.
)

func (m *message) full() bool { return len(m.symbols)+len(m.series)+m.openBytes() >= messageBytes }

func (m *message) seriesTooLong() bool { return m.openBytes() >= maxSeriesBytes }

func (m *message) openBytes() int { return len(m.content) + len(m.histograms) }

func (m *message) begin(ls labels.Labels) {
	m.open, m.labels = true, ls
	m.content, m.histograms = m.content[:0], m.histograms[:0]
}

func (m *message) add(kind chunkenc.ValueType, it chunkenc.Iterator) error {
	b := m.scratch[:0]
	switch kind {
	case chunkenc.ValFloat:
		t, v := it.At()
		b = binary.LittleEndian.AppendUint64(append(b, tagValue), math.Float64bits(v))
		b = binary.AppendUvarint(append(b, tagTime), uint64(t))
		if start := it.AtST(); start != 0 {
			b = binary.AppendUvarint(append(b, tagStart), uint64(start))
		}
		m.content = appendField(m.content, tagSample, b)
	case chunkenc.ValHistogram, chunkenc.ValFloatHistogram:
		b = appendHistogram(b, kind, it)
		b = binary.AppendUvarint(append(b, tagHistogramTime), uint64(it.AtT()))
		b = binary.AppendUvarint(binary.AppendUvarint(b, tagHistogramStart), uint64(it.AtST()))
		m.histograms = appendField(m.histograms, tagHistogram, b)
	default:
		return fmt.Errorf("unsupported sample type %v", kind)
	}
	m.scratch = b
	m.samples++
	return nil
}

// appendHistogram encodes the histogram that an iterator is at, without its times.
func appendHistogram(b []byte, kind chunkenc.ValueType, it chunkenc.Iterator) []byte {
	var h series.Histogram
	if kind == chunkenc.ValHistogram {
		_, h.H = it.AtHistogram(nil)
	} else {
		_, h.FH = it.AtFloatHistogram(nil)
	}
	return h.AppendEncoded(b)
}

func appendField(b []byte, tag byte, content []byte) []byte {
	return append(binary.AppendUvarint(append(b, tag), uint64(len(content))), content...)
}

// end closes the open series.
func (m *message) end() {
	if m.open && m.openBytes() > 0 {
		b := m.scratch[:0]
		m.ref("") // The first text is the empty one.
		m.labels.Range(func(l labels.Label) {
			b = binary.AppendUvarint(b, uint64(m.ref(l.Name)))
			b = binary.AppendUvarint(b, uint64(m.ref(l.Value)))
		})
		m.scratch = b
		m.addTimeSeries(b, m.content)
		m.addTimeSeries(b, m.histograms)
	}
	m.open, m.content, m.histograms = false, m.content[:0], m.histograms[:0]
}

// addTimeSeries adds a TimeSeries with encoded label references and fields, unless it has no fields.
func (m *message) addTimeSeries(refs, fields []byte) {
	if len(fields) == 0 {
		return
	}
	m.series = append(m.series, tagSeries)
	m.series = binary.AppendUvarint(m.series, uint64(1+uvarintSize(len(refs))+len(refs)+len(fields)))
	m.series = append(appendField(m.series, tagRefs, refs), fields...)
}

func uvarintSize(n int) int {
	return len(binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen64), uint64(n)))
}

func (m *message) ref(text string) uint32 {
	n, known := m.refs[text]
	if !known {
		n = uint32(len(m.refs))
		m.refs[text] = n
		m.symbols = binary.AppendUvarint(append(m.symbols, tagSymbol), uint64(len(text)))
		m.symbols = append(m.symbols, text...)
	}
	return n
}

// body returns the request. It is valid until reset.
func (m *message) body() []byte {
	m.uncompressed = append(append(m.uncompressed[:0], m.symbols...), m.series...)
	m.compressed = snappy.Encode(m.compressed[:cap(m.compressed)], m.uncompressed)
	return m.compressed
}

func (m *message) reset() {
	clear(m.refs)
	m.symbols, m.series, m.samples = m.symbols[:0], m.series[:0], 0
}
