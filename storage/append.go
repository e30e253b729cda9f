package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"syscall"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/internal/instrument"
	"herringbone/storage/head"
	"herringbone/storage/series"
)

// Append implements series.Sink: resolve, log, sync, remember.
func (s *Store) Append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	defer s.note.begin(ctx)()
	begin := time.Now()
	ctx, span := instrument.Step(ctx, "append")
	written, err := s.append(ctx, t, b)
	span.Number("samples", int64(written.Samples+written.Histograms))
	span.End(err)
	if err == nil || written.StoredAny() {
		s.metrics.appended(t, written, time.Since(begin))
	}
	if err != nil {
		s.metrics.appendFailures.Inc()
		return written, fmt.Errorf("append batch: %w", err)
	}
	return written, nil
}

func (s *Store) append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	if err := s.opts.Reserve.Restore(); err != nil {
		return series.Written{}, err
	}
	var all series.Written
	if len(b.Metadata) > 0 {
		if err := s.putMetadata(ctx, t, b.Metadata); errors.Is(err, errMetadataDeclined) {
			all.MetadataDeclined = true
		} else if err != nil {
			return series.Written{}, fmt.Errorf("store metadata: %w", err)
		}
	}
	var full, failed error
	for part := range b.Parts(s.partSize(b)) {
		var written series.Written
		err := failed
		if err == nil {
			err = s.awaitHistoryMemory(ctx, part)
		}
		if err == nil {
			written, err = s.appendPart(ctx, t, part)
		}
		if isPartial := errors.Is(err, head.ErrFull) || errors.Is(err, errUnplaced); err != nil && !isPartial {
			written, failed = series.Written{}, err
		}
		all.AddOutcome(part, &written, err)
		all.Repeated = all.Repeated || len(part.Entries) < len(b.Entries) // Parts can land in different generations.
		full = cmp.Or(err, full)
	}
	return all, cmp.Or(failed, full)
}

// maxAppendSamples is how many samples of a request are written at a time: a request can have
// millions, which would take several times its size on their way to the log, and a generation
// far above its limit.
const maxAppendSamples = 100_000

// maxWriteAttempts bounds how often a batch is written because others wrote to the same times.
const maxWriteAttempts = 100

// appendPart writes a batch until it is on most nodes and seen as the latest one.
func (s *Store) appendPart(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	var first series.Written
	var unplaced []uint64
	var leftOut error // Why the first attempt has left samples for a retry.
	var layer uint16
	var generation uint64 // Of the last try.
	past := s.readPastWriters(ctx, t, b)
	for n := range maxWriteAttempts {
		// Also before it is written again: where nobody is reached, it would only be in this node's log, and
		// of a generation in which others acknowledge writes.
		if err := s.opts.Peers.Ready(); err != nil {
			return series.Written{}, err
		}
		if n == 1 {
			b = withoutSecondWriters(b, slices.Concat(first.SecondWriters, unplaced))
		}
		if layer > head.MaxLayer { // A later generation is above all layers.
			if err := s.Follow(generation + 1); err != nil {
				return series.Written{}, err
			}
			layer = 0
		}
		written, at, err := s.write(ctx, t, b, layer, past)
		generation = at.generation
		if n == 0 {
			first, unplaced, leftOut = written, at.unplaced, s.seriesMemoryError(at.unknown)
			if len(unplaced) > 0 {
				leftOut = cmp.Or(leftOut, fmt.Errorf("%w: %s", errUnplaced, past.err.Error())) // Its class must not be the client's.
			}
		}
		if err != nil || at.number == 0 {
			return first, cmp.Or(err, leftOut)
		}
		if layer = at.next; layer > 0 { // No need to wait: it is not seen.
			continue
		}
		placed, err := s.opts.Peers.Wait(ctx, at.generation, at.number)
		if err != nil {
			return series.Written{}, err
		}
		if placed.Generation > at.generation {
			if err := s.Follow(placed.Generation); err != nil {
				return series.Written{}, err
			}
			layer = 0
			continue
		}
		if len(placed.Rewrites) == 0 {
			return first, leftOut
		}
		layer = placed.Rewrites[0].Layer
	}
	return series.Written{}, series.Errorf(series.ErrOverload, "concurrent writes to the same samples conflicted; try again")
}

// logged is where a batch stands in the log, and what became of it there.
type logged struct {
	generation uint64
	number     uint64   // See head.FrameHeader; 0 if nothing was logged.
	next       uint16   // See head.Chunks.MergeFloats.
	unknown    int      // Samples that were left out: see Store.seriesMemoryError.
	unplaced   []uint64 // The series.HashPoint of each entry that was left out with errUnplaced.
}

// write puts a batch into this node's log and memory, in a layer: see head.Chunks.MergeFloats.
func (s *Store) write(ctx context.Context, t series.Tenant, b *series.Batch, layer uint16, past pastWriters) (series.Written, logged, error) {
	g, err := s.begin(ctx)
	if err != nil {
		return series.Written{}, logged{}, err
	}
	defer g.writers.Done()
	if err := s.opts.Peers.Admit(ctx, g.seq); err != nil {
		return series.Written{}, logged{}, err
	}
	w := s.appenders.Get().(*appender)
	defer s.appenders.Put(w)
	defer w.release()
	w.reset(g, t, s.now().Unix())
	w.layer, w.historyBefore, w.past = layer, s.historyBefore(w.now), past
	w.history = markHistory(w.history[:0], b, w.historyBefore)
	if slices.Contains(w.history, true) {
		s.importedInto.Store(g.seq)
	}
	err = w.resolve(b)
	if err == nil {
		err = w.log(s.stamp())
	}
	if err != nil { // Of a full disk: writes succeed again without a restart when there is space.
		return series.Written{}, logged{}, series.Classify(err)
	}
	w.remember()
	s.written.Add(t, &w.times) // Now that it is seen, answers without it are old.
	s.grown(g)
	return w.written, logged{generation: g.seq, number: w.number, next: w.next, unknown: w.unknown, unplaced: w.unplaced}, nil
}

// begin returns the active generation, counted as having one more writer. It
// waits while memory is full.
func (s *Store) begin(ctx context.Context) (*generation, error) {
	var deadline <-chan time.Time
	for {
		s.unloadSurplus()
		g, flushed, err := s.tryBegin()
		if g != nil || err != nil {
			return g, err
		}
		if s.beginAnother() {
			continue
		}
		if deadline == nil {
			timer := time.NewTimer(s.tuned().AppendWait)
			defer timer.Stop()
			deadline = timer.C
		}
		select {
		case <-flushed:
		case <-deadline:
			return nil, s.notFlushed()
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", ctx.Err(), s.notFlushed())
		}
	}
}

// notFlushed is the error of a write that waits no longer. It names what keeps memory from being
// flushed, where something does.
func (s *Store) notFlushed() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	what, cause := "memory (storage.memory) is full and could not be flushed", s.failure.err
	if s.active != nil && s.active.broken() != nil {
		what, cause = "the WAL is not writable and a new segment could not be created", cmp.Or(cause, s.active.broken())
	} else if s.lacksFlushSpaceLocked() {
		what, cause = "the remaining disk space is needed for flushing, and the flush did not finish", cmp.Or[error](cause, syscall.ENOSPC)
	}
	err := series.Errorf(series.ErrOverload, "%s in time", what)
	if cause != nil {
		return fmt.Errorf("%w: %w", err, cause)
	}
	return err
}

// tryBegin returns no generation and no error if the write must wait for flushed
// to be closed.
func (s *Store) tryBegin() (g *generation, flushed <-chan struct{}, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	switch {
	case s.active == nil:
		return nil, nil, series.Errorf(series.ErrNotReady, "storage is starting or shutting down")
	case s.opts.ReadOnly:
		return nil, nil, series.Errorf(series.ErrNotReady, "this node does not accept writes")
	case s.logFullLocked():
		s.wake()
		if s.failure.err != nil {
			s.metrics.logRefused.Inc()
			why := s.failure
			s.refused.Store(&why)
			return nil, nil, s.logFullErrorLocked()
		}
	case s.writableLocked():
		s.active.writers.Add(1)
		return s.active, nil, nil
	}
	s.wake() // It is full, or its log is broken: only a new one helps.
	return nil, s.changed, nil
}

// logFullErrorLocked is the error of writes while the log cannot be made shorter.
func (s *Store) logFullErrorLocked() error {
	return series.Errorf(series.ErrOverload, "the WAL is full (%s) because flushes have been failing since %s: %w",
		s.reachedLimitLocked(), s.failure.since.UTC().Format(time.RFC3339), s.failure.err)
}

// grown freezes the generation when it is full.
func (s *Store) grown(g *generation) {
	if s.fullness(g) < 1 && !s.outgrowsDisk(g) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active == g && len(s.frozen) < s.opts.MaxFrozen {
		_ = s.rotateLocked() // An error leaves it active; Run tries again and logs.
	}
	s.wake()
}

func tooFar(t int64) bool { return !series.Storable(t) }

// appender is the memory of one append, reused.
type appender struct {
	memory  *head.Tenant
	gen     *generation
	tenant  series.Tenant
	now     int64 // Unix seconds.
	written series.Written
	unknown int // Samples of new series for which there is no memory.

	minT, maxT int64 // Of what is kept.
	times      head.BatchTimes

	// See head.FrameHeader and head.Chunks.MergeFloats.
	layer  uint16
	number uint64
	next   uint16
	last   map[sampleKey]any // See findLast; nil if the batch is written for the first time.

	scratch     *head.Scratch
	records     *head.RecordWriter
	definitions *head.Definitions
	writers     head.WriterRecorder
	past        pastWriters
	unplaced    []uint64

	known         []*head.Series // One an entry; nil: its key is wrong, or there is no memory for it.
	wrong         []error        // One a nil of known.
	found         []*head.Chunks // One an entry; nil: not in the generation yet.
	missing       []*head.Series
	history       []bool // See markHistory.
	historyBefore int64

	refs       []*head.Chunks // One an entry that has its series.
	floats     []record.RefSample
	floatsEnd  []int32 // Of each entry, in floats.
	withStarts bool
	hists      []series.Histogram
	histsEnd   []int32
	intHists   []record.RefHistogramSample
	floatHists []record.RefFloatHistogramSample
	exemplars  []series.Exemplar
	exemplEnd  []int32
	refExempl  []record.RefExemplar
}

func newAppenderPool() *sync.Pool {
	return &sync.Pool{New: func() any {
		return &appender{scratch: head.NewScratch(), records: head.NewRecordWriter(), definitions: head.NewDefinitions()}
	}}
}

func (w *appender) reset(g *generation, t series.Tenant, now int64) {
	w.gen, w.tenant, w.now, w.memory = g, t, now, g.EnsureTenant(t)
	w.minT, w.maxT = math.MaxInt64, math.MinInt64
	w.times = head.BatchTimes{}
	clear(w.hists)
	clear(w.intHists)
	clear(w.floatHists)
	clear(w.exemplars)
	clear(w.refExempl)
	w.refs, w.floats, w.floatsEnd = w.refs[:0], w.floats[:0], w.floatsEnd[:0]
	w.hists, w.histsEnd, w.intHists, w.floatHists = w.hists[:0], w.histsEnd[:0], w.intHists[:0], w.floatHists[:0]
	w.exemplars, w.exemplEnd, w.refExempl = w.exemplars[:0], w.exemplEnd[:0], w.refExempl[:0]
	w.withStarts = false
	w.layer, w.number, w.next, w.last = 0, 0, 0, nil
}

// release drops the references to the generation, which would keep it in memory after its flush while w is in the pool.
func (w *appender) release() {
	w.gen, w.memory, w.past = nil, nil, pastWriters{}
	clear(w.refs)
	clear(w.found)
}

// resolve finds every entry's series and sorts out what is kept.
func (w *appender) resolve(b *series.Batch) error {
	for {
		if err := w.find(b); err != nil {
			return err
		}
		err := w.define()
		if err == nil {
			break
		}
		if !errors.Is(err, head.ErrLeft) { // Else a series left in the meantime, because it was idle or history.
			return err
		}
	}
	w.keepAll(b)
	return nil
}

// find looks up every entry's series, in the registry and in the generation.
func (w *appender) find(b *series.Batch) error {
	clear(w.known)
	clear(w.found)
	clear(w.missing)
	clear(w.wrong)
	w.known, w.found, w.missing, w.wrong = w.known[:0], w.found[:0], w.missing[:0], w.wrong[:0]
	known := w.memory.Known()
	w.scratch.Origin = b.Origin
	w.scratch.Exempt = b.Origin == series.OriginSelf
	var before *head.Alias
	for i := range b.Entries {
		e := &b.Entries[i]
		w.scratch.History = len(w.history) > 0 && w.history[i]
		a, err := known.Resolve(before, e.Key, w.scratch, w.now)
		if err == nil {
			err = known.Admit(a.Series(), w.scratch)
		}
		if err != nil {
			if !errors.Is(err, series.ErrInvalid) && !errors.Is(err, series.ErrLimit) && !errors.Is(err, head.ErrFull) {
				return err
			}
			w.known, w.found, w.wrong = append(w.known, nil), append(w.found, nil), append(w.wrong, err)
			continue
		}
		before = a
		s := a.Series()
		if w.scratch.Exempt {
			known.Exempt(s)
		}
		ms := w.memory.Series(s)
		if ms == nil || !ms.Announced() {
			w.missing = append(w.missing, s)
		}
		w.known, w.found = append(w.known, s), append(w.found, ms)
	}
	return nil
}

// define makes the series that the generation lacks, and logs the definitions that this process has
// not logged yet, ahead of everything that will refer to them.
func (w *appender) define() error {
	if len(w.missing) == 0 {
		return nil
	}
	return w.memory.Announce(w.missing, func(list []*head.Chunks) error {
		return w.gen.define(w.definitions.Write(w.tenant, list))
	})
}

func (w *appender) keepAll(b *series.Batch) {
	samples, histograms, exemplars := b.Samples, b.Histograms, b.Exemplars
	w.written, w.unknown, w.unplaced = series.Written{}, 0, nil
	w.floats = slices.Grow(w.floats, len(samples)) // Growing by append would allocate five times as much for a large batch.
	if w.layer > 0 {
		w.findLast(b)
	}
	wrong := w.wrong
	point, to := uint32(0), plainSeries
	for i := range b.Entries {
		e := &b.Entries[i]
		if e.CheckedPoint != point {
			point, to = e.CheckedPoint, plainSeries
			if point != 0 {
				to = w.placePoint(b.Entries[i:], w.known[i:], samples, histograms)
			}
		}
		if s := w.known[i]; s == nil {
			switch n := int(e.Samples + e.Histograms + e.Exemplars); {
			case errors.Is(wrong[0], head.ErrFull):
				w.unknown += n
				w.written.FailedKeys = append(w.written.FailedKeys, series.HashKey(e.Key))
			case errors.Is(wrong[0], series.ErrLimit):
				w.rejectKey(series.ReasonLimit, e.Key, n, wrong[0])
			default:
				w.rejectKey(series.ReasonLabels, e.Key, n, wrong[0])
			}
			wrong = wrong[1:]
		} else if to != plainSeries {
			w.setAside(to, s, e, samples, histograms)
		} else {
			ms := w.found[i]
			if ms == nil {
				ms = w.memory.Series(s)
			}
			w.keep(ms, samples[:e.Samples], histograms[:e.Histograms], exemplars[:e.Exemplars])
		}
		samples, histograms, exemplars = samples[e.Samples:], histograms[e.Histograms:], exemplars[e.Exemplars:]
	}
}

func (w *appender) rejectKey(why series.Reason, key []byte, n int, err error) {
	w.written.RejectSeries(why, key, n, err.Error)
	w.written.RejectedKeys = append(w.written.RejectedKeys, series.HashKey(key))
	name, _, _ := series.FindLabel(key, promlabels.MetricName)
	w.written.RejectOf(string(name), n)
}

func (w *appender) keep(ms *head.Chunks, samples []series.Sample, histograms []series.Histogram, exemplars []series.Exemplar) {
	ref, group := chunks.HeadSeriesRef(ms.Ref), ms.MetricGroup()
	from := len(w.floats)
	for i := range samples {
		s := samples[i]
		if tooFar(s.T) || tooFar(s.Start) {
			w.refuse(ms, "sample", s.T, s.Start)
			continue
		}
		if w.layer > 0 && !w.isLast(ms.Known, s.T, &samples[i]) {
			continue
		}
		w.minT, w.maxT = min(w.minT, s.T), max(w.maxT, s.T)
		w.times.Add(group, s.T)
		w.floats = append(w.floats, record.RefSample{Ref: ref, T: s.T, ST: s.Start, V: s.V})
		w.withStarts = w.withStarts || s.Start != 0
	}
	if len(samples) > 1 {
		w.sort(from)
	}
	for i := range histograms {
		h := histograms[i]
		if tooFar(h.T) || tooFar(h.Start) {
			w.refuse(ms, "sample", h.T, h.Start)
			continue
		}
		if w.layer > 0 && !w.isLast(ms.Known, h.T, &histograms[i]) {
			continue
		}
		w.minT, w.maxT = min(w.minT, h.T), max(w.maxT, h.T)
		w.times.Add(group, h.T)
		w.hists = append(w.hists, h)
		if h.H != nil {
			w.intHists = append(w.intHists, record.RefHistogramSample{Ref: ref, T: h.T, ST: h.Start, H: h.H})
		} else {
			w.floatHists = append(w.floatHists, record.RefFloatHistogramSample{Ref: ref, T: h.T, ST: h.Start, FH: h.FH})
		}
	}
	for _, e := range exemplars {
		if tooFar(e.T) {
			w.refuse(ms, "exemplar", e.T)
			continue
		}
		w.exemplars = append(w.exemplars, e)
		w.refExempl = append(w.refExempl, record.RefExemplar{Ref: ref, T: e.T, V: e.V, Labels: e.Labels})
	}
	w.refs = append(w.refs, ms)
	w.floatsEnd = append(w.floatsEnd, int32(len(w.floats)))
	w.histsEnd = append(w.histsEnd, int32(len(w.hists)))
	w.exemplEnd = append(w.exemplEnd, int32(len(w.exemplars)))
}

// sort puts the samples of one entry, from floats[from] on, into the order of their times, in which
// they take the least memory and are read without sorting. Of those with one time, the last
// stays the last.
func (w *appender) sort(from int) {
	byTime := func(a, b record.RefSample) int { return cmp.Compare(a.T, b.T) }
	if added := w.floats[from:]; !slices.IsSortedFunc(added, byTime) {
		slices.SortStableFunc(added, byTime)
	}
}

// refuse rejects a sample or exemplar with a timestamp that cannot be stored. The write pipeline normally does that first.
func (w *appender) refuse(ms *head.Chunks, what string, times ...int64) {
	w.written.RejectOf(ms.Labels().Get(promlabels.MetricName), 1)
	w.written.Reject(series.ReasonTime, 1, func() string {
		return fmt.Sprintf("%s: %s timestamp %d is outside the supported range of ±%d milliseconds", ms.Labels(), what, times[slices.IndexFunc(times, tooFar)], int64(series.MaxStoredTime))
	})
}

// log returns when what is kept is on disk.
func (w *appender) log(stamp *head.Stamp) error {
	if len(w.floats)+len(w.hists)+len(w.refExempl) == 0 {
		return nil
	}
	if w.layer == 0 {
		w.layer = w.above()
	}
	w.records.Begin(w.tenant)
	historyBefore := int64(math.MinInt64)
	if slices.Contains(w.history, true) {
		historyBefore = w.historyBefore
	}
	w.records.Fields(historyBefore, stamp)
	w.records.Floats(w.floats, w.withStarts)
	w.records.Histograms(w.intHists, w.floatHists)
	w.records.Exemplars(w.refExempl)
	pos, number, err := w.gen.log(w.records, w.layer)
	if err != nil {
		return fmt.Errorf("write batch to WAL: %w", err)
	}
	w.number = number
	if err := w.gen.segment.Sync(pos); err != nil {
		return fmt.Errorf("write batch to WAL: %w", err)
	}
	return nil
}

// above returns the layer in which the whole batch replaces what is there, so that it need not be
// written a second time; 0 if it does not. For ordinary samples that is known after the first.
func (w *appender) above() (layer uint16) {
	if len(w.hists) > 0 {
		return 0
	}
	var from int32
	for i, ms := range w.refs {
		if end := w.floatsEnd[i]; end > from {
			above := ms.Above(w.floats[from:end])
			if above == 0 {
				return 0
			}
			layer, from = max(layer, above), end
		}
	}
	return layer
}

// remember makes what is kept visible to queries.
func (w *appender) remember() {
	w.memory.Include(w.minT, w.maxT)
	grown := w.rememberFloats()
	if len(w.hists) > 0 {
		grown += w.rememberHistograms()
	}
	if len(w.exemplars) > 0 {
		grown += w.rememberExemplars()
	}
	w.gen.Grow(grown)
	w.written.Samples, w.written.Histograms, w.written.Exemplars = len(w.floats), len(w.hists), len(w.exemplars)
}

func (w *appender) rememberFloats() (grown int64) {
	var from int32
	for i, ms := range w.refs {
		if end := w.floatsEnd[i]; end > from {
			more, next, repeated := ms.MergeFloats(w.floats[from:end], w.layer)
			grown, w.next, w.written.Repeated = grown+more, max(w.next, next), w.written.Repeated || repeated
			from = end
		}
	}
	return grown
}

func (w *appender) rememberHistograms() (grown int64) {
	var from int32
	for i, ms := range w.refs {
		if end := w.histsEnd[i]; end > from {
			more, next, repeated := ms.MergeHistograms(w.hists[from:end], w.layer)
			grown, w.next, w.written.Repeated = grown+more, max(w.next, next), w.written.Repeated || repeated
			from = end
		}
	}
	return grown
}

func (w *appender) rememberExemplars() (grown int64) {
	var from int32
	for i, ms := range w.refs {
		if end := w.exemplEnd[i]; end > from {
			grown += ms.AppendExemplars(w.exemplars[from:end])
			from = end
		}
	}
	return grown
}

// sampleKey is the place of a sample: its series and its time.
type sampleKey struct {
	series *head.Series
	t      int64
}

// findLast finds which sample of each series and time was written last: only that one is written
// again, because all of them would replace each other for ever. Histograms come after floats, and
// those of floats after others.
func (w *appender) findLast(b *series.Batch) {
	w.last = make(map[sampleKey]any, len(b.Samples)+len(b.Histograms))
	samples := b.Samples
	for i := range b.Entries {
		n := b.Entries[i].Samples
		for k := range samples[:n] {
			if s := &samples[k]; !value.IsStaleNaN(s.V) {
				w.last[sampleKey{w.known[i], s.T}] = s
			}
		}
		samples = samples[n:]
	}
	for _, floats := range []bool{false, true} {
		histograms := b.Histograms
		for i := range b.Entries {
			n := b.Entries[i].Histograms
			for k := range histograms[:n] {
				if h := &histograms[k]; floats == (h.H == nil) && !isStale(h) {
					w.last[sampleKey{w.known[i], h.T}] = h
				}
			}
			histograms = histograms[n:]
		}
	}
}

func isStale(h *series.Histogram) bool {
	if h.H != nil {
		return value.IsStaleNaN(h.H.Sum)
	}
	return value.IsStaleNaN(h.FH.Sum)
}

// isLast reports whether a sample of the batch, to which s points, is the one to be seen. Of
// staleness markers, which replace nothing, it does not matter.
func (w *appender) isLast(known *head.Series, t int64, s any) bool {
	last, found := w.last[sampleKey{known, t}]
	return !found || last == s
}
