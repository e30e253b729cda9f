package head

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"

	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/series"
)

// target is where frames are read to.
type target struct {
	gen *Generation
	now int64 // Unix seconds.
	// Metadata takes what was said of metrics, and when. It is set before anything is read.
	Metadata func(t series.Tenant, list []series.Metadata, at int64)
	// Deletes may be set before RecordReader.Samples is called.
	Deletes *Deletes
}

// Origin applies the frames that one process wrote, whose references are its own.
type Origin struct {
	*target
	id uint64 // 0: the frames have no header.

	mu      sync.Mutex // Guards the rest.
	number  uint64     // Of the last frame, none before it missing.
	logged  uint64     // The same of those that are in this node's log.
	dec     record.Decoder
	scratch *Scratch
	refs    map[series.Tenant]*refTable
	floats  []record.RefSample
	read    int
	orphans int // Samples of unknown series.
	// conflicts holds Placed.Next by frame number, where it is not 0. A frame can arrive twice, fetched
	// by a read and then over its stream, and its writer only hears the second result.
	conflicts map[uint64]uint16

	// Reused by define.
	expanded    []byte
	defined     []*Series
	definedRefs []uint64

	share   share // Of a copy that a Replay has made for one worker.
	writers WriterRecorder

	// Of the frame that is being read.
	layer  uint16
	next   uint16 // See Chunks.MergeFloats.
	times  BatchTimes
	fields frameFields
}

// refTable finds the series of a segment by their references, which are given in order.
type refTable = idTable[Chunks]

// silent is for decoders, which warn of histograms that they leave out.
var silent = slog.New(slog.DiscardHandler)

func newOrigin(t *target, id uint64) *Origin {
	return &Origin{
		id: id, target: t, dec: record.NewDecoder(promlabels.NewSymbolTable(), silent), scratch: NewScratch(),
		refs: map[series.Tenant]*refTable{}, conflicts: map[uint64]uint16{},
	}
}

// Number is that of the last frame that was read, 0 if none was.
func (o *Origin) Number() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.number
}

// count notes that a frame was read. Those behind one that is missing do not count.
func (o *Origin) count(number uint64) {
	if number == o.number+1 {
		o.number, o.logged = number, number
	}
}

func (o *Origin) lastLogged() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.logged
}

// ErrGap: a frame came before one that should come first.
var ErrGap = errors.New("WAL frames are missing")

// Placed is what became of a frame.
type Placed struct {
	Next uint16 // See Chunks.MergeFloats. It is the same each time the frame is placed.
	Old  bool   // It had been read before, and nothing has changed.
}

// Place reads the next frame of the origin, and then log writes it to this node's own log; nil: it
// is not in that. One that cannot be read, as series.ErrInvalid, is not logged: the next start
// would fail. The frame's times are added to written before Number reports the frame, so that a
// query that has waited for the frame does not use cached results that lack it.
func (o *Origin) Place(h FrameHeader, payload []byte, written func(series.Tenant, *BatchTimes), log func() error) (p Placed, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case h.Number <= o.number:
		return Placed{Old: true, Next: o.conflicts[h.Number]}, nil
	case h.Number > o.number+1:
		return Placed{}, fmt.Errorf("frame %d came after frame %d: %w", h.Number, o.number, ErrGap)
	}
	o.times, o.next = BatchTimes{}, 0
	t, _, err := tenantOf(payload)
	if err == nil {
		err = o.definitions(payload)
	}
	if err == nil {
		err = o.samples(payload, h.Layer)
	}
	if err != nil {
		return Placed{}, series.Errorf(series.ErrInvalid, "%w", err)
	}
	written(t, &o.times)
	if log != nil {
		if err := log(); err != nil {
			return Placed{}, err
		}
	}
	if o.number = h.Number; log != nil && o.logged == h.Number-1 {
		o.logged = h.Number
	}
	if o.next > 0 {
		o.conflicts[h.Number] = o.next
	}
	return Placed{Next: o.next}, nil
}

func (o *Origin) definitions(payload []byte) error {
	return splitPayload(payload, func(t series.Tenant, rec []byte) error {
		if isDefinition(&o.dec, rec) {
			return o.define(t, rec)
		}
		return nil
	})
}

func (o *Origin) samples(payload []byte, layer uint16) error {
	o.layer, o.fields = layer, noFields
	return splitPayload(payload, func(t series.Tenant, rec []byte) error {
		if isDefinition(&o.dec, rec) {
			return nil
		}
		return o.record(t, rec)
	})
}

// isDefinition: definitions of before they were compressed are read as well.
func isDefinition(dec *record.Decoder, rec []byte) bool {
	return len(rec) > 0 && rec[0] == typeCompressed || dec.Type(rec) == record.Series
}

func (o *Origin) record(t series.Tenant, rec []byte) error {
	if len(rec) > 0 && rec[0] == typeMetadata {
		at, list, err := readMetadata(rec)
		if len(list) == 0 {
			o.fields.add(at)
		} else if o.share.worker == 0 {
			o.Metadata(t, list, at)
		}
		return err
	}
	m, refs := o.gen.EnsureTenant(t), o.refs[t]
	o.share.current = o.share.owners[refs]
	switch typ := o.dec.Type(rec); typ {
	case record.Samples, record.SamplesV2:
		return o.appendFloats(m, refs, rec)
	case record.HistogramSamples, record.CustomBucketsHistogramSamples, record.HistogramSamplesV2:
		return o.appendHistograms(m, refs, rec)
	case record.FloatHistogramSamples, record.CustomBucketsFloatHistogramSamples, record.FloatHistogramSamplesV2:
		return o.appendFloatHistograms(m, refs, rec)
	case record.Exemplars:
		return o.appendExemplars(t, refs, rec)
	default:
		return fmt.Errorf("unknown record type %v", typ)
	}
}

func (o *Origin) appendFloats(m *Tenant, refs *refTable, rec []byte) error {
	var err error
	if o.floats, err = decodeFloats(&o.dec, rec, o.floats[:0], &o.share); err != nil {
		return fmt.Errorf("decode samples: %w", err)
	}
	minT, maxT := int64(math.MaxInt64), int64(math.MinInt64)
	for _, f := range o.floats {
		minT, maxT = min(minT, f.T), max(maxT, f.T)
	}
	m.Include(minT, maxT)
	for left := o.floats; len(left) > 0; {
		n := 1
		for n < len(left) && left[n].Ref == left[0].Ref {
			n++
		}
		o.appendFloatsOf(m, refs, left[:n])
		left = left[n:]
	}
	return nil
}

// appendFloatsOf is for samples of one series.
func (o *Origin) appendFloatsOf(m *Tenant, refs *refTable, samples []record.RefSample) {
	ms := o.known(refs, samples[0].Ref, len(samples))
	if ms == nil {
		return
	}
	if samples = o.withoutDeleted(m.ID, ms, samples); len(samples) == 0 {
		return
	}
	for _, f := range samples {
		o.activate(m, ms, f.T)
		o.writers.Record(ms.Known, f.ST, f.T)
	}
	if o.id == 0 {
		for _, f := range samples {
			o.merged(1, ms.MergeLast(series.Histogram{T: f.T, Start: f.ST}, f.V), 0)
		}
		return
	}
	group := ms.MetricGroup()
	for _, f := range samples {
		o.times.Add(group, f.T)
	}
	grown, next, _ := ms.MergeFloats(samples, o.layer)
	o.merged(len(samples), grown, next)
}

// activate activates the series of a sample, unless that is history. Checking for any history first saves a cache miss.
func (o *Origin) activate(m *Tenant, ms *Chunks, timestamp int64) {
	if timestamp >= o.fields.historyBefore && m.known.count.historyBytes.Load() != 0 {
		m.known.Activate(ms.Known)
	}
}

// known returns the series that some samples refer to, nil if it is not known or belongs to another worker.
func (o *Origin) known(refs *refTable, ref chunks.HeadSeriesRef, samples int) *Chunks {
	if !o.share.owns(ref) {
		return nil
	}
	if refs != nil {
		if ms := refs.Get(uint64(ref)); ms != nil {
			return ms
		}
	}
	o.orphans += samples
	return nil
}

func (o *Origin) merged(samples int, grown int64, next uint16) {
	o.read += samples
	if grown != 0 { // Most samples fit into a chunk that is there, and all writers share the counter.
		o.gen.Grow(grown)
	}
	o.next = max(o.next, next)
}

func (o *Origin) appendHistograms(m *Tenant, refs *refTable, rec []byte) error {
	hs, err := o.dec.HistogramSamples(rec, nil)
	if err != nil {
		return fmt.Errorf("decode histograms: %w", err)
	}
	for _, h := range hs {
		o.appendHistogram(m, refs, h.Ref, series.Histogram{T: h.T, Start: h.ST, H: h.H})
	}
	return nil
}

func (o *Origin) appendFloatHistograms(m *Tenant, refs *refTable, rec []byte) error {
	hs, err := o.dec.FloatHistogramSamples(rec, nil)
	if err != nil {
		return fmt.Errorf("decode float histograms: %w", err)
	}
	for _, h := range hs {
		o.appendHistogram(m, refs, h.Ref, series.Histogram{T: h.T, Start: h.ST, FH: h.FH})
	}
	return nil
}

func (o *Origin) appendHistogram(m *Tenant, refs *refTable, ref chunks.HeadSeriesRef, h series.Histogram) {
	ms := o.known(refs, ref, 1)
	if ms == nil || o.deleted(m.ID, ms, h.T) {
		return
	}
	m.Include(h.T, h.T)
	o.activate(m, ms, h.T)
	o.writers.Record(ms.Known, h.Start, h.T)
	if o.id == 0 {
		o.merged(1, ms.MergeLast(h, 0), 0)
		return
	}
	o.times.Add(ms.MetricGroup(), h.T)
	grown, next, _ := ms.MergeHistograms([]series.Histogram{h}, o.layer)
	o.merged(1, grown, next)
}

func (o *Origin) appendExemplars(t series.Tenant, refs *refTable, rec []byte) error {
	ex, err := o.dec.Exemplars(rec, nil)
	if err != nil {
		return fmt.Errorf("decode exemplars: %w", err)
	}
	for _, e := range ex {
		if ms := o.known(refs, e.Ref, 1); ms != nil && !o.deleted(t, ms, e.T) {
			o.gen.Grow(ms.AppendExemplars([]series.Exemplar{{T: e.T, V: e.V, Labels: e.Labels.Copy()}}))
		}
	}
	return nil
}

// RecordReader applies the frames of one generation's log to its memory: those of a replay, and
// those that other nodes send. All methods may be called from any goroutine.
type RecordReader struct {
	target

	mu      sync.Mutex // Guards origins.
	origins map[uint64]*Origin
}

// NewRecordReader returns a RecordReader that has read nothing.
func NewRecordReader(g *Generation, now int64) *RecordReader {
	return &RecordReader{target: target{gen: g, now: now, Metadata: func(series.Tenant, []series.Metadata, int64) {}}, origins: map[uint64]*Origin{}}
}

// Origin returns the reader of what one process wrote.
func (r *RecordReader) Origin(id uint64) *Origin {
	r.mu.Lock()
	defer r.mu.Unlock()
	o := r.origins[id]
	if o == nil {
		o = newOrigin(&r.target, id)
		r.origins[id] = o
	}
	return o
}

// Definitions applies the definitions of one frame. The frame's checksum was right,
// so a payload that does not decode is a fault of ours and stops the replay. They are
// read in a pass of their own: those that a damaged frame holds come again further behind.
func (r *RecordReader) Definitions(frame []byte) error {
	h, payload := ParseFrame(frame)
	o := r.Origin(h.Origin)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.count(h.Number)
	return o.definitions(payload)
}

// Samples applies the rest of one frame.
func (r *RecordReader) Samples(frame []byte) error {
	h, payload := ParseFrame(frame)
	o := r.Origin(h.Origin)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.samples(payload, h.Layer)
}

// Counts returns how many samples were read, and of how many the series is not known.
func (r *RecordReader) Counts() (samples, orphans int) {
	for _, o := range r.all() {
		o.mu.Lock()
		samples, orphans = samples+o.read, orphans+o.orphans
		o.mu.Unlock()
	}
	return samples, orphans
}

// Positions returns how much of each origin that has numbered its frames is in the log.
func (r *RecordReader) Positions(generation uint64) []series.Position {
	var list []series.Position
	for _, o := range r.all() {
		if n := o.lastLogged(); o.id != 0 && n > 0 {
			list = append(list, series.Position{Generation: generation, Origin: o.id, Number: n})
		}
	}
	return list
}

func (r *RecordReader) all() []*Origin {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := make([]*Origin, 0, len(r.origins))
	for _, o := range r.origins {
		list = append(list, o)
	}
	slices.SortFunc(list, func(a, b *Origin) int {
		if a.id < b.id {
			return -1
		}
		return 1
	})
	return list
}
