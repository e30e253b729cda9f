// Package cache is a bucket.Bucket whose objects are in an object store, with copies
// of recently used parts in a local directory.
//
// Life story of an object: a writer fills a local file, which Commit uploads; from then
// on it is the object's copy. Later, or on another node, the object is read in chunks:
// those that are not there are fetched, next to each other in one request, once for all
// who wait for them, and kept with their checksums. When the directory holds more than
// it may, the copies of the objects that were not used for longest are removed.
//
// The directory holds nothing but copies: it may be damaged, full, or removed at any
// time. A chunk that cannot be kept is still answered; one that has other bytes than
// its checksum says is fetched anew.
package cache

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"herringbone/internal/instrument"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/series"
)

// Bucket is a bucket.Bucket over a Store. What another process deletes can still be read
// here as long as it is in the directory.
type Bucket struct{ copies }

var _ bucket.Bucket = (*Bucket)(nil)

// Open returns a bucket with copies in the directory dir, of at most limit bytes. It
// finds what an earlier process left there. Only one process may have it open: the
// caller holds a lock. reg may be nil.
func Open(s Store, dir string, limit int64, reg prometheus.Registerer) (*Bucket, error) {
	d, err := openDisk(dir, limit, reg)
	if err != nil {
		return nil, fmt.Errorf("open object cache: %w", err)
	}
	return newBucket(s, d), nil
}

func newBucket(s Store, d *disk) *Bucket {
	return &Bucket{copies{store: s, disk: d, ahead: newReadAhead(), fetches: make(chan struct{}, s.Concurrency())}}
}

// Uncached is Bucket.Direct without a cache directory. Reading needs no disk. The first upload creates a directory under scratch,
// which closeBucket removes.
func Uncached(s Store, scratch string) (_ bucket.Bucket, closeBucket func() error) {
	dir := filepath.Join(scratch, "herringbone-uploads-"+rand.Text())
	b := newBucket(s, newDisk(dir, 1, nil))
	return b.Direct(), func() error {
		if _, err := os.Lstat(dir); err != nil { // On a read-only file system, RemoveAll fails even then.
			return b.Close()
		}
		return errors.Join(b.Close(), os.RemoveAll(dir))
	}
}

// Close waits for what is being fetched ahead of readers. Nobody may read any more.
func (b *Bucket) Close() error {
	b.ahead.running.Wait()
	return nil
}

// Create implements bucket.Bucket.
func (b *Bucket) Create(ctx context.Context, name string) (bucket.Writer, error) {
	if err := errors.Join(bucket.CheckName(name), ctx.Err()); err != nil {
		return nil, fmt.Errorf("create object: %w", err)
	}
	w, err := b.newWriter(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("create object %s: %w", name, err)
	}
	return w, nil
}

// Open implements bucket.Bucket. It asks the store whether there is such an object: a copy
// says nothing about that, because another process may have deleted it. OpenSized is for
// those who know from the catalog.
func (b *Bucket) Open(ctx context.Context, name string) (bucket.Object, error) {
	if err := errors.Join(bucket.CheckName(name), ctx.Err()); err != nil {
		return nil, fmt.Errorf("open object: %w", err)
	}
	info, err := b.store.Stat(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("open object %s: %w", name, err)
	}
	return &object{copies: &b.copies, name: name, size: info.Size}, nil
}

// Remote implements bucket.Bucket.
func (b *Bucket) Remote() bucket.Remote { return b }

// Concurrency implements bucket.Remote.
func (b *Bucket) Concurrency() int { return cap(b.fetches) }

// CacheBytes implements bucket.Remote.
func (b *Bucket) CacheBytes() int64 { return b.disk.limit }

// OpenSized implements bucket.Remote. The object is a bucket.Fetcher.
func (b *Bucket) OpenSized(name string, size int64) (bucket.Object, error) {
	if err := bucket.CheckName(name); err != nil {
		return nil, fmt.Errorf("open object: %w", err)
	}
	return &object{copies: &b.copies, name: name, size: size}, nil
}

// CopyFrom implements bucket.Remote, for what another Bucket or a Reader has in the same store.
func (b *Bucket) CopyFrom(ctx context.Context, from any, name string, size int64, sha256 [32]byte) (bool, error) {
	switch f := from.(type) {
	case *Bucket:
		from = f.store
	case direct:
		from = f.store
	case Reader:
		from = f.Store
	}
	c, ok := b.store.(copier)
	if err := bucket.CheckName(name); err != nil || !ok {
		return false, err
	}
	copied, err := c.CopyFrom(ctx, from, name, size, sha256)
	if err != nil {
		return false, fmt.Errorf("copy object %s: %w", name, err)
	}
	return copied, nil
}

// copier is a Store that can copy objects.
type copier interface {
	CopyFrom(ctx context.Context, from any, name string, size int64, sha256 [32]byte) (bool, error)
}

// Delete implements bucket.Bucket.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	if err := errors.Join(bucket.CheckName(name), ctx.Err()); err != nil {
		return fmt.Errorf("delete object: %w", err)
	}
	b.disk.drop(name)
	if err := b.store.Delete(ctx, name); err != nil {
		return fmt.Errorf("delete object %s: %w", name, err)
	}
	return nil
}

// List implements bucket.Bucket.
func (b *Bucket) List(ctx context.Context, prefix string, fn func(bucket.Info) error) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("list objects: %w", err)
	}
	if top, _ := path.Split(prefix); top != "" && bucket.CheckName(strings.TrimSuffix(top, "/")) != nil {
		return nil // Nothing can have such a name.
	}
	var stop error // Of fn, which is returned as it is.
	err := b.store.List(ctx, prefix, func(o bucket.Info) error {
		if bucket.CheckName(o.Name) != nil {
			return nil // Not ours.
		}
		stop = fn(o)
		return stop
	})
	if err != nil && stop == nil {
		return fmt.Errorf("list objects: %w", err)
	}
	return err
}

// object is an open object. It holds no descriptor.
type object struct {
	copies *copies
	name   string
	size   int64
}

func (o *object) Size() int64 { return o.size }

func (o *object) Close() error { return nil }

// ReadAt implements bucket.Object.
func (o *object) ReadAt(p []byte, off int64) (n int, err error) {
	n, _, err = o.ReadCounted(p, off)
	return n, err
}

// ReadCounted is ReadAt, and tells how many bytes this call fetched from the store.
func (o *object) ReadCounted(p []byte, off int64) (n int, fetched int64, err error) {
	var end error
	if off < 0 {
		return 0, 0, errors.New("negative offset")
	}
	if rest := max(o.size-off, 0); int64(len(p)) > rest {
		p, end = p[:rest], io.EOF
	}
	for n < len(p) {
		e := o.copies.disk.entry(o.name, o.size)
		m, got, err := o.copies.read(context.Background(), o.name, e, p[n:], off+int64(n))
		fetched += got
		if n += m; err != nil {
			return n, fetched, fmt.Errorf("read object %s: %w", o.name, err)
		}
	}
	return n, fetched, end
}

// Refresh makes the next ReadAt of these bytes fetch them from the store: a reader found
// that they are damaged, and the copy may be at fault.
func (o *object) Refresh(off, n int64) {
	if n > 0 && off >= 0 && off+n <= o.size {
		o.copies.disk.lose(o.copies.disk.entry(o.name, o.size), int(off/chunkBytes), int((off+n-1)/chunkBytes))
	}
}

// fetchers is how many requests bring a whole object.
const fetchers = 4

// File returns the path of a file with the whole object, which has size bytes, and
// fetches what is missing. The file may be removed at any time to make space for
// others, unless it is pinned. Its bytes are to be compared with
// a checksum, and if they differ, Drop makes the next File fetch all of them.
func (b *Bucket) File(ctx context.Context, name string, size int64) (string, error) {
	if err := bucket.CheckName(name); err != nil {
		return "", fmt.Errorf("locate object: %w", err)
	}
	var err error
	for range 3 { // It may be evicted, or the directory removed, meanwhile.
		e := b.disk.entry(name, size)
		if err = b.complete(ctx, name, e); err != nil {
			return "", fmt.Errorf("fetch object %s: %w", name, series.Classify(err))
		}
		path := b.disk.path(e.file, dataSuffix)
		var info os.FileInfo
		if info, err = os.Stat(path); err == nil && info.Size() == size {
			return path, nil
		}
		b.disk.forget(e)
	}
	return "", fmt.Errorf("fetch object %s: the cached copy was evicted repeatedly: %w", name, series.Classify(err))
}

// Drop removes the copy of an object.
func (b *Bucket) Drop(name string) { b.disk.drop(name) }

// complete fetches the chunks of e that are missing, and fails also if they cannot be
// kept.
func (b *Bucket) complete(ctx context.Context, name string, e *entry) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(fetchers)
	for i := 0; i < len(e.states); {
		if err := ctx.Err(); err != nil {
			return cmp.Or(g.Wait(), err)
		}
		there, f, mine := e.plan(i, len(e.states)-1, false)
		if f == nil {
			i = there + 1
			continue
		}
		i = f.first + (len(f.data)+chunkBytes-1)/chunkBytes
		g.Go(func() error {
			if mine {
				// Other readers may wait for it too, and must not fail if this one is cancelled.
				b.ahead.running.Go(func() { b.fetch(context.Background(), name, e, f) })
				series.ReadsOf(ctx).Fetched(int64(len(f.data)))
			}
			select {
			case <-f.done:
			case <-ctx.Done():
				return ctx.Err()
			}
			if f.err != nil {
				return f.err
			}
			return f.kept
		})
	}
	return g.Wait()
}

const writeBuffer = 256 << 10

var errDone = errors.New("object was already committed or aborted")

// writer fills a local file, which Commit uploads.
type writer struct {
	ctx    context.Context
	copies *copies
	name   string

	file *os.File // nil when the writer is done.
	buf  *bufio.Writer
	size int64
	sums []uint32 // Of the chunks that are begun.
}

func (c *copies) newWriter(ctx context.Context, name string) (*writer, error) {
	f, err := c.disk.temp()
	if err != nil {
		return nil, series.Classify(err)
	}
	return &writer{ctx: ctx, copies: c, name: name, file: f, buf: bufio.NewWriterSize(evictingFile{f, c.disk}, writeBuffer)}, nil
}

// evictingFile writes to a file for which copies of objects make space when the disk is full. That includes the last used
// one, which could otherwise keep a flush from freeing the disk.
type evictingFile struct {
	file *os.File
	disk *disk
}

func (r evictingFile) Write(p []byte) (n int, err error) {
	for {
		m, err := r.file.Write(p[n:])
		if n += m; !errors.Is(err, syscall.ENOSPC) || !r.disk.makeSpace(int64(len(p)-n), 0) {
			return n, err
		}
	}
}

// Write implements bucket.Writer.
func (w *writer) Write(p []byte) (int, error) {
	if w.file == nil {
		return 0, fmt.Errorf("write object %s: %w", w.name, errDone)
	}
	n, err := w.buf.Write(p) // Keeps the first error.
	if err != nil {
		return n, fmt.Errorf("write object %s: %w", w.name, series.Classify(err))
	}
	for rest := p; len(rest) > 0; {
		if w.size%chunkBytes == 0 {
			w.sums = append(w.sums, 0)
		}
		part := rest[:min(int64(len(rest)), chunkBytes-w.size%chunkBytes)]
		last := &w.sums[len(w.sums)-1]
		*last = crc32.Update(*last, castagnoli, part)
		w.size += int64(len(part))
		rest = rest[len(part):]
	}
	return n, nil
}

// Commit implements bucket.Writer: the object is durable when the store has it. The
// file needs no sync for that.
func (w *writer) Commit() error {
	if w.file == nil {
		return fmt.Errorf("commit object %s: %w", w.name, errDone)
	}
	f := w.file
	w.file = nil
	err := errors.Join(w.ctx.Err(), w.buf.Flush())
	if err == nil {
		err = w.copies.store.Put(w.ctx, w.name, f, w.size)
	}
	_ = f.Close() // The store has the bytes, or there is another error.
	if err != nil {
		return fmt.Errorf("commit object %s: %w", w.name, errors.Join(series.Classify(err), remove(f.Name())))
	}
	if strings.HasPrefix(w.name, owner.Directory) { // These objects are never read through the cache.
		return remove(f.Name())
	}
	w.copies.disk.adopt(w.name, f.Name(), w.size, w.sums)
	return nil
}

// Abort implements bucket.Writer.
func (w *writer) Abort() error {
	if w.file == nil {
		return nil
	}
	f := w.file
	w.file = nil
	if err := errors.Join(f.Close(), remove(f.Name())); err != nil {
		return fmt.Errorf("abort object %s: %w", w.name, err)
	}
	return nil
}

// remove removes a file that may be lost with its directory.
func remove(name string) error {
	if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Direct returns a bucket of the same objects that reads what the store has, and keeps
// nothing: for those who check it.
func (b *Bucket) Direct() bucket.Bucket { return direct{b} }

type direct struct{ *Bucket }

// Open implements bucket.Bucket.
func (d direct) Open(ctx context.Context, name string) (bucket.Object, error) {
	return Reader{d.store}.Open(ctx, name)
}

// Remote implements bucket.Bucket.
func (d direct) Remote() bucket.Remote { return d }

// OpenSized implements bucket.Remote. Like Open, it bypasses the cache.
func (d direct) OpenSized(name string, size int64) (bucket.Object, error) {
	if err := bucket.CheckName(name); err != nil {
		return nil, fmt.Errorf("open object: %w", err)
	}
	return &directObject{ctx: context.Background(), store: d.store, name: name, size: size}, nil
}

// Reader opens objects of a Store without any copies.
type Reader struct{ Store Store }

// Open is that of bucket.Bucket.
func (r Reader) Open(ctx context.Context, name string) (bucket.Object, error) {
	if err := errors.Join(bucket.CheckName(name), ctx.Err()); err != nil {
		return nil, fmt.Errorf("open object: %w", err)
	}
	info, err := r.Store.Stat(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("open object %s: %w", name, err)
	}
	return &directObject{ctx: context.WithoutCancel(ctx), store: r.Store, name: name, size: info.Size}, nil
}

// directBytes is how much a directObject fetches at once.
const directBytes = 4 << 20

// directObject reads in large steps, because its readers go from the start to the end.
type directObject struct {
	ctx   context.Context // It never ends, but may come from bucket.WithFailFast.
	store Store
	name  string
	size  int64

	mu   sync.Mutex // Guards what follows.
	from int64      // Where buf begins.
	buf  []byte
}

func (o *directObject) Size() int64 { return o.size }

func (o *directObject) Close() error { return nil }

// ReadAt implements bucket.Object.
func (o *directObject) ReadAt(p []byte, off int64) (n int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for n < len(p) {
		at := off + int64(n)
		if at >= o.size {
			return n, io.EOF
		}
		if at < o.from || at >= o.from+int64(len(o.buf)) {
			if o.buf = o.buf[:0]; cap(o.buf) == 0 {
				o.buf = make([]byte, 0, min(directBytes, o.size))
			}
			buf := o.buf[:min(int64(cap(o.buf)), o.size-at)]
			size, err := o.store.Get(o.ctx, o.name, buf, at)
			if err == nil && size != o.size {
				err = series.Errorf(series.ErrCorrupt, "size is %d bytes, expected %d", size, o.size)
			}
			if err != nil {
				return n, fmt.Errorf("read object %s: %w", o.name, err)
			}
			o.from, o.buf = at, buf
		}
		n += copy(p[n:], o.buf[at-o.from:])
	}
	return n, nil
}

const (
	// mostAhead is how many requests for chunks that nobody asked for yet run at once.
	mostAhead = 8
	// A reader for whom so many chunks were fetched at once is taken to go on further. Less would
	// fetch for questions about a single series what they never read.
	steady = 4
)

// readAhead bounds what is fetched before somebody asks for it.
type readAhead struct {
	slots   chan struct{}
	running sync.WaitGroup
}

func newReadAhead() *readAhead {
	return &readAhead{slots: make(chan struct{}, mostAhead)}
}

// goesOn returns how many chunks were fetched at once before one of first to last, where
// a reader who goes on arrives; 0: none.
func (e *entry) goesOn(first, last int) (window int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := first; i <= last && len(e.streams) > 0; i++ {
		window = max(window, e.streams[i])
		delete(e.streams, i)
	}
	return window
}

// next makes a flight of the first chunks from on that are missing, twice as many as
// window; nil if there are none close by. Who reads its first chunk goes on.
func (e *entry) next(from, window int) *flight {
	e.mu.Lock()
	defer e.mu.Unlock()
	first := from
	for first < len(e.states) && first < from+mostChunks && (e.states[first] != missing || e.flights[first] != nil) {
		first++
	}
	if first == len(e.states) || first == from+mostChunks {
		return nil
	}
	f := e.flyLocked(first, 2*window)
	n := (len(f.data) + chunkBytes - 1) / chunkBytes
	delete(e.streams, first+n)
	e.streams[first] = n
	return f
}

// flyLocked makes a flight for at most want chunks from first on, which is missing.
func (e *entry) flyLocked(first, want int) *flight {
	want = min(want, mostChunks, len(e.states)-first)
	f := &flight{first: first, done: make(chan struct{})}
	to := first
	for ; to < first+want && e.states[to] == missing && e.flights[to] == nil; to++ {
		e.flights[to] = f
	}
	from, _ := e.chunk(first)
	_, end := e.chunk(to - 1)
	f.data = make([]byte, end-from)
	if len(e.streams) > 64 {
		clear(e.streams)
	}
	e.streams[to] = to - first
	return f
}

type metrics struct {
	hits, fetched, damaged, failures, evictions prometheus.Counter
}

func newMetrics(f instrument.Factory) *metrics {
	return &metrics{
		hits:      f.Counter("hit_bytes_total", "Total bytes read from the local cache."),
		fetched:   f.Counter("fetched_bytes_total", "Total bytes fetched from the object store on cache misses."),
		damaged:   f.Counter("damaged_chunks_total", "Total number of corrupt chunks found in the local cache. Corrupt chunks are fetched again."),
		failures:  f.Counter("failures_total", "Total number of failed writes to the local cache, for example because the disk is full."),
		evictions: f.Counter("evictions_total", "Total number of objects evicted from the local cache."),
	}
}
