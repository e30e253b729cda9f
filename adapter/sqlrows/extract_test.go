package sqlrows

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// objectStore is a directory that behaves like an object store, and counts the bytes that are fetched.
type objectStore struct {
	*bucket.Directory
	fetched atomic.Int64
}

func (*objectStore) Concurrency() int { return 8 }

func (s *objectStore) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	w, err := s.Create(ctx, name)
	if err != nil {
		return err
	}
	if _, err := io.Copy(w, io.NewSectionReader(content, 0, size)); err != nil {
		return errors.Join(err, w.Abort())
	}
	return w.Commit()
}

func (s *objectStore) Get(ctx context.Context, name string, p []byte, off int64) (int64, error) {
	o, err := s.Open(ctx, name)
	if err != nil {
		return 0, err
	}
	_, err = o.ReadAt(p, off)
	s.fetched.Add(int64(len(p)))
	return o.Size(), errors.Join(err, o.Close())
}

func (s *objectStore) Stat(ctx context.Context, name string) (bucket.Info, error) {
	o, err := s.Open(ctx, name)
	if err != nil {
		return bucket.Info{}, err
	}
	return bucket.Info{Name: name, Size: o.Size()}, o.Close()
}

// remoteRig is a rig whose files are in an object store.
type remoteRig struct {
	*rig
	remote *objectStore
	cache  *cache.Bucket
	free   atomic.Int64 // Of a disk of testDisk bytes, while the cache and the workers have no files.

	cacheDir, workersDir string
}

const testDisk = 10 << 30

func newRemoteRig(t *testing.T, cacheBytes, tempBytes int64) *remoteRig {
	return rigSetup{tempBytes: tempBytes}.openRemote(t, cacheBytes)
}

func (s rigSetup) openRemote(t *testing.T, cacheBytes int64) *remoteRig {
	r := &remoteRig{cacheDir: t.TempDir()}
	r.free.Store(testDisk)
	s.bucket = func(dir *bucket.Directory) bucket.Bucket {
		r.remote = &objectStore{Directory: dir}
		var err error
		if r.cache, err = cache.Open(r.remote, r.cacheDir, cacheBytes, nil); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = r.cache.Close() })
		return r.cache
	}
	r.rig = s.open(t, func(_ *rig, o *sql.EngineOptions) {
		o.Cache, r.workersDir = r.cache, o.Pool.Dir()
		o.Path = func(ctx context.Context, f *manifest.File) (string, error) { return r.cache.File(ctx, f.Name, f.Size) }
		o.DiskSpace = func() (int64, int64, error) {
			free := r.free.Load()
			if free < testDisk { // Measuring is slow.
				free -= r.usedBytes()
			}
			return free, testDisk, nil
		}
	})
	return r
}

// cold empties the object cache, and returns how many bytes fn fetches.
func (r *remoteRig) cold(fn func()) int64 {
	for f := range r.store.Snapshot().All() {
		r.cache.Drop(f.Name)
	}
	before := r.remote.fetched.Load()
	fn()
	_ = r.cache.Close() // It only waits for what is read ahead.
	return r.remote.fetched.Load() - before
}

// fill flushes one file per day, with series of m whose values do not compress.
func (r *rig) fill(rng *rand.Rand, days, pods, samples int) {
	for d := range int64(days) {
		b := &series.Batch{}
		for pod := range pods {
			b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, podLabels(pod)), Samples: int32(samples)})
			for i := range int64(samples) {
				b.Samples = append(b.Samples, series.Sample{T: start + d*day + 500*i, V: rng.Float64()})
			}
		}
		if w, err := r.store.Append(r.t.Context(), tenant, b); err != nil || len(w.Rejected) > 0 {
			r.t.Fatal(err, w.Rejected)
		}
		r.flush()
	}
}

func podLabels(pod int) labels.Labels {
	return labels.FromStrings("__name__", "m", "pod", fmt.Sprint("pod-", pod))
}

func (r *rig) plan(statement string) string {
	return strings.Join(r.mustAsk(sql.Request{SQL: "EXPLAIN " + statement}), "\n")
}

func TestSQLFetchesWhatItSelects(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const samples = 140_000 // Per file, which is more than is copied at a time.
	r := newRemoteRig(t, 1<<30, 1<<30)
	r.fill(seed.Rand(t), 2, 6, samples)
	selectOne := func() {
		set, err := r.store.Select(t.Context(), tenant, series.Query{
			Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "pod", "pod-3")}, MinT: math.MinInt64, MaxT: math.MaxInt64,
		})
		if err != nil || !set.Next() {
			t.Fatal(err)
		}
		if err := errors.Join(set.At().Read(&series.Samples{}), set.Close()); err != nil {
			t.Fatal(err)
		}
	}
	promql := r.cold(selectOne)
	for statement, want := range map[string]string{
		"SELECT count(value), count(DISTINCT time) FROM m WHERE pod = 'pod-3'":                                 fmt.Sprintf("%d|%[1]d", 2*samples),
		"SELECT count(value) FROM samples WHERE pod LIKE '%-3'":                                                fmt.Sprint(2 * samples),
		"SELECT epoch_ms(time) FROM m WHERE pod = 'pod-3' ORDER BY time LIMIT 1":                               fmt.Sprint(start),
		"SELECT count(value) FROM m WHERE pod = 'pod-3' AND time >= TIMESTAMPTZ '2026-01-01 00:00:01.5+00:00'": fmt.Sprint(2*samples - 3),
	} {
		var got []string
		fetched := r.cold(func() { got = r.mustAsk(sql.Request{SQL: statement}) })
		if !slices.Equal(got, []string{want}) || fetched == 0 || fetched > 2*promql {
			t.Errorf("%s: got %v, want %s; fetched %d bytes, and PromQL %d", statement, got, want, fetched, promql)
		}
	}
}

// Extracts take the place of files in a view, so they must give the same rows with overwrites, staleness markers and deletes.
func TestExtractsHaveTheRowsOfWholeFiles(t *testing.T) {
	t.Parallel()
	const pods, samples = 12, 5_000
	rng, r := seed.Rand(t), newRemoteRig(t, 1<<30, 1<<30)
	r.fill(rng, 3, pods, samples)
	for round := range 4 { // The last one stays in memory.
		var points []point
		for range 300 {
			p := point{ls: podLabels(rng.IntN(pods)), t: start + rng.Int64N(3)*day + 250*rng.Int64N(400), v: float64(rng.IntN(100))}
			if rng.IntN(4) == 0 {
				p.v = math.Float64frombits(value.StaleNaN)
			}
			if rng.IntN(4) == 0 {
				p.ls = labels.NewBuilder(p.ls).Set("Pod", "other").Labels()
			}
			points = append(points, p)
		}
		r.write(points...)
		if from := start + int64(round)*day + rng.Int64N(50_000); round < 3 {
			r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "pod", fmt.Sprint("pod-", round))}, MinT: from, MaxT: from + 20_000})
		}
	}
	for _, where := range []string{"pod IN ('pod-0', 'pod-1', 'pod-2')", "pod LIKE 'pod-1%'", "time BETWEEN '2026-01-01 00:30:00+00' AND '2026-01-02 00:10:00+00'"} {
		statement := "SELECT pod, count(*), bit_xor(hash(m)) FROM m WHERE " + where + " GROUP BY pod ORDER BY pod"
		var got []string
		r.cold(func() {
			if plan := r.plan(statement); !strings.Contains(plan, "ExtractExec") {
				t.Errorf("%s extracts nothing:\n%s", where, plan)
			}
		})
		r.cold(func() { got = r.mustAsk(sql.Request{SQL: statement}) })
		if diff := cmp.Diff(r.mustAsk(sql.Request{SQL: statement, Scan: true}), got); diff != "" || len(got) < 3 {
			t.Errorf("%s: %d rows (-whole files +extracts):\n%s", where, len(got), diff)
		}
	}
}

// A local file is scanned only if much of it is needed, even if an earlier scan has verified its checksum.
func TestExtractDoesNotDependOnAnEarlierScan(t *testing.T) {
	t.Parallel()
	rng, r := seed.Rand(t), newRig(t, nil)
	r.fill(rng, 1, 1, 30_000)
	r.fill(rng, 1, 100, 100)
	const one = "SELECT count(*) FROM m WHERE pod = 'pod-0'"
	if plan := r.plan(one); !strings.Contains(plan, "ExtractExec: files=1, rows copied by series index=100,") {
		t.Errorf("the file with 100 pods was not extracted:\n%s", plan)
	}
	if got := r.mustAsk(sql.Request{SQL: one}); !slices.Equal(got, []string{"30000"}) {
		t.Errorf("got %v rows", got)
	}
	if plan := r.plan("SELECT count(*) FROM m"); strings.Contains(plan, "ExtractExec") {
		t.Errorf("the whole metric is not scanned in place:\n%s", plan)
	}
	if plan := r.plan(one); !strings.Contains(plan, "ExtractExec: files=1, rows copied by series index=100,") {
		t.Errorf("the file with 100 pods was not extracted after a scan:\n%s", plan)
	}
}

func TestFileThatLeavesTheCacheIsNotDownloadedAgain(t *testing.T) {
	t.Parallel()
	r := newRemoteRig(t, 1600<<10, 1<<30) // Two files and a little more.
	r.fill(seed.Rand(t), 6, 8, 12_000)
	r.mustAsk(sql.Request{SQL: "SELECT count(value) FROM m WHERE time >= '2026-01-05 00:00:00+00'"})
	before := r.remote.fetched.Load()
	plan := r.plan("SELECT count(value) FROM m WHERE pod = 'pod-1'")
	if !strings.Contains(plan, "ExtractExec: files=5") && !strings.Contains(plan, "ExtractExec: files=6") {
		t.Errorf("fetched %d bytes for:\n%s", r.remote.fetched.Load()-before, plan)
	}
}

// A sorted result holds only the files of its current time window, so it may be larger than the disk.
func TestSortedResultReleasesFiles(t *testing.T) {
	t.Parallel()
	const days, samples = 3, 110_000 // A file has about 850 kB. The windows have one and two of them.
	r := newRemoteRig(t, 2<<20, 1<<30)
	r.fill(seed.Rand(t), days, 1, samples)
	r.free.Store(smallHeadroom + 2<<20)
	if rows := r.mustAsk(sql.Request{SQL: "SELECT value > 2 FROM m ORDER BY time"}); len(rows) != days*samples {
		t.Errorf("got %d rows, want %d", len(rows), days*samples)
	}
}
