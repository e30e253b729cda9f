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
		log := filepath.Join(e.dir, entry.Name)
		segments, err := wal.List(e.files, log)
		if err != nil {
			return err
		}
		for _, segment := range slices.Backward(segments) { // Of two samples at one time the later one is there first.
			n, err := e.handOver(ctx, log, segment)
			if err != nil {
				return fmt.Errorf("%s, segment %d: %w", log, segment, err)
			}
			e.log.Info("recovered samples from an old WAL", "dir", log, "segment", segment, "samples", n)
			if err := wal.Remove(e.files, log, segment); err != nil {
				return err
			}
		}
		_ = e.files.Remove(log) // It stays if damaged records were kept in it.
	}
	return nil
}

// handOver writes the samples of a segment that are missing, and returns how many there were.
func (e *earlier) handOver(ctx context.Context, log string, segment uint64) (written int, err error) {
	g := head.NewGeneration(head.NewRegistry(e.limits))
	defer func() { g.Retire(time.Now()) }()
	r := head.NewRecordReader(g, time.Now().Unix())
	for _, read := range []func([]byte) error{r.Definitions, r.Samples} {
		if _, err := wal.Verify(e.files, log, segment, true, read); err != nil {
			return 0, err
		}
	}
	for _, m := range g.Tenants() {
		deleted, err := e.catalog.Receipts(ctx, m.ID, math.MaxInt32)
		if err != nil {
			return written, err
		}
		names := map[string][]*head.Chunks{}
		for _, s := range m.All() {
			name := s.Labels().Get(labels.MetricName)
			names[name] = append(names[name], s)
		}
		for name, list := range names {
			missing, err := e.missing(ctx, m.ID, name, list, deleted)
			if err != nil {
				return written, err
			}
			for part := range missing.Parts(partSamples) {
				w, err := e.sink.Append(ctx, m.ID, part)
				if err != nil {
					return written, err
				}
				written += w.Samples + w.Histograms
			}
		}
	}
	return written, nil
}

// partSamples is how many samples are written at once.
const partSamples = 5000

// missing returns the samples of some series of a metric that the cluster has not.
func (e *earlier) missing(ctx context.Context, t series.Tenant, name string, list []*head.Chunks, deleted []catalog.Tombstone) (*series.Batch, error) {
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
