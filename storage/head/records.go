package head

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"

	"github.com/klauspost/compress/s2"
	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/series"
)

// This file is what stands in the frames of an ingester's write-ahead log.
//
// The payload of a frame is a tenant (length, then its name) and any number of
// Prometheus records (tsdb/record), each preceded by its length. References in them are
// positions in the tenant's series of this generation; a series record precedes, in the
// log, every record that uses its reference, and comes a second time somewhere behind.
// Series records are compressed (typeCompressed).
//
// A batch is one frame, so it is replayed whole or not at all.
//
// A FrameHeader comes before the payload: each frame is in the logs of all nodes that keep the
// generation, and its references are those of the process that wrote it first, its origin. Its
// layer decides which of two samples at one time was written later. Where there is no header,
// the order of the log does.

// RecordWriter writes one payload after the other into the same memory.
type RecordWriter struct {
	plain  record.Encoder
	starts record.Encoder
	buf    []byte             // Space for a FrameHeader, then the payload.
	floats []record.RefSample // Reused by Batch.
}

// NewRecordWriter returns a RecordWriter, on which Begin is to be called first.
func NewRecordWriter() *RecordWriter {
	return &RecordWriter{starts: record.Encoder{EnableSTStorage: true}}
}

// Begin begins a payload.
func (w *RecordWriter) Begin(t series.Tenant) {
	w.buf = append(w.buf[:0], make([]byte, frameHeaderSize)...)
	w.buf = append(binary.AppendUvarint(w.buf, uint64(len(t))), t...)
}

// Payload is what was written since Begin. It is valid until the next Begin.
func (w *RecordWriter) Payload() []byte { return w.buf[frameHeaderSize:] }

// Frame is the payload with a header before it, likewise.
func (w *RecordWriter) Frame(h FrameHeader) []byte {
	h.put(w.buf)
	return w.buf
}

// lengthBytes is the space for a record's length, which is written when the record is whole.
const lengthBytes = 4

func (w *RecordWriter) add(encode func(b []byte) []byte) {
	at := len(w.buf)
	w.buf = encode(append(w.buf, 0, 0, 0, 0))
	binary.BigEndian.PutUint32(w.buf[at:], uint32(len(w.buf)-at-lengthBytes))
}

// usualFloatBytes is enough for most samples in a record: a value, and the differences of reference and time.
const usualFloatBytes = 16

// Floats adds samples of floats.
func (w *RecordWriter) Floats(samples []record.RefSample, withStarts bool) {
	if len(samples) == 0 {
		return
	}
	enc := &w.plain
	if withStarts {
		enc = &w.starts
	}
	w.buf = slices.Grow(w.buf, usualFloatBytes*len(samples))
	w.add(func(b []byte) []byte { return enc.Samples(samples, b) })
}

// Histograms adds native histograms.
func (w *RecordWriter) Histograms(ints []record.RefHistogramSample, floats []record.RefFloatHistogramSample) {
	if len(ints) > 0 {
		w.add(func(b []byte) []byte {
			b, _ = w.starts.HistogramSamples(ints, b) // With start times, custom buckets are not apart.
			return b
		})
	}
	if len(floats) > 0 {
		w.add(func(b []byte) []byte {
			b, _ = w.starts.FloatHistogramSamples(floats, b)
			return b
		})
	}
}

// Exemplars adds exemplars.
func (w *RecordWriter) Exemplars(ex []record.RefExemplar) {
	if len(ex) > 0 {
		w.add(func(b []byte) []byte { return w.plain.Exemplars(ex, b) })
	}
}

// Metadata adds what was said of metrics at a time, in milliseconds.
func (w *RecordWriter) Metadata(at int64, list []series.Metadata) {
	w.add(func(b []byte) []byte {
		b = binary.AppendVarint(append(b, typeMetadata), at)
		for _, m := range list {
			for _, text := range []string{m.Metric, m.Type, m.Help, m.Unit} {
				b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
			}
		}
		return b
	})
}

// typeMetadata is the type of a record with metadata of metrics: when it was said, then
// metric, type, help and unit of each, every text with its length before it. See also Fields.
const typeMetadata = 0xC6

// readMetadata is the inverse of RecordWriter.Metadata.
func readMetadata(rec []byte) (at int64, list []series.Metadata, err error) {
	at, size := binary.Varint(rec[1:])
	if size <= 0 {
		return 0, nil, errors.New("metadata record has no timestamp")
	}
	for rec = rec[1+size:]; len(rec) > 0; {
		var m series.Metadata
		for _, text := range []*string{&m.Metric, &m.Type, &m.Help, &m.Unit} {
			n, size := binary.Uvarint(rec)
			if size <= 0 || n > uint64(len(rec)-size) {
				return 0, nil, errors.New("metadata record has a truncated string")
			}
			*text, rec = string(rec[size:size+int(n)]), rec[size+int(n):]
		}
		list = append(list, m)
	}
	return at, list, nil
}

// tenantOf splits a payload into its tenant and its records.
func tenantOf(p []byte) (series.Tenant, []byte, error) {
	n, size := binary.Uvarint(p)
	if size <= 0 || n > uint64(len(p)-size) {
		return "", nil, errors.New("record has no tenant")
	}
	t, err := series.ParseTenant(string(p[size : size+int(n)]))
	return t, p[size+int(n):], err
}

// splitPayload returns the tenant of a payload and calls fn with each record.
func splitPayload(p []byte, fn func(t series.Tenant, rec []byte) error) error {
	t, p, err := tenantOf(p)
	if err != nil {
		return err
	}
	for len(p) > 0 {
		if len(p) < lengthBytes {
			return errors.New("record has a truncated length field")
		}
		n := int(binary.BigEndian.Uint32(p))
		if p = p[lengthBytes:]; n > len(p) {
			return fmt.Errorf("record length is %d bytes, but only %d remain", n, len(p))
		}
		if err := fn(t, p[:n]); err != nil {
			return err
		}
		p = p[n:]
	}
	return nil
}

// FrameHeader says where a frame comes from: a log has what several nodes write.
type FrameHeader struct {
	// Layer orders samples of one series and time within a generation: the higher one was
	// written later. See Chunks.MergeFloats.
	Layer uint16
	// Origin is the process that wrote the frame first. It counts its frames in each
	// generation from 1.
	Origin uint64
	Number uint64
}

const (
	// headerFirst is the first byte of a header. No payload begins with it: it would be the
	// length of a tenant's name.
	headerFirst     = 0
	frameHeaderSize = 1 + 2 + 8 + 8
)

func (h FrameHeader) put(b []byte) {
	b[0] = headerFirst
	binary.BigEndian.PutUint16(b[1:], h.Layer)
	binary.BigEndian.PutUint64(b[3:], h.Origin)
	binary.BigEndian.PutUint64(b[11:], h.Number)
}

// ParseFrame splits a frame. One without a header is all payload, of the origin 0: those of nodes that
// were alone have none in logs of released versions, nor have answers to other nodes.
func ParseFrame(frame []byte) (h FrameHeader, payload []byte) {
	if len(frame) < frameHeaderSize || frame[0] != headerFirst {
		return FrameHeader{}, frame
	}
	h.Layer = binary.BigEndian.Uint16(frame[1:])
	h.Origin = binary.BigEndian.Uint64(frame[3:])
	h.Number = binary.BigEndian.Uint64(frame[11:])
	return h, frame[frameHeaderSize:]
}

// typeCompressed is the type of a record that is another record, compressed by S2.
// Prometheus' own types are small numbers.
const typeCompressed = 0xC5

// maxExpanded bounds a compressed record's content.
const maxExpanded = 256 << 20

// Definitions writes the labels of series that are new to a generation.
type Definitions struct {
	writer *RecordWriter
	refs   []record.RefSeries
	plain  []byte
}

// NewDefinitions returns one that has written nothing.
func NewDefinitions() *Definitions { return &Definitions{writer: NewRecordWriter()} }

// Write returns a writer whose payload defines list. It is valid until the next call.
func (d *Definitions) Write(t series.Tenant, list []*Chunks) *RecordWriter {
	d.refs = d.refs[:0]
	for _, ms := range list {
		d.refs = append(d.refs, record.RefSeries{Ref: chunks.HeadSeriesRef(ms.Ref), Labels: ms.Labels()})
	}
	defer clear(d.refs)
	return d.WriteRefs(t, d.refs)
}

// WriteRefs is Write for series that are in no generation.
func (d *Definitions) WriteRefs(t series.Tenant, refs []record.RefSeries) *RecordWriter {
	d.plain = d.writer.plain.Series(refs, d.plain[:0])
	d.writer.Begin(t)
	d.writer.add(func(b []byte) []byte {
		b = append(b, typeCompressed)
		at, most := len(b), s2.MaxEncodedLen(len(d.plain))
		b = append(b, make([]byte, most)...)
		return b[:at+len(s2.Encode(b[at:], d.plain))]
	})
	return d.writer
}

// expand returns the record that rec, of typeCompressed, holds. It uses buf if that is large enough.
func expand(buf, rec []byte) ([]byte, error) {
	n, err := s2.DecodedLen(rec[1:])
	if err != nil || n > maxExpanded {
		return nil, fmt.Errorf("compressed record of %d bytes: %w", n, err)
	}
	plain, err := s2.Decode(buf[:cap(buf)], rec[1:])
	if err != nil {
		return nil, fmt.Errorf("decompress record: %w", err)
	}
	return plain, nil
}

// repeatFrom is how many bytes of definitions wait for their repetition. It is also
// how far the copies are apart in the log, at least.
const repeatFrom = 256 << 10

// Repeats are definitions that stand in the log once. All of them are written a
// second time, some way behind: damage to one place of the log then costs no sample
// of a series but those that were there.
type Repeats struct {
	mu      sync.Mutex // Guards what follows.
	waiting [][]byte
	bytes   int
}

// Add takes note of a frame that was written once, and returns what is to be
// written now.
func (r *Repeats) Add(payload []byte) [][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting = append(r.waiting, bytes.Clone(payload))
	r.bytes += len(payload)
	if r.bytes < repeatFrom {
		return nil
	}
	return r.takeLocked()
}

// Take returns all that wait.
func (r *Repeats) Take() [][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.takeLocked()
}

func (r *Repeats) takeLocked() [][]byte {
	list := r.waiting
	r.waiting, r.bytes = nil, 0
	return list
}

// typeKeys is the type of a record with the keys of a batch that has no place in a log yet.
// References in the records behind it are positions of keys in it.
const typeKeys = 0xC7

// Batch adds a batch, for a BatchReader.
func (w *RecordWriter) Batch(b *series.Batch) {
	w.add(func(out []byte) []byte {
		out = append(out, typeKeys)
		for _, e := range b.Entries {
			out = append(binary.AppendUvarint(out, uint64(len(e.Key))), e.Key...)
		}
		return out
	})
	floats, withStarts := w.floats[:0], false
	var ints []record.RefHistogramSample
	var hists []record.RefFloatHistogramSample
	var examples []record.RefExemplar
	samples, histograms, exemplars := b.Samples, b.Histograms, b.Exemplars
	for i, e := range b.Entries {
		ref := chunks.HeadSeriesRef(i)
		for _, s := range samples[:e.Samples] {
			floats = append(floats, record.RefSample{Ref: ref, T: s.T, ST: s.Start, V: s.V})
			withStarts = withStarts || s.Start != 0
		}
		for _, h := range histograms[:e.Histograms] {
			if h.H != nil {
				ints = append(ints, record.RefHistogramSample{Ref: ref, T: h.T, ST: h.Start, H: h.H})
			} else {
				hists = append(hists, record.RefFloatHistogramSample{Ref: ref, T: h.T, ST: h.Start, FH: h.FH})
			}
		}
		for _, x := range exemplars[:e.Exemplars] {
			examples = append(examples, record.RefExemplar{Ref: ref, T: x.T, V: x.V, Labels: x.Labels})
		}
		samples, histograms, exemplars = samples[e.Samples:], histograms[e.Histograms:], exemplars[e.Exemplars:]
	}
	w.floats = floats
	w.Floats(floats, withStarts)
	w.Histograms(ints, hists)
	w.Exemplars(examples)
	if len(b.Metadata) > 0 {
		w.Metadata(0, b.Metadata)
	}
}

// BatchReader decodes one batch after another into the same memory. The zero value is ready for use.
type BatchReader struct {
	batch    series.Batch
	dec      record.Decoder
	floats   []record.RefSample
	ints     []record.RefHistogramSample
	hists    []record.RefFloatHistogramSample
	examples []record.RefExemplar
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sealed is a payload with its checksum behind it: the decoder of histograms allocates as much
// as a damaged length says.
func Sealed(payload []byte) []byte {
	return binary.BigEndian.AppendUint32(payload, crc32.Checksum(payload, castagnoli))
}

// Read returns the batch of a payload that was Sealed, whose memory it refers to. The batch is valid until the next call.
// Within an entry, float histograms come after integer histograms.
func (r *BatchReader) Read(sealed []byte) (t series.Tenant, b *series.Batch, err error) {
	end := len(sealed) - crc32.Size
	if end < 0 || binary.BigEndian.Uint32(sealed[end:]) != crc32.Checksum(sealed[:end], castagnoli) {
		return "", nil, series.Errorf(series.ErrInvalid, "checksum mismatch in batch from peer")
	}
	payload := sealed[:end]
	r.batch.Reset()
	r.batch.Origin = series.OriginLive
	*r = BatchReader{batch: r.batch, floats: r.floats[:0], dec: record.NewDecoder(promlabels.NewSymbolTable(), silent)}
	err = splitPayload(payload, func(of series.Tenant, rec []byte) error {
		t = of
		return r.read(rec)
	})
	if err == nil {
		err = r.arrange()
	}
	if err != nil {
		return "", nil, series.Errorf(series.ErrInvalid, "decode batch from peer: %w", err)
	}
	return t, &r.batch, nil
}

func (r *BatchReader) read(rec []byte) (err error) {
	if len(rec) == 0 {
		return errors.New("empty record")
	}
	switch rec[0] {
	case typeKeys:
		return r.keys(rec[1:])
	case typeMetadata:
		_, r.batch.Metadata, err = readMetadata(rec)
		return err
	}
	switch typ := r.dec.Type(rec); typ {
	case record.Samples, record.SamplesV2:
		r.floats, err = decodeFloats(&r.dec, rec, r.floats[:0], &share{})
	case record.HistogramSamples, record.CustomBucketsHistogramSamples, record.HistogramSamplesV2:
		r.ints, err = r.dec.HistogramSamples(rec, nil)
	case record.FloatHistogramSamples, record.CustomBucketsFloatHistogramSamples, record.FloatHistogramSamplesV2:
		r.hists, err = r.dec.FloatHistogramSamples(rec, nil)
	case record.Exemplars:
		r.examples, err = r.dec.Exemplars(rec, nil)
	default:
		err = fmt.Errorf("unknown record type %v", typ)
	}
	return err
}

func (r *BatchReader) keys(rec []byte) error {
	for len(rec) > 0 {
		n, size := binary.Uvarint(rec)
		if size <= 0 || n > uint64(len(rec)-size) {
			return errors.New("truncated series key")
		}
		r.batch.Entries = append(r.batch.Entries, series.Entry{Key: rec[size : size+int(n)]})
		rec = rec[size+int(n):]
	}
	return nil
}

// arrange gives each entry what refers to it. References come in the order of entries.
func (r *BatchReader) arrange() error {
	b, floats := &r.batch, r.floats
	for i := range b.Entries {
		e, ref := &b.Entries[i], chunks.HeadSeriesRef(i)
		for ; len(floats) > 0 && floats[0].Ref == ref; floats = floats[1:] {
			s := floats[0]
			b.Samples = append(b.Samples, series.Sample{T: s.T, V: s.V, Start: s.ST})
			e.Samples++
		}
		for ; len(r.ints) > 0 && r.ints[0].Ref == ref; r.ints = r.ints[1:] {
			h := r.ints[0]
			b.Histograms = append(b.Histograms, series.Histogram{T: h.T, Start: h.ST, H: h.H})
			e.Histograms++
		}
		for ; len(r.hists) > 0 && r.hists[0].Ref == ref; r.hists = r.hists[1:] {
			h := r.hists[0]
			b.Histograms = append(b.Histograms, series.Histogram{T: h.T, Start: h.ST, FH: h.FH})
			e.Histograms++
		}
		for ; len(r.examples) > 0 && r.examples[0].Ref == ref; r.examples = r.examples[1:] {
			x := r.examples[0]
			b.Exemplars = append(b.Exemplars, series.Exemplar{T: x.T, V: x.V, Labels: x.Labels})
			e.Exemplars++
		}
	}
	if len(floats)+len(r.ints)+len(r.hists)+len(r.examples) > 0 {
		return errors.New("samples reference an unknown series")
	}
	return nil
}
