package oldwal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/fsys"
	"herringbone/internal/work"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// UnflushedDir is the directory, in the data directory, for superseded segments with writes that no flush has stored.
// Its subdirectories are named after the WAL directories.
const UnflushedDir = "unflushed"

// earlierSuffix is behind the name of a log that was set aside.
const earlierSuffix = "-earlier-"

// earlierPoll is how often a node looks for the result of Restore.
const earlierPoll = 5 * time.Second

// keptSuffix is appended to the name of a segment that has data which recovery does not restore.
const keptSuffix = ".kept"

// SetAside renames the logs in a node's data directory that belong to places which others have now:
// those of other shards, and its own if the node is new in its place. They are handed over later.
func SetAside(files fsys.FS, dir string, shard int, isNew bool) error {
	for n := range manifest.MostShards {
		log := filepath.Join(dir, manifest.ShardDir(n))
		if n == shard && !isNew {
			continue
		}
		left, err := wal.List(files, log)
		if errors.Is(err, fs.ErrNotExist) || err == nil && len(left) == 0 {
			continue
		}
		for i := 0; err == nil || errors.Is(err, fs.ErrExist); i++ {
			if err = files.Rename(log, fmt.Sprint(log, earlierSuffix, i)); err == nil {
				err = files.SyncDir(dir)
				break
			}
		}
		if err != nil {
			return fmt.Errorf("set aside an old WAL for recovery: %w", err)
		}
	}
	return nil
}

// Recovery gives a cluster what a node has in the logs that were set aside. Mostly the cluster has all
// of it: a node that has another one's place counts only when everything from before is in files.
// What is missing there was on disks that were lost.
type Recovery struct {
	Files      fsys.FS
	Dir        string // The node's data directory.
	Limits     series.Limits
	Catalog    *catalog.Catalog // Says what was deleted. None of it is written again.
	Source     series.Source    // What the cluster has.
	Exemplars  series.ExemplarSource
	Sink       series.Sink
	Log        *slog.Logger
	Node       string          // The name of the node's private WAL in the catalog.
	Standalone bool            // The WALs of replica slots wait until the node is a replica again.
	More       <-chan struct{} // See storage.Store.SetAside.
	// FlushFrozen is set on an unreplicated node, and FlushAll if it also has neighbours: see prepare.
	FlushFrozen, FlushAll func(context.Context) error
	Lease                 Lease

	othersFlushed bool
}

// Lease is the node's lease with catalog.RecoveryLeasePrefix. Deletes wait while it is held.
type Lease interface {
	Acquire(context.Context) error
	Kept() bool // Reports whether it has lasted since Acquire.
	Release()
}

// CountPending returns the number of segments in a data directory that await recovery.
func CountPending(dir string) int { return countSetAside(dir, ".wal") }

// CountKept returns the number of segments in a data directory that were kept.
func CountKept(dir string) int { return countSetAside(dir, keptSuffix) }

// countSetAside returns the number of files with a suffix in the old WALs of a data directory.
func countSetAside(dir, suffix string) (n int) {
	for _, parent := range []string{"*" + earlierSuffix + "*", UnflushedDir + "/*"} {
		names, _ := fs.Glob(os.DirFS(dir), parent+"/*"+suffix) // The pattern is valid.
		n += len(names)
	}
	return n
}

// Run recovers segments as they are set aside, until ctx ends.
func (e *Recovery) Run(ctx context.Context) error {
	tries := work.Retry{What: "recovery of an old WAL", First: time.Second, Most: time.Minute, Log: e.Log}
	for {
		retry := time.After(earlierPoll)
		if err := e.handOverAll(ctx); err == nil {
			e.othersFlushed = false
			tries.Succeeded()
		} else if ctx.Err() == nil {
			retry = time.After(tries.Failed(err))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-e.More:
		case <-retry:
		}
	}
}

// prepare completes what a recovery must see, because it only fills gaps: the newest superseded segment, which is set aside by a
// flush, and the samples of the neighbours. Those are flushed only once, however often the recovery is retried.
func (e *Recovery) prepare(ctx context.Context) error {
	if e.FlushFrozen == nil {
		return nil
	}
	if err := e.FlushFrozen(ctx); err != nil || e.FlushAll == nil || e.othersFlushed {
		return err
	}
	e.othersFlushed = true
	if err := e.FlushAll(ctx); err != nil {
		e.Log.Warn("could not flush the other nodes before recovering an old WAL; its samples may replace their unflushed ones", "err", err)
	}
	return nil
}

func (e *Recovery) handOverAll(ctx context.Context) error {
	entries, err := e.Files.ReadDir(e.Dir)
	if err != nil {
		return fmt.Errorf("list old WAL directories: %w", err)
	}
	var errs []error
	for _, entry := range entries {
		if entry.Dir && (!e.Standalone || strings.HasPrefix(entry.Name, restoredPrefix)) && strings.Contains(entry.Name, earlierSuffix) {
			errs = append(errs, e.RecoverWAL(ctx, filepath.Join(e.Dir, entry.Name)))
		}
		if entry.Name == UnflushedDir {
			errs = append(errs, e.recoverUnflushed(ctx, "wal", e.Node))
			for shard := range manifest.MostShards {
				errs = append(errs, e.recoverUnflushed(ctx, manifest.ShardDir(shard), manifest.ShardLog(shard)))
			}
		}
	}
	return errors.Join(errs...)
}

// recoverUnflushed recovers the frames that flushes have left out of the superseded segments of one WAL.
func (e *Recovery) recoverUnflushed(ctx context.Context, walDir, walName string) error {
	dir := filepath.Join(e.Dir, UnflushedDir, walDir)
	segments, err := wal.List(e.Files, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || len(segments) == 0 {
		return err
	}
	if err := e.prepare(ctx); err != nil {
		return err
	}
	if segments, err = wal.List(e.Files, dir); err != nil {
		return err
	}
	flushes, err := e.Catalog.Flushes(ctx, walName)
	if err != nil {
		return err
	}
	w := walRecovery{Recovery: e, held: map[tenantSeries]bool{}}
	for _, segment := range slices.Backward(segments) {
		if flush, ok := flushes.Of(segment); ok {
			// A delete flushes what it covers, so only those after the flush apply.
			w.known, w.flushed = checkpoint{CatalogVersion: flush.Version, LastDelete: math.MaxInt64}, flush.Frames
			err = w.finishSegment(ctx, dir, segment)
		} else {
			err = e.keep(dir, segment, "a WAL segment is too old to tell which of its writes were flushed; the segment was kept")
		}
		if err != nil {
			return err
		}
	}
	return w.rejection
}

// walRecovery is one pass over an old WAL, from its newest segment to its oldest.
type walRecovery struct {
	*Recovery
	known   checkpoint
	flushed map[uint64]uint64 // The frames to skip in the current segment; see manifest.Flush.
	// held has the series with rejected samples. They are skipped in older segments, which might
	// otherwise fill the same timestamps with older values.
	held      map[tenantSeries]bool
	rejection error // The first one.
}

type tenantSeries struct {
	tenant series.Tenant
	key    string
}

// segmentResult is what the recovery of a segment achieved.
type segmentResult struct {
	written    int
	incomplete bool // Some series are held, so the segment must be retried.
	unrestored
}

// unrestored counts what a WAL has, the cluster lacks, and recovery does not write.
type unrestored struct {
	conflicts int // Samples for which the cluster has another value. Which one is newer is unknown.
	exemplars int
	unchecked int // Samples to which a delete may apply that the catalog no longer lists.
}

// RecoverWAL removes each segment of a WAL once the cluster has its samples. Rejected samples, for example
// by a series limit, keep their segment and cause an error, but do not hold up other series.
func (e *Recovery) RecoverWAL(ctx context.Context, dir string) error {
	segments, err := wal.List(e.Files, dir)
	if err == nil && len(segments) > 0 {
		err = e.prepare(ctx)
	}
	if err != nil {
		return err
	}
	w := walRecovery{Recovery: e, held: map[tenantSeries]bool{}}
	if w.known, err = readCheckpoint(dir); err != nil {
		return err
	}
	if w.known.Store != "" {
		store, err := e.Catalog.BucketProperty(ctx, owner.IdentityProperty)
		if err != nil {
			return err
		}
		if store != w.known.Store {
			return series.Errorf(series.ErrInvalid, "%s was restored from the backup of another store: remove it", dir)
		}
	}
	for _, segment := range slices.Backward(segments) { // Of two samples at one time the later one is there first.
		if err := w.finishSegment(ctx, dir, segment); err != nil {
			return err
		}
	}
	if w.rejection != nil {
		return fmt.Errorf("%s: %w", dir, w.rejection)
	}
	_ = e.Files.Remove(filepath.Join(dir, checkpointName)) // There may be none.
	_ = e.Files.Remove(dir)                                // It stays if corrupt records or segments were kept in it.
	return nil
}

// finishSegment recovers a segment and removes it, unless it must be retried or may have the only copy of something.
func (w *walRecovery) finishSegment(ctx context.Context, dir string, segment uint64) error {
	if segment <= w.known.FlushedSegment {
		return wal.Remove(w.Files, dir, segment)
	}
	result, err := w.recoverSegment(ctx, dir, segment)
	if err != nil {
		return fmt.Errorf("%s, segment %d: %w", dir, segment, err)
	}
	if result.written > 0 || !result.incomplete {
		w.Log.Info("recovered samples from an old WAL", "dir", dir, "segment", segment, "samples", result.written)
	}
	switch {
	case result.incomplete:
		return nil
	case result.unrestored == unrestored{}:
		return wal.Remove(w.Files, dir, segment)
	}
	return w.keep(dir, segment, "an old WAL segment has samples or exemplars that were not restored; the segment was kept",
		"conflicting_samples", result.conflicts, "exemplars", result.exemplars, "samples_older_than_the_delete_history", result.unchecked)
}

// keep renames a segment, so that it is neither recovered nor removed, and logs why.
func (e *Recovery) keep(dir string, segment uint64, why string, details ...any) error {
	name := filepath.Join(dir, wal.Name(segment))
	if err := e.Files.Rename(name, name+keptSuffix); err != nil {
		return fmt.Errorf("keep a segment of an old WAL: %w", err)
	}
	e.Log.Warn(why, append(details, "saved_to", name+keptSuffix)...)
	return e.Files.SyncDir(dir)
}

// recoverSegment writes the samples of a segment that the cluster is missing.
func (w *walRecovery) recoverSegment(ctx context.Context, dir string, segment uint64) (result segmentResult, err error) {
	g := head.NewGeneration(head.NewRegistry(w.Limits))
	defer func() { g.Retire(time.Now()) }()
	r := head.NewRecordReader(g, time.Now().Unix())
	report, err := wal.Replay(w.Files, dir, segment, true, r.Definitions)
	if err != nil {
		return result, err
	}
	for _, d := range report.Damaged {
		w.Log.Error("skipped a corrupt record in an old WAL", "segment", d.Segment, "offset", d.Offset, "kept_in", d.Aside)
	}
	unflushed := func(frame []byte) error {
		if h, _ := head.ParseFrame(frame); h.Origin != 0 && h.Number <= w.flushed[h.Origin] {
			return nil
		}
		return r.Samples(frame)
	}
	if _, err := wal.Verify(w.Files, dir, segment, true, unflushed); err != nil {
		return result, err
	}
	if err := w.Lease.Acquire(ctx); err != nil {
		return result, err
	}
	defer w.Lease.Release()
	for _, m := range g.Tenants() {
		names := map[string][]*head.Chunks{}
		for _, s := range m.All() {
			if w.held[tenantSeries{m.ID, seriesKey(s.Labels())}] {
				result.incomplete = true
				continue
			}
			name := s.Labels().Get(labels.MetricName)
			names[name] = append(names[name], s)
		}
		for name, list := range names {
			if err := w.recoverMetric(ctx, m.ID, name, list, &result); err != nil {
				return result, err
			}
		}
	}
	return result, nil
}

// partSamples is how many samples are written at once.
const partSamples = 5000

// recoverMetric writes the missing samples of some series of a metric, and adds the outcome to result.
func (w *walRecovery) recoverMetric(ctx context.Context, t series.Tenant, name string, list []*head.Chunks, result *segmentResult) error {
	d, err := w.compare(ctx, t, name, list)
	if err != nil {
		return err
	}
	result.conflicts += d.conflicts
	result.exemplars += d.exemplars
	result.unchecked += d.unchecked
	var rejection error
	for part := range d.missing.Parts(partSamples) {
		if !w.Lease.Kept() {
			return fmt.Errorf("%s: %w", catalog.RecoveryLeasePrefix+w.Node, catalog.ErrLost)
		}
		written, err := w.Sink.Append(ctx, t, part)
		switch {
		case errors.Is(err, series.ErrLimit) || errors.Is(err, series.ErrInvalid):
			rejection = err
		case err != nil:
			return err
		case len(written.Rejected) > 0:
			rejection = errors.New(written.Rejected[0].Example)
		}
		result.written += written.Samples + written.Histograms
	}
	if rejection == nil {
		return nil
	}
	result.incomplete = true
	if w.rejection == nil {
		w.rejection = fmt.Errorf("samples of tenant %s were rejected: %w", t, rejection)
	}
	if d, err = w.compare(ctx, t, name, list); err != nil { // A write does not report which series it rejected.
		return err
	}
	for _, entry := range d.missing.Entries {
		w.held[tenantSeries{t, string(entry.Key)}] = true
	}
	return nil
}
