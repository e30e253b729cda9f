package cache

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
	"herringbone/internal/lru"
	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// disk is the directory with the copies. Each object has a file of its bytes, with
// holes where chunks are missing, and one of their checksums.
type disk struct {
	dir     string
	temps   atomic.Uint64
	metrics *metrics
	failing atomic.Bool // The last bytes that came could not be kept.

	mu      sync.Mutex // Guards what follows.
	limit   int64
	entries lru.Cache[string, *entry] // By the name of their files, with the bytes that the files hold.

	pins         map[string]int // How often each object is pinned, by the name of its files.
	pinnedBytes  int64          // The full size of these objects.
	pinnedStored int64          // How much of that is in the directory.

	derived      map[string]map[*entry]bool // The entries from PutDerived, by their source.
	derivedOrder lru.Cache[string, *entry]  // The same entries.
	maxDerived   int
}

const (
	dataSuffix = ".data"
	sumsSuffix = ".sums"
	newDir     = "new" // Files of objects that are being written.
)

// newDisk does not touch the directory.
func newDisk(dir string, limit int64, reg prometheus.Registerer) *disk {
	d := &disk{dir: dir, limit: limit, pins: map[string]int{}, derived: map[string]map[*entry]bool{}, maxDerived: maxDerived}
	f := instrument.New(reg, "herringbone_object_cache_")
	d.metrics = newMetrics(f)
	d.measure(f)
	return d
}

func openDisk(dir string, limit int64, reg prometheus.Registerer) (*disk, error) {
	d := newDisk(dir, limit, reg)
	if err := os.RemoveAll(filepath.Join(dir, newDir)); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Join(dir, newDir), 0o755); err != nil {
		return nil, err
	}
	return d, d.scan()
}

// measure registers the metrics whose values are asked for at each scrape.
func (d *disk) measure(f instrument.Factory) {
	locked := func(value func() int64) func() float64 {
		return func() float64 {
			d.mu.Lock()
			defer d.mu.Unlock()
			return float64(value())
		}
	}
	f.GaugeFunc("bytes", "Size of the data in the local cache.", locked(d.entries.Bytes))
	f.GaugeFunc("limit_bytes", "Maximum size of the local cache.", locked(func() int64 { return d.limit }))
	f.GaugeFunc("objects", "Number of objects that are fully or partly in the local cache.", locked(func() int64 { return int64(d.entries.Len()) }))
}

// fileName is what an object's files are called, without suffix: object names may be
// longer than those of files.
func fileName(object string) string {
	sum := sha256.Sum256([]byte(object))
	return hex.EncodeToString(sum[:16])
}

func (d *disk) path(file, suffix string) string {
	return filepath.Join(d.dir, file[:2], file+suffix)
}

// scan finds the entries that an earlier process left. Their chunks are looked at when
// they are asked for.
func (d *disk) scan() error {
	type found struct {
		*entry
		bytes int64
		used  time.Time
	}
	var all []found
	err := filepath.WalkDir(d.dir, func(path string, f fs.DirEntry, err error) error {
		file, isSums := strings.CutSuffix(filepath.Base(path), sumsSuffix)
		if data, isData := strings.CutSuffix(path, dataSuffix); err == nil && isData && !exists(data+sumsSuffix) {
			return os.Remove(path) // Nobody could tell what is in it.
		}
		if err != nil || !isSums || len(file) < 2 {
			return err
		}
		info, err := f.Info()
		if err != nil {
			return err
		}
		e, bytes, err := readEntry(file, path)
		if err != nil {
			d.remove(file)
			return nil
		}
		all = append(all, found{e, bytes, info.ModTime()})
		return nil
	})
	if err != nil {
		return err
	}
	slices.SortFunc(all, func(a, b found) int { return cmp.Or(a.used.Compare(b.used), strings.Compare(a.file, b.file)) })
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range all {
		d.entries.Put(f.file, f.entry, f.bytes)
	}
	d.evictLocked(d.limit)
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// entry returns the entry of an object of that size, and makes it if there is none.
func (d *disk) entry(object string, size int64) *entry {
	file := fileName(object)
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.entries.Get(file)
	if e != nil && e.size == size {
		return e
	}
	if e != nil {
		d.dropLocked(e)
	}
	e = newEntry(file, size)
	d.addLocked(e, 0)
	return e
}

func (d *disk) addLocked(e *entry, bytes int64) {
	d.entries.Put(e.file, e, bytes)
	d.countPinnedLocked(e, bytes)
	d.evictLocked(d.capacityLocked())
}

// grew counts bytes that were added to e, and makes space for them.
func (d *disk) grew(e *entry, bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch d.entries.Peek(e.file) {
	case e:
		d.entries.Grow(e.file, bytes)
		d.countPinnedLocked(e, bytes)
		d.evictLocked(d.capacityLocked())
	case nil: // Its files were removed meanwhile, and perhaps made again.
		d.remove(e.file)
	default: // The files now belong to a newer entry.
	}
}

// evictLocked removes the entries that were not used for longest until the rest fits in limit bytes.
// Pinned ones stay, and so does the last used one: somebody reads it.
func (d *disk) evictLocked(limit int64) { d.evictAllButLocked(1, limit) }

// evictAllButLocked is evictLocked, but spares a given number of the most recently used entries.
func (d *disk) evictAllButLocked(newest int, limit int64) {
	left := d.entries.Len()
	for e := range d.entries.OldestFirst() {
		if d.entries.Bytes() <= limit || left == newest {
			return
		}
		left--
		if d.pins[e.file] == 0 {
			d.metrics.evictions.Inc()
			d.dropLocked(e)
		}
	}
}

// makeSpace removes entries that were not used for longest, of n bytes or a little more,
// because the disk is full. It spares a given number of the newest, and reports whether it removed any.
func (d *disk) makeSpace(n int64, newest int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.entries.Bytes()
	d.evictAllButLocked(newest, before-n)
	return d.entries.Bytes() < before
}

// drop forgets an object and removes its files. Readers that have them open can go on.
func (d *disk) drop(object string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if e := d.entries.Peek(fileName(object)); e != nil {
		d.dropLocked(e)
	}
	for e := range d.derived[fileName(object)] {
		d.dropLocked(e)
	}
}

// forget drops e unless another entry has taken its place.
func (d *disk) forget(e *entry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.entries.Peek(e.file) == e {
		d.dropLocked(e)
	}
}

func (d *disk) dropLocked(e *entry) {
	e.epoch.Add(1)
	d.unlistDerivedLocked(e)
	d.countPinnedLocked(e, -d.entries.Size(e.file))
	d.entries.Remove(e.file)
	d.remove(e.file)
}

// remove removes files. One that cannot be removed is found by the next scan.
func (d *disk) remove(file string) {
	_ = os.Remove(d.path(file, sumsSuffix))
	_ = os.Remove(d.path(file, dataSuffix))
}

// temp makes a file for a new object.
func (d *disk) temp() (*os.File, error) {
	name := filepath.Join(d.dir, newDir, fmt.Sprint(d.temps.Add(1)))
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, fs.ErrNotExist) { // The directory was removed, or is that of Uncached, which may be among other users' files.
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			return nil, err
		}
		return os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	}
	return f, err
}

const chunkBytes = bucket.ChunkBytes

// state is what is known of a chunk.
type state uint8

const (
	missing state = iota
	stored        // By an earlier process: its checksum is not compared yet.
	checked
)

// entry is what the directory holds of one object.
type entry struct {
	file string
	size int64 // Of the object, bytes.

	// Only for an entry from PutDerived, which has no chunks.
	source      string // The file name of the object that it was computed from.
	description any

	files sync.Mutex // Held while the files are written.
	// epoch changes before other files take the place of those that were: a reader that
	// finds it changed may have read their holes.
	epoch atomic.Int64

	mu      sync.Mutex // Guards what follows.
	states  []state
	sums    []uint32
	flights map[int]*flight // By chunk.
	streams map[int]int     // How many chunks to fetch at once where a reader goes on, by chunk.
}

func newEntry(file string, size int64) *entry {
	n := int((size + chunkBytes - 1) / chunkBytes)
	return &entry{file: file, size: size, states: make([]state, n), sums: make([]uint32, n), flights: map[int]*flight{}, streams: map[int]int{}}
}

// mostChunks is how many are fetched in one request.
const mostChunks = 2 << 20 / chunkBytes

// flight is a request for chunks that are next to each other.
type flight struct {
	first int
	done  chan struct{} // Closed when what follows is set.
	data  []byte
	err   error
	kept  error // Why they are not in the directory.
}

// chunk returns the bytes of the object that a chunk holds.
func (e *entry) chunk(i int) (from, to int64) {
	from = int64(i) * chunkBytes
	return from, min(from+chunkBytes, e.size)
}

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	sumsMagic  = []byte("hbsums1\n")
)

// The file of checksums: a head of the magic number and the object's size, then a
// record of number and checksum for each chunk that was written; the last one counts.
const (
	sumsHead   = 16
	sumsRecord = 8
)

// readEntry reads the file of checksums at path. It also returns the size of the chunks that are stored.
func readEntry(file, path string) (*entry, int64, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, 0, err
	}
	if len(b) < sumsHead || string(b[:len(sumsMagic)]) != string(sumsMagic) {
		return nil, 0, errors.New("invalid checksum file")
	}
	size := int64(binary.LittleEndian.Uint64(b[len(sumsMagic):]))
	if size < 0 || size > 1<<44 {
		return nil, 0, fmt.Errorf("invalid object size: %d bytes", size)
	}
	e := newEntry(file, size)
	var bytes int64
	for b = b[sumsHead:]; len(b) >= sumsRecord; b = b[sumsRecord:] {
		i := int(binary.LittleEndian.Uint32(b))
		if i >= len(e.states) {
			continue // A record that was cut off; what it was of is fetched anew.
		}
		if e.states[i] == missing {
			from, to := e.chunk(i)
			bytes += to - from
		}
		e.states[i], e.sums[i] = stored, binary.LittleEndian.Uint32(b[4:])
	}
	return e, bytes, nil
}

// appendSums writes records of chunks from first on, after a head if the file is new.
func appendSums(path string, size int64, first int, sums []uint32) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	var b []byte
	if info.Size() == 0 {
		b = binary.LittleEndian.AppendUint64(append(b, sumsMagic...), uint64(size))
	}
	for i, sum := range sums {
		b = binary.LittleEndian.AppendUint32(b, uint32(first+i))
		b = binary.LittleEndian.AppendUint32(b, sum)
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Close())
}

// Store is what the objects are in; objectstore.Store is one.
type Store interface {
	// Put makes an object of size bytes, unless there is one: bucket.ErrExists.
	Put(ctx context.Context, name string, content io.ReaderAt, size int64) error
	// Get fills p from offset off on, and returns the size of the whole object.
	Get(ctx context.Context, name string, p []byte, off int64) (size int64, err error)
	Stat(ctx context.Context, name string) (bucket.Info, error)
	Delete(ctx context.Context, name string) error
	List(ctx context.Context, prefix string, fn func(bucket.Info) error) error
	// Concurrency is the number of requests that run at the same time. Others wait.
	Concurrency() int
}

// copies are objects of a store and what the directory holds of them.
type copies struct {
	store Store
	disk  *disk
	ahead *readAhead
	// fetches has a slot for each running request of object.Fetch.
	fetches chan struct{}
}

// read reads some of p: what is in the directory, or comes in one request.
func (c *copies) read(ctx context.Context, name string, e *entry, p []byte, off int64) (n int, fetched int64, err error) {
	first, last := int(off/chunkBytes), int((off+int64(len(p))-1)/chunkBytes)
	epoch := e.epoch.Load()
	// What cannot be kept would be fetched again for the next reader.
	streams := !c.disk.failing.Load()
	there, f, mine := e.plan(first, last, streams)
	if streams {
		c.readOn(name, e, first, last)
	}
	if f == nil {
		_, end := e.chunk(there)
		p = p[:min(int64(len(p)), end-off)]
		if !c.disk.read(e, epoch, p, off, first, there) {
			c.disk.lose(e, first, there)
			return 0, 0, nil // The next call fetches them.
		}
		c.disk.metrics.hits.Add(float64(len(p)))
		return len(p), 0, nil
	}
	if mine {
		c.fetch(ctx, name, e, f)
		fetched = int64(len(f.data))
	}
	series.YieldTurn(ctx)
	<-f.done
	if f.err != nil {
		return 0, fetched, f.err
	}
	return copy(p, f.data[off-int64(f.first)*chunkBytes:]), fetched, nil
}

// plan says how to get the chunk first. Either it is in the directory, with those up to
// there, or f brings it; if mine, the caller must fetch f. streams allows f to go beyond
// last if readers read on.
func (e *entry) plan(first, last int, streams bool) (there int, f *flight, mine bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.states[first] != missing {
		for there = first; there < last && e.states[there+1] != missing; {
			there++
		}
		return there, nil, false
	}
	if f := e.flights[first]; f != nil {
		return 0, f, false
	}
	want := last - first + 1
	if window, ok := e.streams[first]; ok && streams {
		want = max(want, 2*window)
	}
	return 0, e.flyLocked(first, want), true
}

// readOn fetches what comes after the chunks first to last, in the background, if they are
// read by somebody who reads on and on. If too much is being fetched it does nothing.
func (c *copies) readOn(name string, e *entry, first, last int) {
	window := e.goesOn(first, last)
	if window < steady {
		return
	}
	select {
	case c.ahead.slots <- struct{}{}:
	default:
		return
	}
	f := e.next(last+1, window)
	if f == nil {
		<-c.ahead.slots
		return
	}
	c.ahead.running.Go(func() {
		defer func() { <-c.ahead.slots }()
		// Who asks for these chunks meanwhile waits for f and gets its error.
		c.fetch(context.Background(), name, e, f)
	})
}

// fetch asks the store for f and keeps what comes.
func (c *copies) fetch(ctx context.Context, name string, e *entry, f *flight) {
	defer close(f.done)
	series.YieldTurn(ctx)
	size, err := c.store.Get(ctx, name, f.data, int64(f.first)*chunkBytes)
	if err == nil && size != e.size {
		err = series.Errorf(series.ErrCorrupt, "cached copy is corrupt: size is %d bytes, expected %d", size, e.size)
	}
	if f.err = err; err == nil {
		c.disk.metrics.fetched.Add(float64(len(f.data)))
		f.kept = c.disk.keep(e, f.first, f.data)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := f.first; e.flights[i] == f; i++ {
		delete(e.flights, i)
	}
}

// keep writes chunks of e from first on, which b holds whole.
func (d *disk) keep(e *entry, first int, b []byte) error {
	var sums []uint32
	for rest := b; len(rest) > 0; rest = rest[min(chunkBytes, len(rest)):] {
		sums = append(sums, crc32.Checksum(rest[:min(chunkBytes, len(rest))], castagnoli))
	}
	e.files.Lock()
	defer e.files.Unlock()
	err := d.store(e, first, b, sums)
	if errors.Is(err, syscall.ENOSPC) && d.makeSpace(int64(len(b)), 1) {
		err = d.store(e, first, b, sums)
	}
	d.failing.Store(err != nil)
	if err != nil {
		d.metrics.failures.Inc()
		return err
	}
	d.grew(e, e.have(first, sums))
	return nil
}

func (d *disk) store(e *entry, first int, b []byte, sums []uint32) error {
	if err := d.write(e, first, b); err != nil {
		return err
	}
	return appendSums(d.path(e.file, sumsSuffix), e.size, first, sums)
}

func (d *disk) write(e *entry, first int, b []byte) error {
	path := d.path(e.file, dataSuffix)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		// If there was a file before, the new one has holes where it had chunks.
		e.epoch.Add(1)
		d.lose(e, 0, len(e.states)-1)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		f, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	}
	if err != nil {
		return err
	}
	from, _ := e.chunk(first)
	_, err = f.WriteAt(b, from)
	return errors.Join(err, f.Close())
}

// have notes that chunks from first on are there, and returns how many bytes of them
// are new.
func (e *entry) have(first int, sums []uint32) (added int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i, sum := range sums {
		if from, to := e.chunk(first + i); e.states[first+i] == missing {
			added += to - from
		}
		e.states[first+i], e.sums[first+i] = checked, sum
	}
	return added
}

// adopt makes the file at path the copy of an object, whose chunks have the given
// checksums. Nothing is lost if that fails.
func (d *disk) adopt(object, path string, size int64, sums []uint32) {
	d.drop(object)
	e := newEntry(fileName(object), size)
	to := d.path(e.file, dataSuffix)
	err := os.MkdirAll(filepath.Dir(to), 0o755)
	if err == nil {
		err = os.Rename(path, to)
	}
	if err == nil {
		err = appendSums(d.path(e.file, sumsSuffix), size, 0, sums)
	}
	if err != nil {
		d.metrics.failures.Inc()
		d.remove(e.file)
		_ = os.Remove(path) // Or the next start does.
		return
	}
	bytes := e.have(0, sums)
	d.mu.Lock()
	defer d.mu.Unlock()
	if other := d.entries.Peek(e.file); other != nil { // Somebody read the object meanwhile.
		d.dropLocked(other)
		return
	}
	d.addLocked(e, bytes)
}

// read fills p from offset off of the object's copy, whose chunks first to last are
// there, and reports whether their bytes are those that were written. epoch is that of
// the time when they were there.
func (d *disk) read(e *entry, epoch int64, p []byte, off int64, first, last int) bool {
	f, err := os.Open(d.path(e.file, dataSuffix))
	if err != nil {
		return false
	}
	defer f.Close() // Only read.
	var buf []byte
	for i := first; i <= last; i++ {
		if e.isChecked(i) {
			continue
		}
		from, to := e.chunk(i)
		if buf == nil {
			buf = make([]byte, chunkBytes)
		}
		if _, err := f.ReadAt(buf[:to-from], from); err != nil || !e.check(i, crc32.Checksum(buf[:to-from], castagnoli)) {
			return false
		}
	}
	_, err = f.ReadAt(p, off)
	return err == nil && e.epoch.Load() == epoch
}

func (e *entry) isChecked(i int) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.states[i] == checked
}

func (e *entry) check(i int, sum uint32) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.sums[i] != sum {
		return false
	}
	e.states[i] = checked
	return true
}

// lose makes chunks missing, so that they are fetched anew.
func (d *disk) lose(e *entry, first, last int) {
	var bytes int64
	e.mu.Lock()
	for i := first; i <= last; i++ {
		if e.states[i] != missing {
			from, to := e.chunk(i)
			bytes += to - from
			e.states[i] = missing
		}
	}
	e.mu.Unlock()
	if bytes > 0 {
		d.metrics.damaged.Inc()
		d.grew(e, -bytes)
	}
}
