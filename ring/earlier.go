package ring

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
	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/ring/member"
	"herringbone/storage"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// earlierSuffix is behind the name of a log that was set aside.
const earlierSuffix = "-earlier-"

// earlierPoll is how often a node looks for the result of RestoreWAL.
const earlierPoll = 5 * time.Second

// keptSuffix is appended to the name of a segment that has data which recovery does not restore.
const keptSuffix = ".kept"

// setAside renames the logs in a node's data directory that belong to places which others have now:
// those of other shards, and its own if the node is new in its place. They are handed over later.
func setAside(files fsys.FS, dir string, shard int, isNew bool) error {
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

// earlier gives a cluster what a node has in the logs that were set aside. Mostly the cluster has all
// of it: a node that has another one's place counts only when everything from before is in files.
// What is missing there was on disks that were lost.
type earlier struct {
	files      fsys.FS
	dir        string // The node's data directory.
	limits     series.Limits
	catalog    *catalog.Catalog // Says what was deleted. None of it is written again.
	source     series.Source    // What the cluster has.
	exemplars  series.ExemplarSource
	sink       series.Sink
	log        *slog.Logger
	node       string          // The name of the node's private WAL in the catalog.
	standalone bool            // The WALs of replica slots wait until the node is a replica again.
	more       <-chan struct{} // See storage.Store.SetAside.
	// flushFrozen is set on an unreplicated node, and flushAll if it also has neighbours: see prepare.
	flushFrozen, flushAll func(context.Context) error
	othersFlushed         bool
}

// countSetAside returns the number of files with a suffix in the old WALs of a data directory.
func countSetAside(dir, suffix string) (n int) {
	for _, parent := range []string{"*" + earlierSuffix + "*", storage.UnflushedDir + "/*"} {
		names, _ := fs.Glob(os.DirFS(dir), parent+"/*"+suffix) // The pattern is valid.
		n += len(names)
	}
	return n
}

func newEarlier(r *Ring, s *storage.Store, sink series.Sink) *earlier {
	instrument.New(r.opts.Registerer, "herringbone_wal_").GaugeFunc("kept_segments",
		"Number of old WAL segments that were renamed to *.kept, because they may have writes that recovery did not restore.",
		func() float64 { return float64(countSetAside(r.opts.Dir, keptSuffix)) })
	return &earlier{
		files: r.opts.Files, dir: r.opts.Dir, limits: r.opts.Limits, catalog: r.opts.Catalog,
		source: s, exemplars: s, sink: sink, log: r.log, node: r.self.ID, standalone: !r.keeps(), more: s.SetAside(),
	}
}

// run recovers segments as they are set aside, until ctx ends.
func (e *earlier) run(ctx context.Context) error {
	tries := work.Retry{What: "recovery of an old WAL", First: time.Second, Most: time.Minute, Log: e.log}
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
		case <-e.more:
		case <-retry:
		}
	}
}

// prepare completes what a recovery must see, because it only fills gaps: the newest superseded segment, which is set aside by a
// flush, and the samples of the neighbours. Those are flushed only once, however often the recovery is retried.
func (e *earlier) prepare(ctx context.Context) error {
	if e.flushFrozen == nil {
		return nil
	}
	if err := e.flushFrozen(ctx); err != nil || e.flushAll == nil || e.othersFlushed {
		return err
	}
	e.othersFlushed = true
	if err := e.flushAll(ctx); err != nil {
		e.log.Warn("could not flush the other nodes before recovering an old WAL; its samples may replace their unflushed ones", "err", err)
	}
	return nil
}

func (e *earlier) handOverAll(ctx context.Context) error {
	entries, err := e.files.ReadDir(e.dir)
	if err != nil {
		return fmt.Errorf("list old WAL directories: %w", err)
	}
	var errs []error
	for _, entry := range entries {
		if entry.Dir && (!e.standalone || strings.HasPrefix(entry.Name, restoredPrefix)) && strings.Contains(entry.Name, earlierSuffix) {
			errs = append(errs, e.recoverWAL(ctx, filepath.Join(e.dir, entry.Name)))
		}
		if entry.Name == storage.UnflushedDir {
			errs = append(errs, e.recoverUnflushed(ctx, "wal", e.node))
			for shard := range manifest.MostShards {
				errs = append(errs, e.recoverUnflushed(ctx, manifest.ShardDir(shard), manifest.ShardLog(shard)))
			}
		}
	}
	return errors.Join(errs...)
}

// recoverUnflushed recovers the frames that flushes have left out of the superseded segments of one WAL.
func (e *earlier) recoverUnflushed(ctx context.Context, walDir, walName string) error {
	dir := filepath.Join(e.dir, storage.UnflushedDir, walDir)
	segments, err := wal.List(e.files, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || len(segments) == 0 {
		return err
	}
	if err := e.prepare(ctx); err != nil {
		return err
	}
	if segments, err = wal.List(e.files, dir); err != nil {
		return err
	}
	flushes, err := e.catalog.Flushes(ctx, walName)
	if err != nil {
		return err
	}
	w := walRecovery{earlier: e, held: map[tenantSeries]bool{}}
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
	*earlier
	known   checkpoint
	flushed map[uint64]uint64 // The frames to skip in the current segment; see manifest.Flush.
	// held has the series with rejected samples. They are skipped in older segments, which might
	// otherwise fill the same timestamps with older values.
	held      map[tenantSeries]bool
	rejection error        // The first one.
	lease     *member.Duty // Deletes wait for it: see catalog.RecoveryLeasePrefix.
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

// recoverWAL removes each segment of a WAL once the cluster has its samples. Rejected samples, for example
// by a series limit, keep their segment and cause an error, but do not hold up other series.
func (e *earlier) recoverWAL(ctx context.Context, dir string) error {
	segments, err := wal.List(e.files, dir)
	if err == nil && len(segments) > 0 {
		err = e.prepare(ctx)
	}
	if err != nil {
		return err
	}
	w := walRecovery{earlier: e, held: map[tenantSeries]bool{}}
	if w.known, err = readCheckpoint(dir); err != nil {
		return err
	}
	if w.known.Store != "" {
		store, err := e.catalog.BucketProperty(ctx, owner.IdentityProperty)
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
	_ = e.files.Remove(filepath.Join(dir, checkpointName)) // There may be none.
	_ = e.files.Remove(dir)                                // It stays if corrupt records or segments were kept in it.
	return nil
}

// finishSegment recovers a segment and removes it, unless it must be retried or may have the only copy of something.
func (w *walRecovery) finishSegment(ctx context.Context, dir string, segment uint64) error {
	if segment <= w.known.FlushedSegment {
		return wal.Remove(w.files, dir, segment)
	}
	result, err := w.recoverSegment(ctx, dir, segment)
	if err != nil {
		return fmt.Errorf("%s, segment %d: %w", dir, segment, err)
	}
	if result.written > 0 || !result.incomplete {
		w.log.Info("recovered samples from an old WAL", "dir", dir, "segment", segment, "samples", result.written)
	}
	switch {
	case result.incomplete:
		return nil
	case result.unrestored == unrestored{}:
		return wal.Remove(w.files, dir, segment)
	}
	return w.keep(dir, segment, "an old WAL segment has samples or exemplars that were not restored; the segment was kept",
		"conflicting_samples", result.conflicts, "exemplars", result.exemplars, "samples_older_than_the_delete_history", result.unchecked)
}

// keep renames a segment, so that it is neither recovered nor removed, and logs why.
func (e *earlier) keep(dir string, segment uint64, why string, details ...any) error {
	name := filepath.Join(dir, wal.Name(segment))
	if err := e.files.Rename(name, name+keptSuffix); err != nil {
		return fmt.Errorf("keep a segment of an old WAL: %w", err)
	}
	e.log.Warn(why, append(details, "saved_to", name+keptSuffix)...)
	return e.files.SyncDir(dir)
}

// recoverSegment writes the samples of a segment that the cluster is missing.
func (w *walRecovery) recoverSegment(ctx context.Context, dir string, segment uint64) (result segmentResult, err error) {
	g := head.NewGeneration(head.NewRegistry(w.limits))
	defer func() { g.Retire(time.Now()) }()
	r := head.NewRecordReader(g, time.Now().Unix())
	report, err := wal.Replay(w.files, dir, segment, true, r.Definitions)
	if err != nil {
		return result, err
	}
	for _, d := range report.Damaged {
		w.log.Error("skipped a corrupt record in an old WAL", "segment", d.Segment, "offset", d.Offset, "kept_in", d.Aside)
	}
	unflushed := func(frame []byte) error {
		if h, _ := head.ParseFrame(frame); h.Origin != 0 && h.Number <= w.flushed[h.Origin] {
			return nil
		}
		return r.Samples(frame)
	}
	if _, err := wal.Verify(w.files, dir, segment, true, unflushed); err != nil {
		return result, err
	}
	w.lease = member.NewDuty(w.catalog, catalog.RecoveryLeasePrefix+w.node, w.node)
	if err := w.lease.Acquire(ctx); err != nil {
		return result, err
	}
	defer w.lease.Release()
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
		if !w.lease.Kept() {
			return fmt.Errorf("%s: %w", catalog.RecoveryLeasePrefix+w.node, catalog.ErrLost)
		}
		written, err := w.sink.Append(ctx, t, part)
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
