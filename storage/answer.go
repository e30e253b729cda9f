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

	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/series"
)

// Memories is what this node has that is not in files. Its answers have everything that was
// acknowledged before the call.
type Memories interface {
	Unflushed(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error)
	UnflushedExemplars(ctx context.Context, t series.Tenant, minT, maxT int64, sets ...[]*promlabels.Matcher) ([]series.ExemplarSeries, error)
	// UnflushedLabels returns the values of a label, or the names of all if name is "".
	UnflushedLabels(ctx context.Context, t series.Tenant, name string, q series.Query) ([]string, error)
	UnflushedTables(ctx context.Context, t series.Tenant) ([]catalog.Table, error)
	// WrittenNow returns a time for WrittenSince, which returns the times in minT … maxT to which
	// samples of some groups of metrics were written since then. Process tells this Source from
	// those that were there before.
	WrittenNow(ctx context.Context, t series.Tenant) (uint64, error)
	WrittenSince(ctx context.Context, t series.Tenant, then, groups uint64, minT, maxT int64) ([]series.TimeRange, error)
	Process() uint64
	// FlushMatching brings matching samples to files.
	FlushMatching(ctx context.Context, t series.Tenant, q series.Query) error
	// FlushAll brings everything to files.
	FlushAll(ctx context.Context) error
}

// AnswerQuestion calls emit with the parts of the answer to a question that another node's Others
// asked. A part is emit's until that returns.
//
// Errors: a question that cannot be understood wraps series.ErrInvalid.
func AnswerQuestion(ctx context.Context, from Memories, text []byte, emit func(part []byte) error) error {
	q, sets, err := parse(text)
	if err != nil {
		return err
	}
	query := q.query(sets[0])
	switch q.Kind {
	case askSeries:
		return sendSeries(ctx, from, q.Tenant, query, emit)
	case askExemplars:
		found, err := from.UnflushedExemplars(ctx, q.Tenant, q.MinT, q.MaxT, sets...)
		if err != nil {
			return err
		}
		return sendExemplars(q.Tenant, found, emit)
	case askLabels:
		found, err := from.UnflushedLabels(ctx, q.Tenant, q.Label, query)
		if err != nil {
			return err
		}
		return sendStrings(found, emit)
	case askTables:
		found, err := from.UnflushedTables(ctx, q.Tenant)
		if err != nil {
			return err
		}
		return sendJSON(found, emit)
	case askWritten:
		return sendWritten(ctx, from, &q, emit)
	case askFlush:
		return from.FlushMatching(ctx, q.Tenant, query)
	case askFlushAll:
		return from.FlushAll(ctx)
	}
	return series.Errorf(series.ErrInvalid, "unknown peer request type %.20q", q.Kind)
}

func sendWritten(ctx context.Context, from Memories, q *question, emit func([]byte) error) error {
	process := from.Process()
	if q.Since == nil {
		now, err := from.WrittenNow(ctx, q.Tenant)
		if err != nil {
			return err
		}
		return sendJSON(writes{Now: &clock{process, now}}, emit)
	}
	at := slices.IndexFunc(q.Since, func(c clock) bool { return c.Process == process })
	if at < 0 { // It does not know what happened since then.
		return sendJSON(writes{Changed: []series.TimeRange{{MinT: q.MinT, MaxT: q.MaxT}}}, emit)
	}
	changed, err := from.WrittenSince(ctx, q.Tenant, q.Since[at].Time, q.Groups, q.MinT, q.MaxT)
	if err != nil {
		return err
	}
	return sendJSON(writes{Changed: changed}, emit)
}

func sendSeries(ctx context.Context, from Memories, t series.Tenant, q series.Query, emit func([]byte) error) (err error) {
	set, err := from.Unflushed(ctx, t, q)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	s := newSender(t, emit)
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
		if err := s.series(found.Labels(), &samples); err != nil {
			return err
		}
	}
	return errors.Join(set.Err(), s.flush())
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

// Unflushed returns the matching series in memory, and nothing of files: what a
// reader of files must add to see every sample whose Append had returned. The
// caller takes it before Snapshot; taken after, a flush between the two would hide
// what it moves. Samples can then be both here and in a file: what is here was
// written later, or is the same.
//
// Nothing in the set is hidden by a tombstone of a Snapshot, if no tombstone came
// meanwhile: Snapshot.TombstonesVersion is then the same before Unflushed and
// after it. Otherwise the caller asks again.
//
// The set is as that of Select. It holds on to the memory of what it found until
// it is dropped.
func (r *Querier) Unflushed(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	view, err := r.unflushed(ctx, func(o OtherMemories) ([]*head.Generation, error) { return o.Select(ctx, t, q) })
	if err != nil {
		return nil, fmt.Errorf("select unflushed series: %w", err)
	}
	defer view.Close()
	hits, err := memoryHits(ctx, view, t, q)
	if err != nil {
		return nil, fmt.Errorf("select unflushed series: %w", err)
	}
	set := &seriesSet{files: r.files, query: q}
	set.merge(nil, hits)
	return set, nil
}

// unflushed returns what is in memory and not in files, for a caller who takes the snapshot
// next. That is current then.
func (r *Querier) unflushed(ctx context.Context, ask func(OtherMemories) ([]*head.Generation, error)) (*head.View, error) {
	if err := r.current(ctx); err != nil {
		return nil, err
	}
	view, err := r.view(ctx, ask)
	if err != nil {
		return nil, err
	}
	view.DropFlushed(r.memory.FlushedIn(r.catalog.Snapshot()))
	return view, nil
}

// UnflushedExemplars is SelectExemplars for what is in the memory of this node.
func (r *Querier) UnflushedExemplars(ctx context.Context, t series.Tenant, minT, maxT int64, sets ...[]*promlabels.Matcher) ([]series.ExemplarSeries, error) {
	view, err := r.Alone().unflushed(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("select unflushed exemplars: %w", err)
	}
	defer view.Close()
	found := exemplarUnion{}
	for _, g := range view.Generations {
		if m := g.Tenant(t); m != nil {
			found.addMemory(m, minT, maxT, sets)
		}
	}
	return found.sorted(), nil
}

// UnflushedLabels is LabelValues for what is in the memory of this node, or LabelNames if
// name is "".
func (r *Querier) UnflushedLabels(ctx context.Context, t series.Tenant, name string, q series.Query) ([]string, error) {
	view, err := r.Alone().unflushed(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("read unflushed labels: %w", err)
	}
	defer view.Close()
	ask := r.labelValues(ctx, name, q)
	if name == "" {
		ask = r.labelNames(ctx, q)
	}
	lists, err := askAll(ask.ofView(ctx, view, t, q))
	if err != nil {
		return nil, fmt.Errorf("read unflushed labels: %w", err)
	}
	return mergeStrings(lists), nil
}

// UnflushedTables is Tables for what is in the memory of this node.
func (r *Querier) UnflushedTables(ctx context.Context, t series.Tenant) ([]catalog.Table, error) {
	view, err := r.Alone().unflushed(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("read unflushed tables: %w", err)
	}
	defer view.Close()
	union := tables{}
	union.addView(view, t)
	return union.sorted(), nil
}
