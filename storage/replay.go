package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/fsys"
	"herringbone/internal/human"
	"herringbone/internal/work"
	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// Replay puts the WAL segments that the catalog does not hold yet back into
// memory and opens the store for reads and writes. Its memory is bounded
// whatever there is to replay: what does not fit stays in the log until Run flushes it. So does
// everything while the catalog cannot say what it holds; see superseded.
//
// Damaged records are set aside and logged with their place, the others are
// replayed; only a segment that cannot be read at all is an error.
func (s *Store) Replay(ctx context.Context) error {
	if s.catalog.Known() && !s.catalog.Provisional() { // Else the next start does it.
		if err := backfillTables(ctx, s.catalog, s.files, s.log); err != nil {
			return fmt.Errorf("replay: %w", err)
		}
	}
	if err := s.settleOtherLogs(ctx); err != nil {
		return err
	}
	if err := s.replay(ctx); err != nil {
		return err
	}
	s.note.settle(ctx, s.allFlushed)
	return nil
}

func (s *Store) replay(ctx context.Context) error {
	segments, err := wal.List(s.fs, s.walDir())
	if err != nil {
		return fmt.Errorf("replay: list segments: %w", err)
	}
	done, away := s.replayPosition(ctx, segments)
	// Without the catalog, a node without a log does not know where that begins. What others have flushed of
	// one that it shares, it is told before it flushes anything; and who was there for the last flush is in
	// each quorum, so nothing is acknowledged in a generation that has ended.
	if away != nil && (!errors.Is(away, catalog.ErrUnavailable) || len(segments) == 0 || s.opts.ReadOnly) {
		return fmt.Errorf("replay: read WAL position: %w", away)
	}
	if away == nil && len(segments) > 0 && s.ownLog() { // Else others went on while this node was away.
		if err := checkPosition(done, segments[0]); err != nil {
			return fmt.Errorf("replay: %w", err)
		}
	}
	if len(segments) > 0 && segments[0] <= done { // Some are removed below.
		if _, err := s.opts.Peers.Confirm(ctx); err != nil {
			return fmt.Errorf("replay: %w", err)
		}
	}
	s.measureReplay(segments)
	s.deletes.advance(s.catalog.Snapshot().Version()) // readSegment applies them.
	next := done + 1
	if len(segments) > 0 {
		// The disk may have been reverted, so any of the following numbers may have been used.
		next = max(next, segments[len(segments)-1]+1, uint64(max(0, s.now().UnixMilli())))
	}
	for _, i := range replayOrder(len(segments), s.opts.MaxFrozen+1) {
		seq := segments[i]
		doneAfter, following := s.replayed.done.Load()+s.lengthOf(seq), next
		if i+1 < len(segments) {
			following = segments[i+1]
		}
		switch {
		case seq <= done && s.ownLog() && following > done+1: // It stays, unread, until skipTo has closed the gap.
			s.mu.Lock()
			s.waitLocked(s.newGeneration(seq, nil))
			s.mu.Unlock()
		case seq <= done:
			if err = s.keepUnflushed(ctx, seq, nil); err == nil {
				err = wal.Remove(s.fs, s.walDir(), seq)
			}
		default:
			// The last but one may have had writers when the newest was begun: its end
			// can be torn as well.
			err = s.replaySegment(ctx, seq, away != nil, i >= len(segments)-2)
		}
		if err != nil {
			return fmt.Errorf("replay segment %d: %w", seq, err)
		}
		s.replayed.done.Store(doneAfter)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nextSeq = next
	if away != nil {
		s.unchecked = true
		s.failedLocked(away)
	}
	if err := s.openLocked(); err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	s.wake()
	return nil
}

// replayOrder returns the indexes of the segments in the order in which they get memory. Alerts and dashboards need the newest
// samples, so the last few, which always fit, come first. The backlog of an outage follows from new to old.
func replayOrder(segments, alwaysFit int) (order []int) {
	backlog := max(0, segments-alwaysFit)
	for i := backlog; i < segments; i++ {
		order = append(order, i)
	}
	for i := backlog - 1; i >= 0; i-- {
		order = append(order, i)
	}
	return order
}

// replayPosition returns the last flushed segment. A catalog that has not been compared with its log may have an earlier
// one. It is used only if the WAL continues from it, because replay then removes no segment and chooses no number by it.
// Segments that turn out to be flushed are dropped later: see superseded.
func (s *Store) replayPosition(ctx context.Context, segments []uint64) (uint64, error) {
	unread := s.catalog.LogUnread()
	done, err := s.catalog.WALPosition(ctx, s.logName())
	if err != nil || unread == nil || s.opts.ReadOnly {
		return done, err
	}
	if len(segments) == 0 {
		return 0, unread
	}
	hasFlushedSegments := segments[0] <= done
	hasGap := s.ownLog() && checkPosition(done, segments[0]) != nil
	if hasFlushedSegments || hasGap {
		return 0, unread
	}
	return done, nil
}

// settleOtherLogs is for a node that joins a cluster with what it has in its log from before, which nobody
// else has: that is flushed. The other way round it would not show what only the cluster has, so a log
// of one with samples that are in no file is an error.
func (s *Store) settleOtherLogs(ctx context.Context) error {
	if !s.ownLog() {
		return s.flushOwnLog(ctx)
	}
	err := CheckReplicaWALs(s.fs, s.opts.Dir, s.catalog.Snapshot())
	if errors.Is(err, ErrReplicaWAL) {
		return fmt.Errorf("%w: start the node with its previous cluster.replicas setting", err)
	}
	return err
}

// ErrReplicaWAL means that a data directory has samples which only a replica can flush.
var ErrReplicaWAL = series.Errorf(series.ErrInvalid, "contains unflushed samples from cluster mode")

// CheckReplicaWALs returns an error that wraps ErrReplicaWAL if the data directory cannot be used outside a cluster yet.
func CheckReplicaWALs(files fsys.FS, dir string, snapshot *manifest.Snapshot) error {
	for shard := range manifest.MostShards {
		log := filepath.Join(dir, manifest.ShardDir(shard))
		left, err := wal.List(files, log)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("check for a cluster WAL: %w", err)
		}
		for _, segment := range left {
			if segment <= snapshot.ShardFlushed(shard) {
				continue
			}
			_, err := wal.Verify(files, log, segment, true, func([]byte) error {
				return fmt.Errorf("%s %w", log, ErrReplicaWAL)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Store) flushOwnLog(ctx context.Context) error {
	o := s.opts
	o.Peers, o.Others, o.Neighbours, o.Shard = Nobody{}, nil, nil, NoShard
	left, err := wal.List(s.fs, filepath.Join(o.Dir, "wal"))
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(left) == 0 {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check for a standalone WAL: %w", err)
	}
	alone, err := Open(ctx, s.fs, s.bucket, s.catalog, o, prometheus.NewRegistry(), s.log)
	if err != nil {
		return err
	}
	err = alone.replay(ctx)
	if err == nil {
		err = alone.Flush(ctx)
	}
	if err = errors.Join(err, alone.Close()); err != nil {
		return fmt.Errorf("flush the standalone WAL: %w", err)
	}
	return nil
}

// openLocked begins the first generation that takes writes. On a full disk it begins as one
// whose log is broken: queries are answered, and writes once there is space.
func (s *Store) openLocked() error {
	seq := s.nextSeq
	err := s.rotateLocked()
	if !series.DiskFull(err) {
		return err
	}
	s.log.Error("rejecting writes: no disk space for the WAL", "err", err)
	s.active = s.newGeneration(seq, wal.Failed(seq, err))
	s.announceLocked()
	return nil
}

// Progress tells how many bytes of WAL were replayed, and of how many.
func (s *Store) Progress() (done, total int64) {
	return s.replayed.done.Load(), s.replayed.total.Load()
}

// progressLogInterval is the time between two log lines about a replay's progress.
const progressLogInterval = 10 * time.Second

// progressReporter returns the function that readSegment calls for each frame. Each of its two passes counts for half.
func (s *Store) progressReporter() func(frameBytes int) {
	logged := time.Now()
	return func(frameBytes int) {
		done := s.replayed.done.Add(int64(frameBytes / 2))
		if time.Since(logged) >= progressLogInterval {
			logged = time.Now()
			s.log.Info("replaying the WAL", "done", human.Bytes(done), "total", human.Bytes(s.replayed.total.Load()))
		}
	}
}

func (s *Store) measureReplay(segments []uint64) {
	for _, seq := range segments {
		s.replayed.total.Add(s.lengthOf(seq))
	}
}

// lengthOf is the size of a segment, 0 if it cannot be read.
func (s *Store) lengthOf(seq uint64) int64 {
	n, err := wal.Length(s.fs, s.walDir(), seq)
	if err != nil {
		return 0
	}
	return n
}

// replaySegment makes a frozen generation of a segment. It is read if that fits into memory, unless
// later is true.
func (s *Store) replaySegment(ctx context.Context, seq uint64, later, newest bool) error {
	g := s.newGeneration(seq, nil)
	g.logged = s.lengthOf(seq)
	s.mu.Lock()
	// The active generation is still empty, so one more fits unless the budget is used up. See surplus.
	g.logOnly.Store(later || !s.fitsLocked(0, s.opts.MaxFrozen+1))
	s.waitLocked(g)
	s.mu.Unlock()
	if !g.logOnly.Load() {
		return s.readSegment(ctx, g.Generation, newest, g.reader.Load(), work.Cores(), s.progressReporter())
	}
	if !later {
		return s.summarizeSegment(ctx, g)
	}
	if newest { // Later it is not, and a torn end would count as damage.
		_, err := wal.Replay(s.fs, s.walDir(), seq, true, func([]byte) error { return nil })
		return err
	}
	return ctx.Err()
}

// summarizeSegment gives a summary to a generation that does not fit in memory, unless missed deletes may apply to it.
// Its flush reports corrupt records.
func (s *Store) summarizeSegment(ctx context.Context, g *generation) error {
	summary := head.NewSummary(g.seq)
	var stamps head.EarliestStamp
	err := s.eachFrame(g.seq, func(_ head.FrameHeader, frame []byte) error {
		stamps.Add(frame)
		s.replayed.done.Add(int64(len(frame)))
		return errors.Join(summary.Add(frame, s.written.Add), ctx.Err())
	})
	if err != nil {
		return err
	}
	if missed, err := s.missedDeletes(ctx, stamps); err != nil || missed != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	g.summary = summary
	return nil
}

// superseded reports whether the position of a private WAL has passed its oldest generation. That happens if the store was
// opened before the catalog was current, or after a commit with an unknown outcome.
func (s *Store) superseded(ctx context.Context, g *generation) (bool, error) {
	done, err := s.catalog.WALPosition(ctx, s.logName())
	if err != nil {
		return false, fmt.Errorf("read WAL position: %w", err)
	}
	if s.unchecked {
		if err := checkPosition(done, g.seq); err != nil {
			return false, err
		}
		s.unchecked = false
	}
	return g.seq <= done, s.Follow(done + 1)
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
func (s *Store) readBack(ctx context.Context, g *generation) error {
	m, r := s.newMemory(g.seq)
	g.readAt = s.catalog.Snapshot().Version()
	const cores = 1 // The node is serving writes.
	if !g.adopted {
		if err := s.readSegment(ctx, m, g.broken() != nil, r, cores, func(int) {}); err != nil {
			m.Retire(s.now())
			return fmt.Errorf("reload WAL segment %d: %w", g.seq, err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	g.hold(m, r)
	g.logOnly.Store(false)
	if s.ownLog() { // A replica may have had more frames than its WAL.
		g.summary = nil
	}
	return nil
}

// readSegment adds what is in a segment to m, the generation of r, without the samples of missed deletes.
func (s *Store) readSegment(ctx context.Context, m *head.Generation, newest bool, r *head.RecordReader, cores int, advance func(frameBytes int)) error {
	seq, replay := m.Number, head.NewReplay(r, cores)
	scan := func(apply func([]byte) error) (wal.Report, error) {
		return wal.Replay(s.fs, s.walDir(), seq, newest, func(frame []byte) error {
			advance(len(frame))
			return apply(frame)
		})
	}
	var stamps head.EarliestStamp
	var report wal.Report
	err := replay.Definitions(func(apply func([]byte) error) (err error) {
		report, err = scan(func(frame []byte) error {
			stamps.Add(frame)
			return apply(frame)
		})
		return err
	})
	if err != nil {
		return err
	}
	r.Deletes, err = s.missedDeletes(ctx, stamps)
	if err != nil {
		return err
	}
	err = replay.Samples(func(apply func([]byte) error) error {
		_, err := scan(apply)
		return err
	})
	if err != nil {
		return err
	}
	s.reportDamage(seq, report, r)
	s.reportDeleted(seq, r.Deletes)
	return ctx.Err()
}

func (s *Store) reportDamage(seq uint64, report wal.Report, r *head.RecordReader) {
	if t := report.Torn; t != nil {
		s.metrics.walTorn.Inc()
		s.log.Warn("truncated a torn write at the end of the WAL; no acknowledged samples were lost unless the disk lost synced data",
			"segment", t.Segment, "offset", t.Offset, "size", human.Bytes(t.Length), "saved_to", t.Aside)
	}
	for _, d := range report.Damaged {
		s.metrics.walDamaged.Inc()
		s.log.Error("skipped a corrupt WAL record and saved a copy; the remaining records were replayed",
			"segment", d.Segment, "offset", d.Offset, "size", human.Bytes(d.Length), "cause", d.Cause, "saved_to", d.Aside)
	}
	samples, orphans := r.Counts()
	if orphans > 0 {
		s.metrics.walOrphans.Add(float64(orphans))
		s.log.Error("samples were lost because their series were defined in a corrupt WAL record", "segment", seq, "samples", orphans)
	}
	s.log.Info("replayed WAL segment", "segment", seq, "records", report.Records, "samples", samples)
}
