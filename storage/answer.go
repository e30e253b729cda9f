package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// AnswerQuestion calls emit with the parts of the answer to a question that another node's Asker
// asked. A part is emit's until that returns. The answer has everything in this node's memory that was
// acknowledged before the call.
//
// Errors: a question that cannot be understood wraps series.ErrInvalid.
func (s *Store) AnswerQuestion(ctx context.Context, text []byte, emit func(part []byte) error) error {
	q, sets, err := parse(text)
	if err != nil {
		return err
	}
	query := q.query(sets[0])
	switch q.Kind {
	case askSeries:
		return s.sendSeries(ctx, q.Tenant, query, emit)
	case askExemplars:
		found, err := s.unflushedExemplars(ctx, q.Tenant, q.MinT, q.MaxT, sets...)
		if err != nil {
			return err
		}
		return sendExemplars(q.Tenant, found, emit)
	case askLabels:
		found, err := s.unflushedLabels(ctx, q.Tenant, q.Label, query)
		if err != nil {
			return err
		}
		return sendStrings(found, emit)
	case askTables:
		found, err := s.unflushedTables(ctx, q.Tenant)
		if err != nil {
			return err
		}
		return sendJSON(found, emit)
	case askTeams:
		return s.sendTeams(ctx, q.Tenant, q.Label, sets, emit)
	case askWritten:
		return s.sendWritten(ctx, &q, emit)
	case askFlush:
		defer s.note.settle(ctx, s.allFlushed)
		return s.flushForDelete(ctx, q.Delete, q.Tenant, query)
	case askFlushAll:
		return s.FlushLocal(ctx)
	}
	return series.Errorf(series.ErrInvalid, "unknown peer request type %.20q", q.Kind)
}

// sendWritten sends the current write time or, with q.Since, the times to which samples were written since then.
func (s *Store) sendWritten(ctx context.Context, q *question, emit func([]byte) error) error {
	at := slices.IndexFunc(q.Since, func(c clock) bool { return c.Process == s.process })
	if q.Since != nil && at < 0 { // It does not know what happened since then.
		return sendJSON(writes{Changed: []series.TimeRange{{MinT: q.MinT, MaxT: q.MaxT}}}, emit)
	}
	if err := s.current(ctx, AllTenants); err != nil {
		return err
	}
	log := s.written.Of(q.Tenant)
	if q.Since == nil {
		return sendJSON(writes{Now: &clock{s.process, log.Now()}}, emit)
	}
	return sendJSON(writes{Changed: log.Since(q.Since[at].Time, q.Groups, q.MinT, q.MaxT)}, emit)
}

func (s *Store) sendSeries(ctx context.Context, t series.Tenant, q series.Query, emit func([]byte) error) (err error) {
	set, err := s.selectUnflushed(ctx, t, q, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	out := newSender(t, emit)
	var samples series.Samples
	for set.Next() {
		found := set.At()
		samples.Reset()
		if q.NoSamples { // One stands for all: series without any are not found.
			samples.AppendFloat(min(max(0, q.MinT), q.MaxT), 0, 0)
		} else if err := found.Read(&samples); err != nil {
			return err
		}
		if q.Newest && samples.Len() > 1 {
			series.Cut(&samples, samples.Times[0], samples.Times[samples.Len()-1]-1)
		}
		if err := out.series(found.Labels(), &samples); err != nil {
			return err
		}
	}
	return errors.Join(set.Err(), out.flush())
}

func sendExemplars(t series.Tenant, found []series.ExemplarSeries, emit func([]byte) error) error {
	s := newSender(t, emit)
	for i := range found {
		if err := s.exemplars(&found[i]); err != nil {
			return err
		}
	}
	return s.flush()
}

// stringsAtOnce is how many strings are in a part.
const stringsAtOnce = 10_000

// sendStrings sends bytes, because text in JSON cannot be any bytes.
func sendStrings(list []string, emit func([]byte) error) error {
	for len(list) > 0 {
		n := min(len(list), stringsAtOnce)
		part := make([][]byte, n)
		for i, s := range list[:n] {
			part[i] = []byte(s)
		}
		if err := sendJSON(part, emit); err != nil {
			return err
		}
		list = list[n:]
	}
	return nil
}

func sendJSON(what any, emit func([]byte) error) error {
	text, err := json.Marshal(what)
	if err != nil {
		return fmt.Errorf("write response to peer: %w", err)
	}
	return emit(text)
}

// sender writes series with what they have as the frames of a log, which a head.RecordReader
// puts into a memory.
type sender struct {
	tenant      series.Tenant
	emit        func([]byte) error
	definitions *head.Definitions

	next     chunks.HeadSeriesRef
	refs     []record.RefSeries
	floats   []record.RefSample
	starts   bool
	ints     []record.RefHistogramSample
	hists    []record.RefFloatHistogramSample
	examples []record.RefExemplar
}

func newSender(t series.Tenant, emit func([]byte) error) *sender {
	return &sender{tenant: t, emit: emit, definitions: head.NewDefinitions()}
}

// A part is sent when it has so many series, or so many samples.
const (
	seriesAtOnce  = 2_000
	samplesAtOnce = 20_000
)

func (s *sender) define(ls promlabels.Labels) chunks.HeadSeriesRef {
	ref := s.next
	s.next++
	s.refs = append(s.refs, record.RefSeries{Ref: ref, Labels: ls})
	return ref
}

func (s *sender) series(ls promlabels.Labels, samples *series.Samples) error {
	if samples.Len() == 0 {
		return nil
	}
	ref := s.define(ls)
	for i, t := range samples.Times {
		start := samples.StartAt(i)
		switch h := samples.HistogramAt(i); {
		case h == nil:
			s.floats = append(s.floats, record.RefSample{Ref: ref, T: t, ST: start, V: samples.Values[i]})
			s.starts = s.starts || start != 0
		case h.H != nil:
			s.ints = append(s.ints, record.RefHistogramSample{Ref: ref, T: t, ST: start, H: h.H})
		default:
			s.hists = append(s.hists, record.RefFloatHistogramSample{Ref: ref, T: t, ST: start, FH: h.FH})
		}
	}
	return s.sent()
}

func (s *sender) exemplars(e *series.ExemplarSeries) error {
	ref := s.define(e.Labels)
	for _, x := range e.Exemplars {
		s.examples = append(s.examples, record.RefExemplar{Ref: ref, T: x.T, V: x.V, Labels: x.Labels})
	}
	return s.sent()
}

// sent sends a part if there is enough for one.
func (s *sender) sent() error {
	if len(s.refs) < seriesAtOnce && len(s.floats)+10*(len(s.ints)+len(s.hists)+len(s.examples)) < samplesAtOnce {
		return nil
	}
	return s.flush()
}

func (s *sender) flush() error {
	if len(s.refs) == 0 {
		return nil
	}
	w := s.definitions.WriteRefs(s.tenant, s.refs)
	w.Floats(s.floats, s.starts)
	w.Histograms(s.ints, s.hists)
	w.Exemplars(s.examples)
	clear(s.refs)
	clear(s.ints)
	clear(s.hists)
	clear(s.examples)
	s.refs, s.floats, s.ints, s.hists, s.examples, s.starts = s.refs[:0], s.floats[:0], s.ints[:0], s.hists[:0], s.examples[:0], false
	return s.emit(w.Payload())
}

// unflushedExemplars is SelectExemplars for what is in the memory of this node.
func (s *Store) unflushedExemplars(ctx context.Context, t series.Tenant, minT, maxT int64, sets ...[]*promlabels.Matcher) ([]series.ExemplarSeries, error) {
	view, err := s.unflushedView(ctx, t, nil)
	if err != nil {
		return nil, fmt.Errorf("select unflushed exemplars: %w", err)
	}
	defer view.Close()
	return read.ExemplarsInMemory(view, t, minT, maxT, sets...), nil
}

// unflushedLabels is LabelValues for what is in the memory of this node, or LabelNames if
// name is "".
func (s *Store) unflushedLabels(ctx context.Context, t series.Tenant, name string, q series.Query) ([]string, error) {
	view, err := s.unflushedView(ctx, t, nil)
	if err != nil {
		return nil, fmt.Errorf("read unflushed labels: %w", err)
	}
	defer view.Close()
	list, err := read.LabelsInMemory(ctx, view, t, name, q)
	if err != nil {
		return nil, fmt.Errorf("read unflushed labels: %w", err)
	}
	return list, nil
}

// unflushedTables is Tables for what is in the memory of this node.
func (s *Store) unflushedTables(ctx context.Context, t series.Tenant) ([]manifest.Table, error) {
	view, err := s.unflushedView(ctx, t, nil)
	if err != nil {
		return nil, fmt.Errorf("read unflushed tables: %w", err)
	}
	defer view.Close()
	union := tables{}
	union.addView(view, t)
	return union.sorted(), nil
}
