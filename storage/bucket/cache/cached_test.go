package cache

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/seed"
	"herringbone/storage/bucket"
)

// memory is a Store in memory that counts what it is asked for.
type memory struct {
	Store
	mu      sync.Mutex
	objects map[string][]byte
	gets    atomic.Int64
	bytes   atomic.Int64  // That were fetched.
	wait    chan struct{} // Each Get waits for it, if it is not nil.
}

func (m *memory) Put(_ context.Context, name string, r io.ReaderAt, size int64) error {
	p := make([]byte, size)
	if _, err := r.ReadAt(p, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.objects[name] = p
	return nil
}

func (m *memory) Get(_ context.Context, name string, p []byte, off int64) (int64, error) {
	m.gets.Add(1)
	m.bytes.Add(int64(len(p)))
	if m.wait != nil {
		<-m.wait
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	o, ok := m.objects[name]
	if !ok {
		return 0, bucket.ErrNotFound
	}
	copy(p, o[off:])
	return int64(len(o)), nil
}

func (m *memory) Stat(_ context.Context, name string) (bucket.Info, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	o, ok := m.objects[name]
	if !ok {
		return bucket.Info{}, bucket.ErrNotFound
	}
	return bucket.Info{Name: name, Size: int64(len(o))}, nil
}

func (*memory) Concurrency() int { return 4 }

func newMemory(rng *rand.Rand, sizes map[string]int) *memory {
	m := &memory{objects: map[string][]byte{}}
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		size := sizes[name]
		p := make([]byte, size)
		for i := range p {
			p[i] = byte(rng.Uint32())
		}
		m.objects[name] = p
	}
	return m
}

func newRand(t *testing.T) *rand.Rand {
	return seed.Rand(t)
}

func open(t *testing.T, m *memory, dir string, limit int64) *Bucket {
	t.Helper()
	b, err := Open(m, dir, limit, nil)
	if err != nil {
		t.Fatal(err)
	}
	// A fetch can outlive the call that started it, and would create the directory again while the test removes it.
	t.Cleanup(func() { _ = b.Close() })
	return b
}

// check reads random parts of all objects.
func check(t *testing.T, rng *rand.Rand, b *Bucket, m *memory, reads int) {
	t.Helper()
	for range reads {
		for _, name := range slices.Sorted(maps.Keys(m.objects)) {
			want := m.objects[name]
			o, err := b.OpenSized(name, int64(len(want)))
			if err != nil {
				t.Fatal(err)
			}
			off := rng.IntN(len(want))
			p := make([]byte, 1+rng.IntN(min(len(want)-off, 300_000)))
			if _, err := o.ReadAt(p, int64(off)); err != nil || !bytes.Equal(p, want[off:off+len(p)]) {
				t.Fatalf("%s: %d bytes at %d are wrong, %v", name, len(p), off, err)
			}
		}
	}
	if err := b.Close(); err != nil { // What is fetched ahead would still write to the directory.
		t.Fatal(err)
	}
}

func damage(t *testing.T, rng *rand.Rand, dir string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		p, err := os.ReadFile(path)
		if err != nil || len(p) == 0 {
			return err
		}
		for range 1 + len(p)/50_000 {
			p[rng.IntN(len(p))] ^= byte(1 + rng.IntN(255))
		}
		return os.WriteFile(path, p[:len(p)-rng.IntN(min(len(p), 20))], 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
}

var sizes = map[string]int{"a": 1, "b": chunkBytes, "c/d": 3*chunkBytes + 17, "c/e": 5_000_000}

// TestCopiesSurvive: what was read is there after a restart; what is damaged, cut off or
// removed meanwhile is fetched anew.
func TestCopiesSurvive(t *testing.T) {
	rng := newRand(t)
	m, dir := newMemory(rng, sizes), t.TempDir()
	b := open(t, m, dir, 1<<30)
	check(t, rng, b, m, 200)
	for name, want := range m.objects {
		if _, err := b.File(t.Context(), name, int64(len(want))); err != nil {
			t.Fatal(err)
		}
	}
	gets := m.gets.Load()
	b = open(t, m, dir, 1<<30)
	check(t, rng, b, m, 50)
	if n := m.gets.Load(); n != gets {
		t.Errorf("%d requests for what was there", n-gets)
	}
	for range 10 {
		damage(t, rng, dir)
		b = open(t, m, dir, 1<<30)
		check(t, rng, b, m, 30)
	}
	if m.gets.Load() == gets {
		t.Error("nothing damaged was noticed")
	}
}

// TestDirectoryIsTaken: answers stay right when nothing can be kept.
func TestDirectoryIsTaken(t *testing.T) {
	rng := newRand(t)
	m, dir := newMemory(rng, sizes), filepath.Join(t.TempDir(), "cache")
	b := open(t, m, dir, 1<<30)
	check(t, rng, b, m, 5)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	check(t, rng, b, m, 5)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir, nil, 0o600); err != nil { // As good as a full disk.
		t.Fatal(err)
	}
	check(t, rng, b, m, 5)
	if _, err := b.File(t.Context(), "c/e", int64(sizes["c/e"])); err == nil {
		t.Error("a file where none can be")
	}
}

// TestBound: the directory holds no more than it may, whatever is read, and what was
// used last stays.
func TestBound(t *testing.T) {
	rng := newRand(t)
	many := map[string]int{}
	for i := range 60 {
		many[strings.Repeat("x", i+1)] = 100_000 + rng.IntN(200_000)
	}
	m, dir := newMemory(rng, many), t.TempDir()
	const limit = 3_000_000
	b := open(t, m, dir, limit)
	for range 5 {
		check(t, rng, b, m, 1)
		var held int64
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && strings.HasSuffix(path, dataSuffix) {
				info, err := d.Info()
				if err != nil {
					return err
				}
				held += info.Size()
			}
			return err
		})
		// Files have holes, which their sizes count.
		if err != nil || b.disk.entries.Bytes() > limit || held > 3*limit {
			t.Fatalf("%d bytes are counted, %d are there, %d allowed, %v", b.disk.entries.Bytes(), held, limit, err)
		}
	}
}

// TestFetchedOnce: many readers of a part make one request.
func TestFetchedOnce(t *testing.T) { synctest.Test(t, testFetchedOnce) }

func testFetchedOnce(t *testing.T) {
	rng := newRand(t)
	m := newMemory(rng, map[string]int{"a": 50_000})
	m.wait = make(chan struct{})
	b := open(t, m, t.TempDir(), 1<<30)
	o, err := b.OpenSized("a", 50_000)
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for i := range 20 {
		all.Go(func() {
			p := make([]byte, 1000)
			if _, err := o.ReadAt(p, int64(i)*1000); err != nil || !bytes.Equal(p, m.objects["a"][i*1000:][:1000]) {
				t.Errorf("reader %d: %v, or other bytes", i, err)
			}
		})
	}
	synctest.Wait() // A reader that overlaps the creation of the cache file fetches its part again.
	close(m.wait)
	all.Wait()
	if n := m.gets.Load(); n != 1 {
		t.Errorf("%d requests", n)
	}
}

// TestScan: a reader that goes on and on makes few requests.
func TestScan(t *testing.T) {
	rng := newRand(t)
	const size = 20_000_000
	m := newMemory(rng, map[string]int{"a": size})
	b := open(t, m, t.TempDir(), 1<<30)
	o, err := b.OpenSized("a", size)
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(io.NewSectionReader(o, 0, size))
	if err != nil || !bytes.Equal(got, m.objects["a"]) {
		t.Errorf("%v, or other bytes", err)
	}
	if n := m.gets.Load(); n > 30 {
		t.Errorf("%d requests for %d bytes", n, size)
	}
}

// TestDeletedElsewhere: a copy does not make believe that there is an object, or a merge
// would commit files that another node has collected.
func TestDeletedElsewhere(t *testing.T) {
	m := newMemory(newRand(t), map[string]int{"a": 1000})
	b := open(t, m, t.TempDir(), 1<<30)
	if _, err := b.File(t.Context(), "a", 1000); err != nil {
		t.Fatal(err)
	}
	delete(m.objects, "a")
	if _, err := b.Open(t.Context(), "a"); !errors.Is(err, bucket.ErrNotFound) {
		t.Errorf("Open: %v", err)
	}
}

// TestFullDisk: on a disk that others have filled, reads are right and ask for no more than
// they need; writes take the place of copies; with space, copies are kept again.
func TestFullDisk(t *testing.T) {
	fsystest.SmallDisk(t, 8<<20, func(dir string) {
		rng := newRand(t)
		m := newMemory(rng, map[string]int{"a": 3_000_000, "b": 3_000_000})
		b := open(t, m, filepath.Join(dir, "cache"), 1<<30)
		free := fsystest.Fill(t, dir)
		check(t, rng, b, m, 10)
		m.bytes.Store(0)
		o, err := b.OpenSized("a", 3_000_000)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(io.NewSectionReader(o, 0, 3_000_000)); err != nil || !bytes.Equal(got, m.objects["a"]) {
			t.Errorf("%v, or other bytes", err)
		}
		if n := m.bytes.Load(); n > 100*3_000_000 { // In steps of 512 bytes, of which each is a chunk.
			t.Errorf("%d bytes were fetched for 3 MB", n)
		}
		free()
		check(t, rng, b, m, 50)
		if _, err := b.File(t.Context(), "a", 3_000_000); err != nil {
			t.Error(err)
		}
		fsystest.Fill(t, dir)
		w, err := b.Create(t.Context(), "new")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(make([]byte, 2_000_000)); err != nil {
			t.Error(err)
		}
		if err := w.Commit(); err != nil {
			t.Error(err)
		}
		check(t, rng, b, m, 5)
	})
}

func TestWriteEvictsTheOnlyCopyFromAFullDisk(t *testing.T) {
	fsystest.SmallDisk(t, 8<<20, func(dir string) {
		m := newMemory(newRand(t), map[string]int{"a": 3_000_000})
		b := open(t, m, filepath.Join(dir, "cache"), 1<<30)
		if _, err := b.File(t.Context(), "a", 3_000_000); err != nil {
			t.Fatal(err)
		}
		fsystest.Fill(t, dir)
		w, err := b.Create(t.Context(), "new")
		if err != nil {
			t.Fatal(err)
		}
		_, err = w.Write(make([]byte, 2_000_000))
		if err := errors.Join(err, w.Commit()); err != nil {
			t.Error(err)
		}
	})
}

// TestReadAhead: who reads on finds the next parts fetched, or on their way, and who reads
// here and there fetches nothing else.
func TestReadAhead(t *testing.T) {
	rng := newRand(t)
	m := newMemory(rng, map[string]int{"a": 200 * chunkBytes})
	b := open(t, m, t.TempDir(), 1<<30)
	o, err := b.OpenSized("a", 200*chunkBytes)
	if err != nil {
		t.Fatal(err)
	}
	p := make([]byte, 1000)
	read := func(chunk int) (fetched int64) {
		_, fetched, err := o.(*object).ReadCounted(p, int64(chunk)*chunkBytes)
		if err != nil || !bytes.Equal(p, m.objects["a"][chunk*chunkBytes:][:len(p)]) {
			t.Fatalf("chunk %d: %v, or other bytes", chunk, err)
		}
		return fetched
	}
	waits := 0
	for chunk := range 100 {
		if read(chunk) > 0 {
			waits++
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if waits > 5 {
		t.Errorf("%d reads had to fetch something", waits)
	}
	before := m.gets.Load()
	for chunk := 199; chunk > 180; chunk -= 3 {
		if read(chunk) != chunkBytes {
			t.Errorf("chunk %d was not fetched alone", chunk)
		}
	}
	if n := m.gets.Load() - before; n != 7 {
		t.Errorf("%d requests for 7 chunks", n)
	}
}

// Neighbouring ranges share a request, no more requests run than the store allows, and reads request nothing more.
func TestFetch(t *testing.T) { synctest.Test(t, testFetch) }

func testFetch(t *testing.T) {
	const size = 100 * chunkBytes
	m := newMemory(newRand(t), map[string]int{"a": size})
	m.wait = make(chan struct{})
	o, err := open(t, m, t.TempDir(), 1<<30).OpenSized("a", size)
	if err != nil {
		t.Fatal(err)
	}
	f := o.(bucket.Fetcher)
	ranges := []bucket.Range{{Offset: 50 * chunkBytes, Size: 40 * chunkBytes}}
	for _, offset := range []int64{15 * chunkBytes, 100, 200, 7*chunkBytes - 50, 8 * chunkBytes, 20 * chunkBytes} {
		ranges = append(ranges, bucket.Range{Offset: offset, Size: 100})
	}
	var requested atomic.Int64
	for _, r := range f.Missing(ranges) {
		go func() {
			n, err := f.Fetch(t.Context(), r)
			if err != nil {
				t.Error(err)
			}
			requested.Add(n)
		}()
	}
	synctest.Wait()
	if n := m.gets.Load(); n != int64(m.Concurrency()) {
		t.Errorf("%d requests are running, want %d", n, m.Concurrency())
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.Fetch(ctx, bucket.Range{Offset: 30 * chunkBytes, Size: 1}); !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled fetch returned %v", err)
	}
	close(m.wait)
	synctest.Wait()
	for _, r := range ranges {
		p := make([]byte, r.Size)
		if _, err := o.ReadAt(p, r.Offset); err != nil || !bytes.Equal(p, m.objects["a"][r.Offset:r.End()]) {
			t.Errorf("offset %d: error %v, or wrong bytes", r.Offset, err)
		}
	}
	synctest.Wait()
	if n, left := m.gets.Load(), f.Missing(ranges); n != 6 || requested.Load() != 46*chunkBytes || len(left) > 0 {
		t.Errorf("got %d requests for %d chunks, and %v is missing; want 6 for 46", n, requested.Load()/chunkBytes, left)
	}
}

// A wrapper neither adds a request to OpenSized, nor makes a direct bucket use the cache.
func TestOpenSizedThroughWrappers(t *testing.T) {
	m := newMemory(newRand(t), map[string]int{"a": 1000})
	b := open(t, m, t.TempDir(), 1<<30)
	if _, err := b.File(t.Context(), "a", 1000); err != nil {
		t.Fatal(err)
	}
	delete(m.objects, "a") // Any request now fails.
	read := func(b bucket.Bucket) error {
		o, err := bucket.OpenSized(t.Context(), struct{ bucket.Bucket }{bucket.NewLimited(b, 1)}, "a", 1000)
		if err == nil {
			_, err = o.ReadAt(make([]byte, 1000), 0)
		}
		return err
	}
	if err := read(b); err != nil {
		t.Errorf("cached: %v", err)
	}
	if err := read(b.Direct()); !errors.Is(err, bucket.ErrNotFound) {
		t.Errorf("direct: got %v, want a missing object", err)
	}
}
