package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/storage/block"
	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/human"
	"herringbone/storage/instrument"
	"herringbone/storage/series"
	"herringbone/storage/wal"
	"herringbone/storage/work"
)

// Pauses after flushes that failed one after the other. The longest is not longer
// than a write waits by default, so that it gets through once there is space.
const (
	firstPause = 500 * time.Millisecond
	maxPause   = 8 * time.Second
)

// Run flushes full and old generations until ctx ends, then returns nil. It calls
// after each time it has looked. It is where flush errors are logged; a failed
// flush is tried again after a pause, whoever waits for it: each try writes to a disk
// that may be full.
func (in *Ingester) Run(ctx context.Context, after func()) error {
	tries := work.Retry{What: "flush", First: firstPause, Most: maxPause, Log: in.log}
	every := min(in.opts.FlushInterval, 10*time.Second)
	pause, wake := every, in.woken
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
		pause, wake = every, in.woken
		in.hold(ctx)
		err := in.FlushDue(ctx)
		if err != nil && ctx.Err() == nil {
			in.metrics.flushFailures.Inc()
			pause, wake = tries.Failed(err), nil
		} else {
			tries.Succeeded()
		}
		in.Maintain()
		after()
	}
}

// Maintain does what Run does now and then beside flushing: it is for Run, and for
// those that have a clock of their own. It is not called twice at a time.
func (in *Ingester) Maintain() {
	in.repeatDefinitions()
	in.purge()
	in.warnOfPressure()
	in.warnOfFullLog()
}

// repeatDefinitions writes what waits for its repetition in the log.
func (in *Ingester) repeatDefinitions() {
	in.mu.RLock()
	defer in.mu.RUnlock()
	if g := in.active; g != nil {
		_ = g.repeat(g.repeats.Take()) // An error ended the segment: its writers are told.
	}
}

// FlushDue freezes the active generation if it is full, old or broken, and
// flushes what is frozen, also if no new one can be begun: it gives space back.
func (in *Ingester) FlushDue(ctx context.Context) error {
	err := in.flushDue(ctx)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.failedLocked(err)
	return err
}

func (in *Ingester) flushDue(ctx context.Context) error {
	if err := in.catalog.StoreMetadata(ctx); err != nil {
		return err
	}
	err := in.freeze(in.due)
	if e := in.FlushFrozen(ctx); e != nil {
		return errors.Join(err, e)
	}
	// Writers that waited may have found the active one full meanwhile.
	return in.freeze(in.due)
}

func (in *Ingester) due(g *generation) bool {
	return g.size() >= in.generationLimit() || g.broken() != nil ||
		!g.Empty() && in.now().Sub(g.born) >= in.tuned().FlushInterval
}

// freeze rotates if the active generation is due and another may wait.
func (in *Ingester) freeze(due func(*generation) bool) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.active == nil || !due(in.active) || len(in.frozen) >= in.opts.MaxFrozen {
		return nil
	}
	if err := in.rotateLocked(); err != nil {
		return err
	}
	in.wake()
	return nil
}

// Freeze ends the active generation, unless it is empty: what is written from now
// on goes to a new one. Unlike the freezing of what is due it does not mind how
// many generations wait already.
func (in *Ingester) Freeze() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.active == nil || in.active.Empty() {
		return nil
	}
	return in.rotateLocked()
}

// Flush writes everything that is in memory when it is called to Parquet and
// commits it.
func (in *Ingester) Flush(ctx context.Context) error {
	in.mu.RLock()
	g := in.active
	in.mu.RUnlock()
	for g != nil {
		if err := in.FlushFrozen(ctx); err != nil { // Then g can be frozen.
			return err
		}
		if in.left(g) {
			return nil
		}
		if err := in.freeze(func(active *generation) bool { return active == g }); err != nil {
			return err
		}
	}
	return nil
}

// left reports whether there is nothing of g in memory, or nothing in g.
func (in *Ingester) left(g *generation) bool {
	in.mu.RLock()
	defer in.mu.RUnlock()
	return g.Empty() && !g.logOnly.Load() || in.active != g && !in.waitsLocked(g)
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
func (in *Ingester) hold(ctx context.Context) {
	most := in.opts.MaxLevel0Files
	if most == 0 || !in.waits() {
		return
	}
	began := time.Now()
	tick := time.NewTicker(holdLook)
	defer tick.Stop()
	for {
		n := in.catalog.Snapshot().MostFlushed()
		if n >= most/2 && in.opts.Behind != nil {
			in.opts.Behind()
		}
		if n < most || time.Since(began) >= min(maxHold, in.tuned().AppendWait/2) {
			break
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
			continue
		}
		break
	}
	in.metrics.held.Add(time.Since(began).Seconds())
}

// waits reports whether there is something to flush.
func (in *Ingester) waits() bool {
	in.mu.RLock()
	defer in.mu.RUnlock()
	return len(in.frozen) > 0 || in.active != nil && in.due(in.active)
}

// FlushFrozen flushes the generations that are frozen when it begins, oldest first.
func (in *Ingester) FlushFrozen(ctx context.Context) error {
	if err := in.flushing.take(ctx); err != nil {
		return err
	}
	defer in.flushing.end()
	return in.flushFrozenLocked(ctx)
}

// WithoutFlush calls fn when all that was frozen is flushed, and lets no flush
// begin before fn returns: no generation is then between the commit of its files
// and being forgotten. A flush that failed may have been committed; only flushing
// it again tells, so its error is returned and fn is not called.
func (in *Ingester) WithoutFlush(ctx context.Context, fn func() error) error {
	if err := in.flushing.take(ctx); err != nil {
		return err
	}
	defer in.flushing.end()
	if err := in.flushFrozenLocked(ctx); err != nil {
		return err
	}
	return fn()
}

// flushFrozenLocked is FlushFrozen with Ingester.flushing held. What is frozen meanwhile
// is left to the next flush, before which Run holds: under steady writes there is always one.
func (in *Ingester) flushFrozenLocked(ctx context.Context) error {
	in.mu.RLock()
	var last uint64
	if n := len(in.frozen); n > 0 {
		last = in.frozen[n-1].seq
	}
	in.mu.RUnlock()
	for {
		left := in.removeDone()
		in.mu.RLock()
		waiting := len(in.frozen) > 0 && in.frozen[0].seq <= last
		in.mu.RUnlock()
		if !waiting {
			return left
		}
		if err := in.flushOldest(ctx); err != nil {
			return err
		}
	}
}

// flushOldest flushes the oldest frozen generation. The catalog is asked first: without
// it, files would be written for nothing.
func (in *Ingester) flushOldest(ctx context.Context) error {
	if err := in.catalog.Current(ctx); err != nil {
		return err
	}
	if err := in.dropCommitted(ctx); err != nil {
		return err
	}
	g := in.pin()
	if g == nil {
		return nil
	}
	defer in.unpin()
	err := in.flushInTurn(ctx, g)
	if errors.Is(err, series.ErrEarlier) { // This node has it now, unless it is in files: it comes first.
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(earlierPause):
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("flush WAL segment %d: %w", g.seq, series.Classify(err))
	}
	return nil
}

// earlierPause is for the node that may be writing an earlier generation.
const earlierPause = 100 * time.Millisecond

// flushInTurn returns when a generation is in files and forgotten, whoever has written them.
func (in *Ingester) flushInTurn(ctx context.Context, g *generation) error {
	end, done, err := in.opts.Peers.Turn(ctx, g.seq)
	if err != nil {
		return err
	}
	if !done {
		defer end()
	}
	if ctx, err = in.opts.Peers.Confirm(ctx); err != nil {
		return err
	}
	if done {
		if err := in.catalog.StoreMetadata(ctx); err != nil { // It goes with the segment.
			return err
		}
		g.writers.Wait()
		in.forget(g)
		return nil
	}
	if g.logOnly.Load() {
		if err := in.readBack(ctx, g); err != nil {
			return err
		}
	}
	if err := in.opts.Peers.Complete(ctx, g.seq); err != nil {
		return err
	}
	if in.oldestFrozen() != g { // A read has fetched an earlier one meanwhile, so Complete did not miss it.
		return series.ErrEarlier
	}
	return in.flush(ctx, g)
}

func (in *Ingester) oldestFrozen() *generation {
	in.mu.RLock()
	defer in.mu.RUnlock()
	return in.frozen[0]
}

// dropCommitted drops the segments that the catalog held already when the ingester was opened
// without it.
func (in *Ingester) dropCommitted(ctx context.Context) error {
	if in.first == 0 {
		return nil
	}
	done, err := in.catalog.WALPosition(ctx, in.opts.Node)
	if err != nil {
		return fmt.Errorf("read WAL position: %w", err)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if err := checkPosition(done, in.frozen[0].seq); err != nil {
		return err
	}
	if done >= in.first {
		return series.Errorf(series.ErrCorrupt, "the WAL is older than the catalog: it ends at segment %d, but the catalog has flushes up to segment %d",
			in.first-1, done)
	}
	for len(in.frozen) > 0 && in.frozen[0].seq <= done {
		in.done = append(in.done, in.frozen[0].seq)
		in.dropLocked(in.frozen[0])
	}
	in.first = 0
	return nil
}

// checkPosition is an error if segments are missing between those that the catalog holds
// and the oldest that is left.
func checkPosition(done, oldest uint64) error {
	if oldest <= done+1 {
		return nil
	}
	return series.Errorf(series.ErrCorrupt, "the catalog covers WAL segments up to %d, but the oldest remaining segment is %d: either segments are missing or the catalog is out of date. If this node uses PostgreSQL and its name (catalog.node, by default the hostname) has changed, restore the previous name. If the catalog was lost or restored from a backup, run `herringbone catalog rebuild`",
		done, oldest)
}

// readBack brings a generation that is only in the log into memory.
func (in *Ingester) readBack(ctx context.Context, g *generation) error {
	m, r := in.newMemory(g.seq)
	if err := in.readSegment(ctx, g.seq, g.broken() != nil, r); err != nil {
		m.Retire(in.now())
		return fmt.Errorf("reload WAL segment %d: %w", g.seq, err)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	g.hold(m, r)
	g.logOnly.Store(false)
	return nil
}

// readSegment adds what is in a segment to the generation of r.
func (in *Ingester) readSegment(ctx context.Context, seq uint64, newest bool, r *head.RecordReader) error {
	report, err := wal.Replay(in.fs, in.walDir(), seq, newest, r.Definitions)
	if err != nil {
		return err
	}
	if _, err := wal.Replay(in.fs, in.walDir(), seq, newest, r.Samples); err != nil {
		return err
	}
	in.reportDamage(seq, report, r)
	return ctx.Err()
}

func (in *Ingester) reportDamage(seq uint64, report wal.Report, r *head.RecordReader) {
	if t := report.Torn; t != nil {
		in.metrics.walTorn.Inc()
		in.log.Warn("truncated a torn write at the end of the WAL; no acknowledged samples were lost unless the disk lost synced data",
			"segment", t.Segment, "offset", t.Offset, "size", human.Bytes(t.Length), "saved_to", t.Aside)
	}
	for _, d := range report.Damaged {
		in.metrics.walDamaged.Inc()
		in.log.Error("skipped a corrupt WAL record and saved a copy; the remaining records were replayed",
			"segment", d.Segment, "offset", d.Offset, "size", human.Bytes(d.Length), "cause", d.Cause, "saved_to", d.Aside)
	}
	samples, orphans := r.Counts()
	if orphans > 0 {
		in.metrics.walOrphans.Add(float64(orphans))
		in.log.Error("samples were lost because their series were defined in a corrupt WAL record", "segment", seq, "samples", orphans)
	}
	in.log.Info("replayed WAL segment", "segment", seq, "records", report.Records, "samples", samples)
}

// pin returns the oldest frozen generation, nil if there is none. Until unpin it is not
// unloaded.
func (in *Ingester) pin() *generation {
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.frozen) > 0 {
		in.flushed = in.frozen[0]
	}
	return in.flushed
}

func (in *Ingester) unpin() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.flushed = nil
}

// flush writes one frozen generation, commits its files with the WAL position,
// and forgets it: in this order, so that a crash between any two steps leaves
// its samples in the catalog, in the WAL, or in both.
func (in *Ingester) flush(ctx context.Context, g *generation) (err error) {
	begin := time.Now()
	ctx, span := instrument.Trace(ctx, "flush")
	g.writers.Wait()
	redact := in.redactor(g)
	defer func() {
		span.End(err)
		err = redact(err)
	}()
	if err := in.catalog.StoreMetadata(ctx); err != nil { // It goes with the segment.
		return err
	}
	var counted samplesByDay
	files, err := in.writeFiles(ctx, g, &counted)
	if err != nil {
		return errors.Join(err, in.discard(files))
	}
	edit := catalog.Edit{
		Token: fmt.Sprintf("flush/%s/%d", in.logName(), g.seq),
		Add:   files, Tables: g.Tables(), Usage: counted.list(),
		WAL: &catalog.WALPosition{Node: in.logName(), Segment: in.segmentBefore(g)},
	}
	// If the outcome of the commit is unknown, the files stay: the next attempt
	// writes others, and what no commit names is garbage for the collector.
	now, err := in.catalog.Commit(ctx, edit)
	if err != nil {
		err = fmt.Errorf("commit: %w", err)
		if errors.Is(err, catalog.ErrUnchanged) {
			err = errors.Join(err, in.discard(files))
		}
		return err
	}
	if len(files) > 0 && !now.Has(&files[0]) { // Another node had flushed the same, and was first.
		err = in.discard(files)
		files = nil
	}
	in.metrics.flushed(files, time.Since(begin))
	span.Number("files", int64(len(files)))
	in.forget(g)
	return err
}

// segmentBefore returns the last segment number before the generation that
// follows g: with g committed, all up to there is in the catalog. It can be above
// g's own where a segment could not be begun.
func (in *Ingester) segmentBefore(g *generation) uint64 {
	if !in.ownLog() { // Others may have generations that this node has not.
		return g.seq
	}
	in.mu.RLock()
	defer in.mu.RUnlock()
	if i := slices.Index(in.frozen, g); i+1 < len(in.frozen) {
		return in.frozen[i+1].seq - 1
	}
	return in.active.seq - 1
}

// collectFrom is the size of a generation whose memory is worth a collection of its own.
const collectFrom = 32 << 20

// forget lets go of a generation that the catalog holds. Its segments are removed by
// removeDone.
//
// Its memory, often half of the heap, is collected at once: else the heap would grow by that
// before Go does so by itself.
func (in *Ingester) forget(g *generation) {
	large := g.Bytes() >= collectFrom
	in.mu.Lock()
	in.dropLocked(g)
	in.mu.Unlock()
	g.Retire(in.now())
	if g.segment != nil {
		_ = g.segment.Close() // What it could not write, its writers were told.
	}
	in.done = append(in.done, g.seq)
	if large {
		go runtime.GC() // It returns when all is done.
	}
}

// removeDone removes the segments that are of no more use. One that cannot be
// removed is tried again before the next flush, and keeps none from being done.
func (in *Ingester) removeDone() error {
	var errs []error
	in.done = slices.DeleteFunc(in.done, func(seq uint64) bool {
		err := wal.Remove(in.fs, in.walDir(), seq)
		if err != nil {
			errs = append(errs, fmt.Errorf("remove flushed WAL segments: %w", series.Classify(err)))
		}
		return err == nil
	})
	return errors.Join(errs...)
}

// discard removes the objects of a flush that was not committed. Their names are
// new and known to nobody else.
func (in *Ingester) discard(files []catalog.File) error {
	var errs []error
	for _, f := range files {
		errs = append(errs, in.bucket.Delete(context.Background(), f.Name))
	}
	return errors.Join(errs...)
}

const (
	// fewSeries is up to how many series of a tenant files are written side by side with those of others: each waits
	// longer for the disk than it takes to fill.
	fewSeries = 1000
	// smallAtOnce is how many such tenants are.
	smallAtOnce = 16
)

// writeFiles returns the files written so far also when it fails. It counts what is in them.
func (in *Ingester) writeFiles(ctx context.Context, g *generation, counted *samplesByDay) (files []catalog.File, err error) {
	var small []*head.Tenant
	for _, m := range g.Tenants() {
		if len(m.All()) <= fewSeries {
			small = append(small, m)
			continue
		}
		some, err := in.writeTenant(ctx, m, counted)
		files = append(files, some...)
		if err != nil {
			return files, err
		}
	}
	var mu sync.Mutex // Guards files and counted.
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(smallAtOnce)
	for _, m := range small {
		group.Go(func() error {
			var own samplesByDay
			some, err := in.writeTenant(ctx, m, &own)
			mu.Lock()
			defer mu.Unlock()
			files = append(files, some...)
			counted.take(&own)
			return err
		})
	}
	err = group.Wait() // Before files is read.
	return files, err
}

// writeTenant is writeFiles for one tenant.
func (in *Ingester) writeTenant(ctx context.Context, m *head.Tenant, counted *samplesByDay) (files []catalog.File, err error) {
	spellings := in.catalog.Snapshot().Spellings(m.ID)
	for _, p := range in.partitions(m) {
		if err := ctx.Err(); err != nil {
			return files, err
		}
		f, err := in.writePartition(ctx, m.ID, p, spellings, counted)
		if err != nil {
			return files, fmt.Errorf("write partition %s of %v: %w", p.key, p.unit, err)
		}
		if f != nil {
			files = append(files, *f)
		}
	}
	exemplars, err := in.writeExemplars(ctx, m)
	files = append(files, exemplars...)
	if err != nil {
		return files, fmt.Errorf("write exemplars: %w", err)
	}
	return files, nil
}

// writeExemplars writes a memory's exemplars, one file a day, or a larger unit as
// for samples. It returns the files written so far also when it fails.
func (in *Ingester) writeExemplars(ctx context.Context, m *head.Tenant) ([]catalog.File, error) {
	rows := map[int64]int64{}
	all := m.All()
	dated := make([]map[int64][]series.Exemplar, len(all)) // Read once: Restore may add to them.
	for i, ms := range all {
		dated[i] = ms.ExemplarsByDay()
		for day, list := range dated[i] {
			rows[day] += int64(len(list))
		}
	}
	enough := int64(enoughRows)
	if len(rows) <= fewDays {
		enough = 0
	}
	units := series.Cover(rows, series.Day(in.now().UnixMilli()), enough, nil)
	byUnit := make([][]series.ExemplarSeries, len(units))
	for i, ms := range all {
		byDay, last := dated[i], -1
		for _, day := range slices.Sorted(maps.Keys(byDay)) {
			n := unitAt(units, day)
			if n != last {
				byUnit[n] = append(byUnit[n], series.ExemplarSeries{Labels: ms.Labels()})
				last = n
			}
			s := &byUnit[n][len(byUnit[n])-1]
			s.Exemplars = append(s.Exemplars, byDay[day]...)
		}
	}
	var files []catalog.File
	for i, list := range byUnit {
		slices.SortFunc(list, func(a, b series.ExemplarSeries) int { return series.Compare(a.Labels, b.Labels) })
		f, err := in.writeObject(ctx, m.ID, partition{unit: units[i]}, catalog.Exemplars, func(w io.Writer) (block.Meta, error) {
			return block.WriteExemplars(w, list)
		})
		if err != nil {
			return files, err
		}
		if f != nil {
			files = append(files, *f)
		}
	}
	return files, nil
}

func (m *metrics) flushed(files []catalog.File, d time.Duration) {
	m.flushes.Inc()
	m.flushSeconds.Observe(d.Seconds())
	for _, f := range files {
		m.flushedBy.Add(float64(f.Size))
		if f.Kind == catalog.Samples {
			m.flushedSamples.Add(float64(f.Rows))
		}
	}
}
