package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// Replay puts the WAL segments that the catalog does not hold yet back into
// memory and opens the ingester for reads and writes. Its memory is bounded
// whatever there is to replay: what does not fit stays in the log until Run flushes it. So does
// everything while the catalog cannot say what it holds; see dropCommitted.
//
// Damaged records are set aside and logged with their place, the others are
// replayed; only a segment that cannot be read at all is an error.
func (in *Ingester) Replay(ctx context.Context) error {
	if err := in.settleOtherLogs(ctx); err != nil {
		return err
	}
	return in.replay(ctx)
}

func (in *Ingester) replay(ctx context.Context) error {
	segments, err := wal.List(in.fs, in.walDir())
	if err != nil {
		return fmt.Errorf("replay: list segments: %w", err)
	}
	done, away := in.catalog.WALPosition(ctx, in.logName())
	// Without the catalog, a node without a log does not know where that begins. What others have flushed of
	// one that it shares, it is told before it flushes anything; and who was there for the last flush is in
	// each quorum, so nothing is acknowledged in a generation that has ended.
	if away != nil && (!errors.Is(away, catalog.ErrUnavailable) || len(segments) == 0 || in.opts.ReadOnly) {
		return fmt.Errorf("replay: read WAL position: %w", away)
	}
	if away == nil && len(segments) > 0 && in.ownLog() { // Else others went on while this node was away.
		if err := checkPosition(done, segments[0]); err != nil {
			return fmt.Errorf("replay: %w", err)
		}
	}
	if len(segments) > 0 && segments[0] <= done { // Some are removed below.
		if _, err := in.opts.Peers.Confirm(ctx); err != nil {
			return fmt.Errorf("replay: %w", err)
		}
	}
	in.measureReplay(segments)
	next := done + 1
	for i, seq := range segments {
		next = max(next, seq+1)
		bytes := in.lengthOf(seq)
		if seq <= done {
			err = wal.Remove(in.fs, in.walDir(), seq)
		} else {
			// The last but one may have had writers when the newest was begun: its end
			// can be torn as well.
			err = in.replaySegment(ctx, seq, away != nil, i >= len(segments)-2)
		}
		if err != nil {
			return fmt.Errorf("replay segment %d: %w", seq, err)
		}
		in.replayed.done.Add(bytes)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.nextSeq = next
	if away != nil {
		if in.ownLog() {
			in.first = next
		}
		in.failedLocked(away)
	}
	if err := in.openLocked(); err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	in.wake()
	return nil
}

// settleOtherLogs is for a node that joins a cluster with what it has in its log from before, which nobody
// else has: that is flushed. The other way round it would not show what only the cluster has, so a log
// of one with samples that are in no file is an error.
func (in *Ingester) settleOtherLogs(ctx context.Context) error {
	if !in.ownLog() {
		return in.flushOwnLog(ctx)
	}
	for shard := range catalog.MostShards {
		log := filepath.Join(in.opts.Dir, catalog.ShardDir(shard))
		left, err := wal.List(in.fs, log)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("check for a cluster WAL: %w", err)
		}
		for _, segment := range left {
			if segment <= in.catalog.Snapshot().ShardFlushed(shard) {
				continue
			}
			_, err := wal.Verify(in.fs, log, segment, true, func([]byte) error {
				return series.Errorf(series.ErrInvalid, "%s contains unflushed samples from cluster mode: start the node with its previous cluster.replicas setting", log)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (in *Ingester) flushOwnLog(ctx context.Context) error {
	o := in.opts
	o.Peers, o.Shard = Nobody{}, NoShard
	left, err := wal.List(in.fs, filepath.Join(o.Dir, "wal"))
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(left) == 0 {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check for a standalone WAL: %w", err)
	}
	alone, err := newIngester(in.fs, in.bucket, in.catalog, o, prometheus.NewRegistry(), in.log)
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
func (in *Ingester) openLocked() error {
	seq := in.nextSeq
	err := in.rotateLocked()
	if !series.DiskFull(err) {
		return err
	}
	in.log.Error("rejecting writes: no disk space for the WAL", "err", err)
	in.active = in.newGeneration(seq, wal.Failed(seq, err))
	in.announceLocked()
	return nil
}

// Progress tells how many bytes of WAL were replayed, and of how many.
func (in *Ingester) Progress() (done, total int64) {
	return in.replayed.done.Load(), in.replayed.total.Load()
}

func (in *Ingester) measureReplay(segments []uint64) {
	for _, seq := range segments {
		in.replayed.total.Add(in.lengthOf(seq))
	}
}

// lengthOf is the size of a segment, 0 if it cannot be read.
func (in *Ingester) lengthOf(seq uint64) int64 {
	n, err := wal.Length(in.fs, in.walDir(), seq)
	if err != nil {
		return 0
	}
	return n
}

// replaySegment makes a frozen generation of a segment. It is read if that fits into memory, unless
// later is true.
func (in *Ingester) replaySegment(ctx context.Context, seq uint64, later, newest bool) error {
	g := in.newGeneration(seq, nil)
	g.logged = in.lengthOf(seq)
	in.mu.Lock()
	g.logOnly.Store(later || !in.fitsLocked(g.logged, in.opts.MaxFrozen+1))
	in.waitLocked(g)
	in.mu.Unlock()
	if !g.logOnly.Load() {
		return in.readSegment(ctx, seq, newest, g.reader.Load())
	}
	if newest { // Later it is not, and a torn end would count as damage.
		_, err := wal.Replay(in.fs, in.walDir(), seq, true, func([]byte) error { return nil })
		return err
	}
	return ctx.Err()
}

// tablesToken names the edit that backfillTables commits.
const tablesToken = "tables"

// backfillTables adds the tables of all files to a catalog that is older than the list
// of tables. It does so once, and reads the index of one file at a time. If a file is
// damaged, it adds those of the others and tries again at the next start: a query for
// that file is an error anyway.
func backfillTables(ctx context.Context, c *catalog.Catalog, opened *FileCache, log *slog.Logger) error {
	snapshot := c.Snapshot()
	if snapshot.TablesComplete() {
		return nil
	}
	log.Info("adding the columns of older files to the catalog's SQL schema", "files", snapshot.Len())
	found := tableUnion{}
	complete := true
	for f := range snapshot.All() {
		if f.Kind != catalog.Samples {
			continue
		}
		err := backfillFile(ctx, opened, f, found)
		switch {
		case errors.Is(err, series.ErrCorrupt):
			log.Error("columns of a corrupt file are missing from the SQL schema", "err", err)
			complete = false
		case err != nil:
			return fmt.Errorf("backfill tables: %w", err)
		}
	}
	edit := catalog.Edit{Token: tablesToken, Tables: found.sorted(), TablesComplete: complete}
	if !complete {
		edit.Token = fmt.Sprintf("%s/%d", tablesToken, snapshot.Version())
	}
	if _, err := c.Commit(ctx, edit); err != nil {
		return fmt.Errorf("backfill tables: %w", err)
	}
	return nil
}

func backfillFile(ctx context.Context, opened *FileCache, f *catalog.File, found tableUnion) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	r, release, err := opened.Samples(ctx, f)
	if err != nil {
		return err
	}
	defer release()
	metrics, err := r.Metrics()
	if err != nil {
		return fmt.Errorf("read metric names from file %s: %w", f.Name, err)
	}
	for _, m := range metrics {
		found.add(catalog.Table{Tenant: f.Tenant, Metric: m.Name, Labels: m.Labels, Histograms: m.Histograms, Starts: m.Starts})
	}
	return nil
}

// tableUnion collects tables of several tenants.
type tableUnion map[tableKey]catalog.Table

type tableKey struct {
	tenant series.Tenant
	metric string
}

func (u tableUnion) add(t catalog.Table) {
	key := tableKey{t.Tenant, t.Metric}
	if known, ok := u[key]; ok {
		t = known.Union(&t)
	}
	u[key] = t
}

func (u tableUnion) sorted() []catalog.Table {
	return slices.SortedFunc(maps.Values(u), func(a, b catalog.Table) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Metric, b.Metric))
	})
}
