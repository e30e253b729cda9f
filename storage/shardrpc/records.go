package shardrpc

import (
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/head"
	"herringbone/storage/series"
)

// Exemplars are sent as WAL records. Each part is the payload of a WAL frame.

// recordsPerPart is the number of series or exemplars at which a part is sent.
const recordsPerPart = 2_000

type recordEncoder struct {
	tenant      series.Tenant
	emit        func([]byte) error
	definitions *head.Definitions

	next      chunks.HeadSeriesRef
	refs      []record.RefSeries
	exemplars []record.RefExemplar
}

func newRecordEncoder(t series.Tenant, emit func([]byte) error) *recordEncoder {
	return &recordEncoder{tenant: t, emit: emit, definitions: head.NewDefinitions()}
}

func (e *recordEncoder) addExemplars(s *series.ExemplarSeries) error {
	ref := e.next
	e.next++
	e.refs = append(e.refs, record.RefSeries{Ref: ref, Labels: s.Labels})
	for _, x := range s.Exemplars {
		e.exemplars = append(e.exemplars, record.RefExemplar{Ref: ref, T: x.T, V: x.V, Labels: x.Labels})
	}
	if len(e.refs) < recordsPerPart && len(e.exemplars) < recordsPerPart {
		return nil
	}
	return e.flush()
}

func (e *recordEncoder) flush() error {
	if len(e.refs) == 0 {
		return nil
	}
	w := e.definitions.WriteRefs(e.tenant, e.refs)
	w.Exemplars(e.exemplars)
	e.refs, e.exemplars = e.refs[:0], nil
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
