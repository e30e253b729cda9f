package shardrpc

import (
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/head"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// Exemplars, and the series of version 1, are sent as WAL records. Each part is the payload of a WAL frame.

// A part is sent when it has this many series or samples.
const (
	recordSeriesPerPart  = 2_000
	recordSamplesPerPart = 20_000
)

type recordEncoder struct {
	tenant      series.Tenant
	emit        func([]byte) error
	definitions *head.Definitions

	next            chunks.HeadSeriesRef
	refs            []record.RefSeries
	floats          []record.RefSample
	hasStarts       bool
	intHistograms   []record.RefHistogramSample
	floatHistograms []record.RefFloatHistogramSample
	exemplars       []record.RefExemplar
}

func newRecordEncoder(t series.Tenant, emit func([]byte) error) *recordEncoder {
	return &recordEncoder{tenant: t, emit: emit, definitions: head.NewDefinitions()}
}

func (e *recordEncoder) define(ls labels.Labels) chunks.HeadSeriesRef {
	ref := e.next
	e.next++
	e.refs = append(e.refs, record.RefSeries{Ref: ref, Labels: ls})
	return ref
}

func (e *recordEncoder) add(ls labels.Labels, samples *series.Samples) error {
	if samples.Len() == 0 {
		return nil
	}
	ref := e.define(ls)
	for i, t := range samples.Times {
		start := samples.StartAt(i)
		switch h := samples.HistogramAt(i); {
		case h == nil:
			e.floats = append(e.floats, record.RefSample{Ref: ref, T: t, ST: start, V: samples.Values[i]})
			e.hasStarts = e.hasStarts || start != 0
		case h.H != nil:
			e.intHistograms = append(e.intHistograms, record.RefHistogramSample{Ref: ref, T: t, ST: start, H: h.H})
		default:
			e.floatHistograms = append(e.floatHistograms, record.RefFloatHistogramSample{Ref: ref, T: t, ST: start, FH: h.FH})
		}
	}
	return e.flushIfFull()
}

func (e *recordEncoder) addExemplars(s *series.ExemplarSeries) error {
	ref := e.define(s.Labels)
	for _, x := range s.Exemplars {
		e.exemplars = append(e.exemplars, record.RefExemplar{Ref: ref, T: x.T, V: x.V, Labels: x.Labels})
	}
	return e.flushIfFull()
}

func (e *recordEncoder) flushIfFull() error {
	large := len(e.intHistograms) + len(e.floatHistograms) + len(e.exemplars)
	if len(e.refs) < recordSeriesPerPart && len(e.floats)+10*large < recordSamplesPerPart {
		return nil
	}
	return e.flush()
}

func (e *recordEncoder) flush() error {
	if len(e.refs) == 0 {
		return nil
	}
	w := e.definitions.WriteRefs(e.tenant, e.refs)
	w.Floats(e.floats, e.hasStarts)
	w.Histograms(e.intHistograms, e.floatHistograms)
	w.Exemplars(e.exemplars)
	e.refs, e.floats, e.hasStarts = e.refs[:0], e.floats[:0], false
	e.intHistograms, e.floatHistograms, e.exemplars = nil, nil, nil
	return e.emit(w.Payload())
}

// recordDecoder replays the parts of one response into a head of its own. The zero value is ready for use.
type recordDecoder struct {
	registry   *head.Registry
	generation *head.Generation
	reader     *head.RecordReader
	reserved   int64
}

func (d *recordDecoder) decode(part []byte, reserve func(bytes int64) error) error {
	if d.reader == nil {
		d.registry = head.NewRegistry(series.Limits{})
		d.generation = head.NewGeneration(d.registry)
		d.reader = head.NewRecordReader(d.generation, time.Now().Unix())
	}
	if err := errors.Join(d.reader.Definitions(part), d.reader.Samples(part)); err != nil {
		return fmt.Errorf("read series from peer: %w", err)
	}
	grown := d.generation.Bytes() + d.registry.Bytes() - d.reserved
	d.reserved += grown
	return reserve(grown)
}

// chunks returns the series in the order in which they were sent.
func (d *recordDecoder) chunks(t series.Tenant) []*head.Chunks {
	if d.generation == nil || d.generation.Tenant(t) == nil {
		return nil
	}
	return d.generation.Tenant(t).All()
}

func (d *recordDecoder) series(t series.Tenant) (list []read.MemorySeries) {
	for _, s := range d.chunks(t) {
		list = append(list, s)
	}
	return list
}
