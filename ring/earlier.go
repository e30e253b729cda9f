package ring

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/catalog"
	"herringbone/storage/fsys"
	"herringbone/storage/head"
	"herringbone/storage/series"
	"herringbone/storage/wal"
	"herringbone/storage/work"
)

// earlierSuffix is behind the name of a log that was set aside.
const earlierSuffix = "-earlier-"

// setAside renames the logs in a node's data directory that belong to places which others have now:
// those of other shards, and its own if the node is new in its place. They are handed over later.
func setAside(files fsys.FS, dir string, shard int, isNew bool) error {
	for n := range catalog.MostShards {
		log := filepath.Join(dir, catalog.ShardDir(n))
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
	files   fsys.FS
	dir     string // The node's data directory.
	limits  series.Limits
	catalog *catalog.Catalog // Says what was deleted. None of it is written again.
	source  series.Source    // What the cluster has.
	sink    series.Sink
	log     *slog.Logger
}

// run returns when nothing is left, or ctx ends.
func (e *earlier) run(ctx context.Context) error {
	tries := work.Retry{What: "recovery of an old WAL", First: time.Second, Most: time.Minute, Log: e.log}
	for {
		err := e.handOverAll(ctx)
		if err == nil || ctx.Err() != nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(tries.Failed(err)):
		}
	}
}

func (e *earlier) handOverAll(ctx context.Context) error {
	entries, err := e.files.ReadDir(e.dir)
	if err != nil {
		return fmt.Errorf("list old WAL directories: %w", err)
	}
	for _, entry := range entries {
		if !entry.Dir || !strings.Contains(entry.Name, earlierSuffix) {
			continue
		}
		if err := e.recoverWAL(ctx, filepath.Join(e.dir, entry.Name)); err != nil {
			return err
		}
	}
	return nil
}

// recoverWAL removes each segment of a WAL once the cluster has its samples.
func (e *earlier) recoverWAL(ctx context.Context, dir string) error {
	segments, err := wal.List(e.files, dir)
	if err != nil {
		return err
	}
	known, err := readCheckpoint(dir)
	if err != nil {
		return err
	}
	for _, segment := range slices.Backward(segments) { // Of two samples at one time the later one is there first.
		if segment > known.FlushedSegment {
			n, err := e.handOver(ctx, dir, segment, known.CatalogVersion)
			if err != nil {
				return fmt.Errorf("%s, segment %d: %w", dir, segment, err)
			}
			e.log.Info("recovered samples from an old WAL", "dir", dir, "segment", segment, "samples", n)
		}
		if err := wal.Remove(e.files, dir, segment); err != nil {
			return err
		}
	}
	_ = e.files.Remove(filepath.Join(dir, checkpointName)) // There may be none.
	_ = e.files.Remove(dir)                                // It stays if corrupt records were kept in it.
	return nil
}

// handOver writes the samples of a segment that the cluster is missing, and returns how many there were.
// Deletes up to the catalog version since are older than these samples.
func (e *earlier) handOver(ctx context.Context, dir string, segment uint64, since int64) (written int, err error) {
	g := head.NewGeneration(head.NewRegistry(e.limits))
	defer func() { g.Retire(time.Now()) }()
	r := head.NewRecordReader(g, time.Now().Unix())
	report, err := wal.Replay(e.files, dir, segment, true, r.Definitions)
	if err != nil {
		return 0, err
	}
	for _, d := range report.Damaged {
		e.log.Error("skipped a corrupt record in an old WAL", "segment", d.Segment, "offset", d.Offset, "kept_in", d.Aside)
	}
	if _, err := wal.Verify(e.files, dir, segment, true, r.Samples); err != nil {
		return 0, err
	}
	for _, m := range g.Tenants() {
		names := map[string][]*head.Chunks{}
		for _, s := range m.All() {
			name := s.Labels().Get(labels.MetricName)
			names[name] = append(names[name], s)
		}
		for name, list := range names {
			missing, err := e.missing(ctx, m.ID, name, list, since)
			if err != nil {
				return written, err
			}
			n, err := e.write(ctx, m.ID, missing)
			if written += n; err != nil {
				return written, err
			}
		}
	}
	return written, nil
}

// write returns an error if samples within the retention period are rejected, for example by a series
// limit. Their segment is then kept, because it has the only copy.
func (e *earlier) write(ctx context.Context, t series.Tenant, b *series.Batch) (written int, err error) {
	for part := range b.Parts(partSamples) {
		w, err := e.sink.Append(ctx, t, part)
		if err != nil {
			return written, err
		}
		written += w.Samples + w.Histograms
		for _, r := range w.Rejected {
			if r.Reason != series.ReasonTooOld {
				return written, fmt.Errorf("samples of tenant %s were rejected: %s", t, r.Example)
			}
		}
	}
	return written, nil
}

// partSamples is how many samples are written at once.
const partSamples = 5000

// missing returns the samples of some series of a metric that the cluster has not.
func (e *earlier) missing(ctx context.Context, t series.Tenant, name string, list []*head.Chunks, since int64) (*series.Batch, error) {
	left, q := map[string]*head.Chunks{}, series.Query{MinT: math.MaxInt64, MaxT: math.MinInt64}
	for _, s := range list {
		if minT, maxT, ok := s.TimeRange(); ok {
			left[string(series.AppendKey(nil, s.Labels()))] = s
			q.MinT, q.MaxT = min(q.MinT, minT), max(q.MaxT, maxT)
		}
	}
	var b series.Batch
	if len(left) == 0 {
		return &b, nil
	}
	q.Matchers = []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, name)}
	set, err := e.source.Select(ctx, t, q)
	if err != nil {
		return nil, err
	}
	defer set.Close()
	// After the query: otherwise the samples of a delete in between would look as if they were missing.
	deleted, err := e.catalog.Receipts(ctx, t, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	deleted = slices.DeleteFunc(deleted, func(t catalog.Tombstone) bool { return t.Seq <= since })
	var there series.Samples
	for set.Next() {
		key := string(series.AppendKey(nil, set.At().Labels()))
		s := left[key]
		if s == nil {
			continue
		}
		if err := set.At().Read(&there); err != nil {
			return nil, err
		}
		addMissing(&b, key, s, there.Times, deleted)
		delete(left, key)
	}
	for key, s := range left {
		addMissing(&b, key, s, nil, deleted)
	}
	return &b, set.Err()
}

// addMissing adds the samples of a series at other times than these, unless they were deleted.
func addMissing(b *series.Batch, key string, s *head.Chunks, there []int64, deleted []catalog.Tombstone) {
	deleted = slices.DeleteFunc(slices.Clone(deleted), func(t catalog.Tombstone) bool { return !t.HidesSeries(s.Labels()) })
	var own series.Samples
	s.Read(&own, math.MinInt64, math.MaxInt64)
	entry := series.Entry{Key: []byte(key)}
	for i, at := range own.Times {
		_, known := slices.BinarySearch(there, at)
		if known || slices.ContainsFunc(deleted, func(t catalog.Tombstone) bool { return t.MinT <= at && at <= t.MaxT }) {
			continue
		}
		if h := own.HistogramAt(i); h != nil {
			b.Histograms = append(b.Histograms, *h)
			entry.Histograms++
			continue
		}
		b.Samples = append(b.Samples, series.Sample{T: at, Start: own.StartAt(i), V: own.Values[i]})
		entry.Samples++
	}
	if entry.Samples+entry.Histograms > 0 {
		b.Entries = append(b.Entries, entry)
	}
}
