package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/prometheus/prometheus/model/histogram"
	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/fsys"
	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// faultyUploads is an object store in a directory. beforePut can fail or delay an upload.
type faultyUploads struct {
	countedStore
	beforePut func(name string) error
}

func (s *faultyUploads) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if err := s.beforePut(name); err != nil {
		return err
	}
	w, err := s.objects.Create(ctx, name)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, io.NewSectionReader(content, 0, size))
	return errors.Join(err, w.Commit())
}

func (s *faultyUploads) Delete(ctx context.Context, name string) error {
	return s.objects.Delete(ctx, name)
}

type faultyCommits struct {
	Catalog
	err *error
}

func (c faultyCommits) Commit(ctx context.Context, e manifest.Edit) (*manifest.Snapshot, error) {
	if *c.err != nil {
		return nil, *c.err
	}
	return c.Catalog.Commit(ctx, e)
}

// admittedPeers records the generations of a write. One that overwrites samples is logged twice, and so can be in two.
type admittedPeers struct {
	Nobody
	generations []uint64
}

func (p *admittedPeers) Admit(_ context.Context, generation uint64) error {
	p.generations = append(p.generations, generation)
	return nil
}

// servedShard sends shard requests to a store.
type servedShard struct{ store *Store }

func (servedShard) Turns() uint64 { return 0 }

func (s servedShard) Ask(ctx context.Context, request []byte, fn func([]byte) error) error {
	return s.store.ServeShardRequest(ctx, request, fn)
}

type outageFault struct{ upload, commit error }

var outageFaults = map[string]outageFault{
	"unreachable bucket": {upload: objectstore.ErrUnavailable},
	"read-only bucket":   {upload: objectstore.ErrDenied},
	"read-only database": {commit: series.Errorf(series.ErrOverload, "%w: %w", catalog.ErrUnavailable, &pgconn.PgError{Code: "25006"})},
	"full database":      {commit: series.Errorf(series.ErrOverload, "%w: %w", &pgconn.PgError{Code: "53100"}, syscall.ENOSPC)},
}

// unloadModel is a store with memory for two small generations, and what it must return.
type unloadModel struct {
	*rig
	rng     *rand.Rand
	fault   outageFault
	uploads faultyUploads
	peers   admittedPeers

	now     int64
	samples map[modelSample]float64
	ranges  map[tenantGeneration]series.TimeRange

	largestWrite map[uint64]int64 // The most bytes that one write has added, by generation.

	failedReads, readsBesideUnloaded int
}

type modelSample struct {
	tenant series.Tenant
	metric string
	time   int64
}

type tenantGeneration struct {
	tenant     series.Tenant
	generation uint64
}

const unloadGenerationBytes = 64 << 10

func newUnloadModel(t *testing.T, maxLog int64) *unloadModel {
	m := &unloadModel{rng: seed.Rand(t), samples: map[modelSample]float64{}, ranges: map[tenantGeneration]series.TimeRange{}}
	m.largestWrite = map[uint64]int64{}
	m.rig = newRig(t, func(o *Options) {
		o.GenerationBytes, o.GenerationBytesPerSeries, o.MaxLogBytes, o.AppendWait, o.Peers = unloadGenerationBytes, 0, maxLog, 0, &m.peers
	})
	m.close()
	m.uploads.beforePut = func(string) error { return m.fault.upload }
	cached, err := cache.Open(&m.uploads, t.TempDir(), 1<<30, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cached.Close() })
	m.fs = fsystest.Unsynced(fsys.OS)
	m.wrap = func(directory bucket.Bucket) bucket.Bucket {
		m.uploads.objects = directory
		return cached
	}
	m.wrapCatalog = func(c Catalog) Catalog { return faultyCommits{c, &m.fault.commit} }
	m.open()
	return m
}

// writeAt writes a quarter of a generation, or as much as three if it overwrites samples. Its last sample is a native histogram.
func (m *unloadModel) writeAt(t series.Tenant, from int64) error {
	const count = 2000
	metric, last := fmt.Sprint("m", from/(4*count)), from+count
	b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKeyLabel(nil, "__name__", metric), Samples: count, Histograms: 1}}}
	for at := from; at < last; at++ {
		b.Samples = append(b.Samples, series.Sample{T: at, V: m.rng.Float64()})
	}
	b.Histograms = []series.Histogram{{T: last, H: &histogram.Histogram{}}}
	m.peers.generations = nil
	before := map[*generation]int64{m.store.active: m.store.active.Bytes()}
	if _, err := m.store.Append(m.t.Context(), t, b); err != nil {
		return err
	}
	for _, g := range append(slices.Collect(maps.Keys(before)), m.store.active) {
		m.largestWrite[g.seq] = max(m.largestWrite[g.seq], g.Bytes()-before[g])
	}
	for _, s := range append(b.Samples, series.Sample{T: last}) {
		m.samples[modelSample{t, metric, s.T}] = s.V
	}
	for _, generation := range m.peers.generations {
		key, r := tenantGeneration{t, generation}, series.TimeRange{MinT: from, MaxT: last}
		if old, ok := m.ranges[key]; ok {
			r = series.TimeRange{MinT: min(from, old.MinT), MaxT: max(last, old.MaxT)}
		}
		m.ranges[key] = r
	}
	m.now = max(m.now, last+1)
	allowed := int64(3 * unloadGenerationBytes) // Three generations, each one write above its limit.
	for _, g := range append(slices.Clone(m.store.frozen), m.store.active) {
		if !g.logOnly.Load() {
			allowed += m.largestWrite[g.seq]
		}
	}
	if held := m.store.MemoryBytes(); held > allowed {
		m.t.Fatalf("%d bytes of samples in memory, want at most %d", held, allowed)
	}
	return nil
}

func (m *unloadModel) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// flushDue does the work of Store.Run.
func (m *unloadModel) flushDue() {
	if err := m.store.FlushDue(m.t.Context()); m.fault == (outageFault{}) {
		m.must(err)
	}
}

// unloaded returns the ranges that the model has written to the generations that are not in memory.
func (m *unloadModel) unloaded(t series.Tenant) (list []series.TimeRange) {
	for _, g := range m.store.frozen {
		if r, ok := m.ranges[tenantGeneration{t, g.seq}]; ok && g.logOnly.Load() {
			list = append(list, r)
		}
	}
	return list
}

// check reads a range in every way. Each read must fail if the range is unloaded, and be exact otherwise.
func (m *unloadModel) check(t series.Tenant, minT, maxT int64) {
	m.t.Helper()
	ctx, q, unloaded := m.t.Context(), all(), m.unloaded(t)
	q.MinT, q.MaxT = minT, maxT
	overlaps := slices.ContainsFunc(unloaded, func(r series.TimeRange) bool { return r.MinT <= maxT && r.MaxT >= minT })
	expect := func(read string, fails bool, err error) {
		m.t.Helper()
		if fails && !errors.Is(err, series.ErrNotReady) || !fails && err != nil {
			m.t.Fatalf("%s of %d to %d, with %v unloaded: %v", read, minT, maxT, unloaded, err)
		}
	}
	remote := shardrpc.Client{Catalog: m.catalog, Shards: func(series.Tenant) []shardrpc.Shard { return []shardrpc.Shard{servedShard{m.store}} }}
	_, err := remote.Select(ctx, t, q)
	expect("another shard's series", overlaps, err)
	_, err = remote.Labels(ctx, t, "", q)
	expect("another shard's labels", overlaps, err)
	_, err = remote.Exemplars(ctx, t, minT, maxT, q.Matchers)
	expect("another shard's exemplars", len(unloaded) > 0, err)
	_, err = m.store.SelectExemplars(ctx, t, minT, maxT, q.Matchers)
	expect("exemplars", len(unloaded) > 0, err)
	_, err = m.store.Unflushed(ctx, t, q)
	expect("SQL's rows", overlaps, err)
	_, err = m.store.UnflushedSince(ctx, t, MemoryVersion{}, nil)
	expect("SQL's copy of memory", len(unloaded) > 0, err)
	expect("SQL's choice between the two", m.store.AsksOthers(t), err)
	expect("readiness", false, m.store.Readable())
	names, err := m.store.LabelValues(ctx, t, "__name__", q)
	expect("labels", overlaps, err)
	set, err := m.store.Select(ctx, t, q)
	expect("series", overlaps, err)
	if overlaps {
		m.failedReads++
		return
	}
	if len(unloaded) > 0 {
		m.readsBesideUnloaded++
	}
	m.compare(t, q, set, names)
}

func (m *unloadModel) compare(t series.Tenant, q series.Query, set series.Set, names []string) {
	m.t.Helper()
	got, want, metrics := map[modelSample]float64{}, map[modelSample]float64{}, map[string]bool{}
	for set.Next() {
		var samples series.Samples
		m.must(set.At().Read(&samples))
		for i, at := range samples.Times {
			got[modelSample{t, set.At().Labels().Get("__name__"), at}] = samples.Values[i]
		}
	}
	m.must(errors.Join(set.Err(), set.Close()))
	for s, v := range m.samples {
		if s.tenant != t {
			continue
		}
		inRange := q.MinT <= s.time && s.time <= q.MaxT
		metrics[s.metric] = metrics[s.metric] || inRange
		if inRange {
			want[s] = v
		}
	}
	if !maps.Equal(got, want) {
		m.t.Fatalf("%d to %d: the %d samples differ from the %d that were written", q.MinT, q.MaxT, len(got), len(want))
	}
	for metric, inRange := range metrics {
		if _, ok, err := m.store.Table(m.t.Context(), t, metric); !ok || inRange && !slices.Contains(names, metric) {
			m.t.Fatalf("%s is missing from the tables (found: %v, %v) or from %v", metric, ok, err, names)
		}
	}
}

func (m *unloadModel) deleteFrom(t series.Tenant, from int64) {
	to := from + 500
	_, err := m.store.Delete(m.t.Context(), t, from, to, []*promlabels.Matcher{manifest.AllSeries})
	if err == nil {
		maps.DeleteFunc(m.samples, func(s modelSample, _ float64) bool { return s.tenant == t && from <= s.time && s.time <= to })
	} else if m.fault == (outageFault{}) {
		m.t.Fatal(err)
	}
}

func (m *unloadModel) step() {
	t, past := []series.Tenant{tenant, "other"}[m.rng.IntN(2)], m.rng.Int64N(m.now+1)
	m.flushDue()
	switch m.rng.IntN(12) {
	case 0:
		m.close()
		m.open()
	case 1:
		m.deleteFrom(t, past)
	case 2:
		m.must(m.writeAt(t, past))
	case 3: // Another replica ends the generation early.
		m.must(m.store.Follow(m.store.active.seq + 1))
	default:
		m.must(m.writeAt(t, m.now))
	}
	m.check(t, past, past+m.rng.Int64N(3000))
	if unloaded := m.unloaded(t); len(unloaded) > 0 {
		r, distance := unloaded[m.rng.IntN(len(unloaded))], m.rng.Int64N(2)
		m.check(t, r.MinT-100, r.MinT-distance)
		m.check(t, r.MaxT+distance, r.MaxT+100)
	}
}

func TestReadsWhileMemoryIsUnloaded(t *testing.T) {
	t.Parallel()
	faults, first := slices.Sorted(maps.Keys(outageFaults)), seed.For(t)
	for n := first; n < first+tier.Size[uint64](1, 3, 100); n++ {
		t.Run(fmt.Sprintf("SEED=%d", n), func(t *testing.T) {
			m := newUnloadModel(t, 0)
			m.rng = rand.New(rand.NewPCG(n, 0))
			for range 2 {
				m.fault = outageFaults[faults[m.rng.IntN(len(faults))]]
				m.failedReads, m.readsBesideUnloaded = 0, 0
				for steps := 0; min(m.failedReads, m.readsBesideUnloaded) < 8; steps++ {
					if steps == 500 {
						t.Fatal("nothing was unloaded")
					}
					m.step()
				}
				m.fault = outageFault{}
				for range 4 {
					m.step()
				}
				m.flush()
				m.check(tenant, math.MinInt64, math.MaxInt64)
				m.check("other", math.MinInt64, math.MaxInt64)
			}
		})
	}
}

// fill writes until a write fails.
func (m *unloadModel) fill() (err error) {
	for err == nil {
		if m.store.failure.err == nil {
			m.flushDue()
		}
		err = m.writeAt(tenant, m.now)
	}
	return err
}

func TestWritesContinueUntilTheWALIsFull(t *testing.T) {
	t.Parallel()
	for name, fault := range outageFaults {
		t.Run(name, func(t *testing.T) {
			m := newUnloadModel(t, 1<<20)
			m.fault = fault
			if err := m.fill(); !strings.Contains(err.Error(), "storage.max_log") {
				t.Fatalf("with %d bytes of WAL: %v", m.store.logBytes(), err)
			}
			if _, err := m.store.Select(t.Context(), tenant, all()); !errors.Is(err, m.store.failure.err) {
				t.Errorf("a read does not report the cause: %v", err)
			}
			if _, err := m.store.View(); !errors.Is(err, series.ErrNotReady) {
				t.Errorf("View: %v", err)
			}
			for range 3 { // Each start adds a segment.
				m.close()
				m.open()
			}
			m.check(tenant, m.now-4000, m.now)
			if m.readsBesideUnloaded != 1 {
				t.Error("the latest samples are not in memory after a restart")
			}
		})
	}
}

func TestOnlyAnOutageUnloadsMemory(t *testing.T) {
	t.Parallel()
	for _, cause := range []error{syscall.ENOSPC, series.ErrNotReady} {
		m := newUnloadModel(t, 1<<20)
		m.fault.upload = cause
		if err := m.fill(); !errors.Is(err, cause) || len(m.unloaded(tenant)) > 0 {
			t.Errorf("%v is unloaded: %v", m.unloaded(tenant), err)
		}
	}
}

func TestFlushesDuringABucketOutage(t *testing.T) {
	t.Parallel()
	m := newUnloadModel(t, 0)
	m.fault.upload = objectstore.ErrUnavailable
	for range 12 {
		m.must(m.writeAt(tenant, m.now))
		m.flushDue()
	}
	if !m.store.oldestFrozen().logOnly.Load() {
		t.Error("a generation was read back although the bucket is unavailable")
	}

	// The probe succeeds, and the upload of the file hangs.
	hangs, resume, flushed := make(chan struct{}), make(chan struct{}), make(chan error)
	m.uploads.beforePut = func(name string) error {
		if !series.IsObjectName(name) {
			return nil
		}
		close(hangs)
		<-resume
		return objectstore.ErrUnavailable
	}
	go func() { flushed <- m.store.FlushDue(t.Context()) }()
	<-hangs
	defer func() {
		close(resume)
		<-flushed
	}()
	for range 12 {
		m.must(m.writeAt(tenant, m.now))
	}
	m.must(m.bucket.List(t.Context(), "", func(o bucket.Info) error { return fmt.Errorf("%s was left behind", o.Name) }))
}

// A replica fetches the frames of an ended generation without logging them.
func TestFetchedFramesOfAnUnloadedGeneration(t *testing.T) {
	t.Parallel()
	s, ctx := replica(t, fsys.OS, t.TempDir(), 1), t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	defer func() { must(s.Close()) }()
	must(errors.Join(writeOne(t, s, 0, 1), s.Freeze()))
	g := s.oldestFrozen()
	fetch := func(origin uint64, at int64) {
		for _, frame := range framesOf(origin, 0, at, 1) {
			must(s.Restore(g.seq, frame))
		}
	}
	fetch(2, -minute)
	s.unload(g)
	version, err := s.VersionOf(ctx, tenant)
	must(err)
	fetch(3, minute)
	_, changed, err := s.ChangedSince(ctx, tenant, version, series.Query{MinT: minute, MaxT: minute})
	if err != nil || len(changed[0]) == 0 {
		t.Errorf("cached results are not invalidated: %v", err)
	}
	fetched := []series.Position{{Generation: g.seq, Origin: 2, Number: 2}, {Generation: g.seq, Origin: 3, Number: 2}}
	if missing := s.Missing(fetched); len(missing) > 0 {
		t.Errorf("reads wait for %v", missing)
	}
	must(s.readBack(ctx, g))
	if missing := s.Missing(fetched); len(missing) != len(fetched) {
		t.Errorf("the flush fetches only %v", missing)
	}
	for at, want := range map[int64]error{-minute: series.ErrNotReady, minute: series.ErrNotReady, minute + 1: nil} {
		if _, err := s.Unflushed(ctx, tenant, series.Query{MinT: at, MaxT: at}); !errors.Is(err, want) {
			t.Errorf("a read at %d: got %v, want %v", at, err, want)
		}
	}
}

func TestGenerationsThatOtherReplicasEndAreUnloaded(t *testing.T) {
	t.Parallel()
	m := newUnloadModel(t, 0)
	m.fault.upload = objectstore.ErrUnavailable
	for range 12 {
		m.must(m.writeAt(tenant, m.now))
		m.must(m.store.Follow(m.store.active.seq + 1))
		m.flushDue()
	}
	m.check(tenant, m.now-6000, m.now) // Several short generations fit in memory.
	if m.readsBesideUnloaded != 1 {
		t.Errorf("%v is unloaded at %d", m.unloaded(tenant), m.now)
	}
}
