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

// recordsPerPart is the number of exemplars at which a part is sent.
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

// addExemplars adds those of a series that are in minT … maxT. A series is defined again in each part that it reaches, so the
// memory of a response does not depend on the number of exemplars.
func (e *recordEncoder) addExemplars(s *series.ExemplarSeries, minT, maxT int64) error {
	defined := false
	for _, x := range s.Exemplars {
		if x.T < minT || x.T > maxT {
			continue
		}
		if !defined {
			e.refs, defined = append(e.refs, record.RefSeries{Ref: e.next, Labels: s.Labels}), true
			e.next++
		}
		e.exemplars = append(e.exemplars, record.RefExemplar{Ref: e.next - 1, T: x.T, V: x.V, Labels: x.Labels})
		if len(e.exemplars) < recordsPerPart {
			continue
		}
		if err := e.flush(); err != nil {
			return err
		}
		defined = false
	}
	return nil
}

func (e *recordEncoder) flush() error {
	if len(e.refs) == 0 {
		return nil
	}
	w := e.definitions.WriteRefs(e.tenant, e.refs)
	w.Exemplars(e.exemplars)
	e.refs, e.exemplars = e.refs[:0], e.exemplars[:0]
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
