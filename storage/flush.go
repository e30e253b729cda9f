package storage

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
	"herringbone/storage/wal"
)

// Pauses after flushes that failed one after the other. The longest is not longer
// than a write waits by default, so that it gets through once there is space.
const (
	firstPause = 500 * time.Millisecond
	maxPause   = 8 * time.Second
)

// Run flushes full and old generations until ctx ends, then returns nil. It is
// where flush errors are logged; a failed flush is tried again after a pause, whoever
// waits for it: each try writes to a disk that may be full.
func (s *Store) Run(ctx context.Context) error {
	tries := work.Retry{What: "flush", First: firstPause, Most: maxPause, Log: s.log}
	every := min(s.opts.FlushInterval, 10*time.Second)
	pause, wake := every, s.woken
	for {
		timer := time.NewTimer(pause)
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil
		case <-wake:
		case <-timer.C:
		}
		timer.Stop()
		pause, wake = every, s.woken
		s.hold(ctx)
		err := s.FlushDue(ctx)
		if err != nil && ctx.Err() == nil {
			s.metrics.flushFailures.Inc()
			pause, wake = tries.Failed(err), nil
		} else if err == nil {
			tries.Succeeded()
		}
		s.maintain(ctx)
		s.note.settle(ctx, s.allFlushed)
	}
}

// Maintain does once what Run does repeatedly. It is for callers with a clock of their
// own, and is not called while Run runs.
func (s *Store) Maintain(ctx context.Context) error {
	err := s.FlushDue(ctx)
	s.maintain(ctx)
	return err
}

// maintain does what Run does now and then beside flushing. It is not called twice at a time.
func (s *Store) maintain(ctx context.Context) {
	s.repeatDefinitions()
	s.freeDeletedSeries(ctx)
	s.purge()
	s.known.EvictHistory() // What queries held during the flush.
	s.warnOfPressure()
	s.warnOfFullLog()
	s.files.Keep(s.catalog.Snapshot())
}

// repeatDefinitions writes what waits for its repetition in the log.
func (s *Store) repeatDefinitions() {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if g := s.active; g != nil {
		_ = g.repeat(g.repeats.Take()) // An error ended the segment: its writers are told.
	}
}

// FlushDue freezes the active generation if it is full, old or broken, and
// flushes what is frozen, also if no new one can be begun: it gives space back.
func (s *Store) FlushDue(ctx context.Context) error {
	err := s.flushDue(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failedLocked(err)
	return err
}

func (s *Store) flushDue(ctx context.Context) error {
	if err := s.catalog.StoreMetadata(ctx); err != nil {
		return err
	}
	err := s.freeze(s.due)
	if e := s.FlushFrozen(ctx); e != nil {
		return errors.Join(err, e)
	}
	// Writers that waited may have found the active one full meanwhile.
	return s.freeze(s.due)
}

func (s *Store) due(g *generation) bool {
	return s.fullness(g) >= 1 || g.broken() != nil || s.historyDueLocked(g) ||
		!g.Empty() && s.now().Sub(g.born) >= s.tuned().FlushInterval
}

// freeze rotates if the active generation is due and another may wait.
func (s *Store) freeze(due func(*generation) bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active == nil || !due(s.active) || len(s.frozen) >= s.opts.MaxFrozen {
		return nil
	}
	if err := s.rotateLocked(); err != nil {
		return err
	}
	s.wake()
	return nil
}

// Freeze ends the active generation, unless it is empty: what is written from now
// on goes to a new one. Unlike the freezing of what is due it does not mind how
// many generations wait already.
func (s *Store) Freeze() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active == nil || s.active.Empty() {
		return nil
	}
	return s.rotateLocked()
}

// Flush writes everything that is in memory when it is called to Parquet and
// commits it.
func (s *Store) Flush(ctx context.Context) error {
	defer s.note.settle(ctx, s.allFlushed)
	s.mu.RLock()
	g := s.active
	s.mu.RUnlock()
	for g != nil {
		if err := s.FlushFrozen(ctx); err != nil { // Then g can be frozen.
			return err
		}
		if s.left(g) {
			return nil
		}
		if err := s.freeze(func(active *generation) bool { return active == g }); err != nil {
			return err
		}
	}
	return nil
}

// left reports whether there is nothing of g in memory, or nothing in g.
func (s *Store) left(g *generation) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return g.Empty() && !g.logOnly.Load() || s.active != g && !s.waitsLocked(g)
}

// FlushLocal is Flush including every write that another replica acknowledged before the call.
func (s *Store) FlushLocal(ctx context.Context) error {
	if err := s.opts.Peers.Current(ctx); err != nil {
		return err
	}
	return s.Flush(ctx)
}

// FlushAll brings to files what this node and all others have in memory.
func (s *Store) FlushAll(ctx context.Context) error { return s.flushShardsOf(ctx, AllTenants) }

// flushShardsOf is FlushAll for the shards that a tenant uses.
func (s *Store) flushShardsOf(ctx context.Context, t series.Tenant) error {
	if err := s.refreshLayout(ctx); err != nil {
		return err
	}
	var local error
	if s.holds(t) {
		local = s.FlushLocal(ctx)
	}
	return errors.Join(local, s.flushOthers(ctx, t, shardrpc.FlushAll()))
}

// flushOthers sends a flush request to the tenant's other shards and then to the Neighbours.
func (s *Store) flushOthers(ctx context.Context, t series.Tenant, flush shardrpc.Flush) error {
	if err := flush.Send(ctx, s.shards.Shards(t)...); err != nil {
		return err
	}
	return s.flushNeighbours(ctx, flush)
}

func (s *Store) flushNeighbours(ctx context.Context, flush shardrpc.Flush) error {
	if s.opts.Neighbours == nil {
		return nil
	}
	return flush.Send(ctx, s.opts.Neighbours)
}

const (
	// maxHold is how long a flush waits for compaction at most: less than a write
	// waits for a flush.
	maxHold = 5 * time.Second
	// holdLook is the pause between two looks at the catalog.
	holdLook = 50 * time.Millisecond
)

// hold waits while compaction is behind: while a partition has Options.MaxLevel0Files
// or more that are not merged, each of which every query opens. Generations meanwhile
// fill up and writes wait, so that senders slow down instead of files piling up. Files
// that can never be merged cost each flush maxHold, and no write fails for them.
func (s *Store) hold(ctx context.Context) {
	most := s.opts.MaxLevel0Files
	if most == 0 || !s.waits() {
		return
	}
	began := time.Now()
	tick := time.NewTicker(holdLook)
	defer tick.Stop()
	for {
		n := s.catalog.Snapshot().MostFlushed()
		if n >= most/2 && s.opts.Behind != nil {
			s.opts.Behind()
		}
		if n < most || time.Since(began) >= min(maxHold, s.tuned().AppendWait/2) {
			break
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
			continue
		}
		break
	}
	s.metrics.held.Add(time.Since(began).Seconds())
}

// waits reports whether there is something to flush.
func (s *Store) waits() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.frozen) > 0 || s.active != nil && s.due(s.active)
}

// FlushFrozen flushes the generations that are frozen when it begins, oldest first.
func (s *Store) FlushFrozen(ctx context.Context) error {
	if err := s.flushing.take(ctx); err != nil {
		return err
	}
	defer s.flushing.end()
	return s.flushFrozenLocked(ctx)
}

// withoutFlush calls fn when all that was frozen is flushed, and lets no flush
// begin before fn returns: no generation is then between the commit of its files
// and being forgotten. A flush that failed may have been committed; only flushing
// it again tells, so its error is returned and fn is not called.
func (s *Store) withoutFlush(ctx context.Context, fn func() error) error {
	if err := s.flushing.take(ctx); err != nil {
		return err
	}
	defer s.flushing.end()
	if err := s.flushFrozenLocked(ctx); err != nil {
		return err
	}
	return fn()
}

// flushFrozenLocked is FlushFrozen with Store.flushing held. What is frozen meanwhile
// is left to the next flush, before which Run holds: under steady writes there is always one.
func (s *Store) flushFrozenLocked(ctx context.Context) error {
	defer s.announceSetAside()
	if err := s.applyMissedDeletes(ctx); err != nil {
		return err
	}
	s.mu.RLock()
	var last uint64
	if n := len(s.frozen); n > 0 {
		last = s.frozen[n-1].seq
	}
	s.mu.RUnlock()
	for {
		left := s.removeDone()
		s.mu.RLock()
		waiting := len(s.frozen) > 0 && s.frozen[0].seq <= last
		s.mu.RUnlock()
		if !waiting {
			return left
		}
		if err := s.opts.Reserve.LendToFlush(func() error { return s.flushOldest(ctx) }); err != nil {
			return err
		}
	}
}

// flushOldest flushes the oldest frozen generation. The catalog is asked first: without
// it, files would be written for nothing.
func (s *Store) flushOldest(ctx context.Context) error {
	if err := s.catalog.CatchUp(ctx); err != nil {
		return err
	}
	if err := s.catalog.Current(ctx); err != nil {
		return err
	}
	if err := s.applyMissedDeletes(ctx); err != nil {
		return err
	}
	if err := s.probeBucket(ctx); err != nil {
		return err
	}
	g := s.pin()
	if g == nil {
		return nil
	}
	defer s.unpin()
	err := s.flushInTurn(ctx, g)
	if errors.Is(err, series.ErrEarlier) { // This node has it now, unless it is in files: it comes first.
		return work.Sleep(ctx, earlierFlushPause)
	}
	if err != nil {
		return fmt.Errorf("flush WAL segment %d: %w", g.seq, series.Classify(err))
	}
	return nil
}

// earlierFlushPause is for the node that may be writing an earlier generation.
const earlierFlushPause = 100 * time.Millisecond

// flushInTurn returns when a generation is in files and forgotten, whoever has written them.
func (s *Store) flushInTurn(ctx context.Context, g *generation) error {
	end, done, err := s.opts.Peers.Turn(ctx, g.seq)
	if err != nil {
		return err
	}
	if !done {
		defer end()
	}
	if ctx, err = s.opts.Peers.Confirm(ctx); err != nil {
		return err
	}
	if s.ownLog() {
		if done, err = s.superseded(ctx, g); err != nil {
			return err
		}
	} else {
		_ = s.Follow(s.Flushed() + 1) // On a full disk, the flush has to free space first.
	}
	if done {
		return s.dropSuperseded(ctx, g)
	}
	if g.logOnly.Load() {
		if err := s.readBack(ctx, g); err != nil {
			return err
		}
	}
	if err := s.opts.Peers.Complete(ctx, g.seq); err != nil {
		return err
	}
	if s.oldestFrozen() != g { // A read has fetched an earlier one meanwhile, so Complete did not miss it.
		return series.ErrEarlier
	}
	return s.flush(ctx, g)
}

func (s *Store) oldestFrozen() *generation {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.frozen[0]
}

// pin returns the oldest frozen generation, nil if there is none. Until unpin it is not
// unloaded.
func (s *Store) pin() *generation {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.frozen) > 0 {
		s.flushed = s.frozen[0]
	}
	return s.flushed
}

func (s *Store) unpin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flushed = nil
}

// flush writes one frozen generation, commits its files with the WAL position,
// and forgets it: in this order, so that a crash between any two steps leaves
// its samples in the catalog, in the WAL, or in both.
func (s *Store) flush(ctx context.Context, g *generation) (err error) {
	begin := time.Now()
	ctx, span := instrument.Trace(ctx, "flush")
	g.writers.Wait()
	redact := s.redactor(g)
	defer func() {
		span.End(err)
		err = redact(err)
	}()
	if err := s.catalog.StoreMetadata(ctx); err != nil { // It goes with the segment.
		return err
	}
	if err := s.keepWithheld(g); err != nil {
		return err
	}
	var counted samplesByDay
	frames := g.frames() // First, because a read may still add some.
	files, err := s.writeFiles(ctx, g, &counted)
	if err != nil {
		return errors.Join(err, s.discard(files))
	}
	edit := s.flushEdit(g.seq, s.segmentBefore(g), frames)
	edit.Add, edit.Tables, edit.Usage, edit.Flush.Until = files, g.Tables(), counted.list(), g.ended
	edit.Deletes = s.knownDeletes(g)
	// If the outcome of the commit is unknown, the files stay: the next attempt
	// writes others, and what no commit names is garbage for the collector.
	now, err := s.catalog.Commit(ctx, edit)
	if err != nil {
		err = fmt.Errorf("commit: %w", err)
		if errors.Is(err, manifest.ErrUnchanged) {
			err = errors.Join(err, s.discard(files))
		}
		return err
	}
	if len(files) > 0 && !now.Has(&files[0]) { // Another node had flushed the same, and was first.
		err = s.discard(files)
		files = nil
	}
	s.metrics.flushed(files, time.Since(begin))
	span.Number("files", int64(len(files)))
	if len(files) == 0 { // The commit may have repeated the token of a flush with other writes.
		return errors.Join(err, s.dropSuperseded(ctx, g))
	}
	s.forget(g)
	return nil
}

// segmentBefore returns the last segment number before the generation that
// follows g: with g committed, all up to there is in the catalog. It can be above
// g's own after a restart, or where a segment could not be begun.
func (s *Store) segmentBefore(g *generation) uint64 {
	if !s.ownLog() { // Others may have generations that this node has not.
		return g.seq
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if i := slices.Index(s.frozen, g); i+1 < len(s.frozen) {
		return s.frozen[i+1].seq - 1
	}
	return s.active.seq - 1
}

// collectFrom is the size of a generation whose memory is worth a collection of its own.
const collectFrom = 32 << 20

// forget lets go of a generation that the catalog holds. Its segments are removed by
// removeDone.
//
// Its memory, often half of the heap, is collected at once: else the heap would grow by that
// before Go does so by itself.
func (s *Store) forget(g *generation) {
	large := g.Bytes() >= collectFrom
	s.mu.Lock()
	s.dropLocked(g)
	s.mu.Unlock()
	g.Retire(s.now())
	s.known.EvictHistory()
	if g.segment != nil {
		_ = g.segment.Close() // What it could not write, its writers were told.
	}
	s.done = append(s.done, g.seq)
	if large {
		go runtime.GC() // It returns when all is done.
	}
}

// removeDone removes the segments that are of no more use. One that cannot be
// removed is tried again before the next flush, and keeps none from being done.
func (s *Store) removeDone() error {
	var errs []error
	s.done = slices.DeleteFunc(s.done, func(seq uint64) bool {
		err := wal.Remove(s.fs, s.walDir(), seq)
		if err != nil {
			errs = append(errs, fmt.Errorf("remove flushed WAL segments: %w", series.Classify(err)))
		}
		return err == nil
	})
	return errors.Join(errs...)
}

// wake lets Run look what is to be flushed.
func (s *Store) wake() {
	select {
	case s.woken <- struct{}{}:
	default:
	}
}

// flushLock is a lock that nobody waits for longer than a context lasts.
type flushLock chan struct{}

func (l flushLock) take(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for a flush: %w", ctx.Err())
	}
}

func (l flushLock) end() { <-l }
