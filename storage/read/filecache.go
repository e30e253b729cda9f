package read

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// FileCache keeps recently used files open, and caches parts of their indexes and their pages. Descriptors are not its concern:
// a bucket.Limited below it closes those of files that are open here, and opens them again when they are read.
type FileCache struct {
	// OnCorrupt, if it is set before the first read, receives each error that a corrupt or missing file causes.
	OnCorrupt func(error)

	bucket  bucket.Bucket
	remote  bucket.Remote // nil for a directory.
	indexes *block.IndexCache

	mu     sync.Mutex // Guards what follows and OpenFile's users, element and size.
	limit  int64
	pages  *block.Cache // nil: there is none.
	open   map[string]*OpenFile
	recent *list.List // Of *OpenFile, the most recently used first.
	bytes  int64
	opened int64 // Counts files opened.

	// Of the last Keep: the version of the catalog, and opened.
	keptVersion, keptOpened int64
}

const (
	// openFilesShare is the fraction of the index cache's size that is set aside for open files.
	openFilesShare = 16
	// openFileBytes is the memory of an open file of samples.
	openFileBytes = 512
)

// NewFileCache returns a cache of at most limit bytes of indexes and, if pageBytes is
// not 0, of decoded pages beside them.
func NewFileCache(b bucket.Bucket, limit, pageBytes int64) *FileCache {
	f := &FileCache{bucket: b, remote: b.Remote(), indexes: block.NewIndexCache(0), open: map[string]*OpenFile{}, recent: list.New()}
	f.Resize(limit, pageBytes)
	return f
}

// Resize changes the bounds of NewFileCache. Files that are open when the cache of pages is
// turned on use it when they are opened again.
func (f *FileCache) Resize(limit, pageBytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.limit = limit / openFilesShare
	f.indexes.Resize(limit - f.limit)
	f.evictLocked()
	switch {
	case f.pages != nil:
		f.pages.Resize(pageBytes)
	case pageBytes > 0:
		f.pages = block.NewCache(pageBytes)
	}
}

// Acquire opens a file or finds it open. The caller releases it.
func (f *FileCache) Acquire(ctx context.Context, file *manifest.File) (*OpenFile, error) {
	f.mu.Lock()
	o := f.open[file.ID]
	first := o == nil
	if first {
		o = &OpenFile{Entry: file, ready: make(chan struct{})}
		f.open[file.ID] = o
		o.element = f.recent.PushFront(o)
		f.opened++
	}
	o.users++
	f.recent.MoveToFront(o.element)
	f.mu.Unlock()
	if first {
		f.load(o)
	}
	select {
	case <-o.ready:
	case <-ctx.Done():
		f.Release(o)
		return nil, ctx.Err()
	}
	if o.err != nil {
		err := o.err
		f.Release(o)
		return nil, err
	}
	return o, nil
}

// load opens the file for all who wait for it. It does not use the first
// caller's context: the others would fail with it.
func (f *FileCache) load(o *OpenFile) {
	defer close(o.ready)
	defer f.settle(o) // Also after a panic.
	o.err = errNotLoaded
	o.object, o.err = f.object(context.Background(), o.Entry)
}

var errNotLoaded = errors.New("panic while opening the file")

// settle counts a file that was loaded, or drops it if that went wrong.
func (f *FileCache) settle(o *OpenFile) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if o.err != nil { // The next query tries again.
		f.removeLocked(o)
		return
	}
	e, size := o.Entry, int64(openFileBytes)
	if e.Kind.Resolution() > 0 {
		o.Aggregates = block.OpenCachedAggregates(o.object, e.Size, e.Name, e.Size-e.Tail, e.TailCRC, f.indexes, f.pages)
		o.File, size = &o.Aggregates.File, size+block.AggregateReaderBytes
	} else {
		o.Reader = block.OpenCached(o.object, e.Size, e.Name, e.Size-e.Tail, e.TailCRC, f.indexes, f.pages)
		o.File = &o.Reader.File
	}
	if o.element != nil { // Not dropped meanwhile.
		o.size = size
		f.bytes += o.size
	}
	f.evictLocked()
}

// reportCorrupt returns err, after passing it to OnCorrupt if it is about a corrupt or missing file.
func (f *FileCache) reportCorrupt(err error) error {
	if f.OnCorrupt != nil && errors.Is(err, series.ErrCorrupt) {
		f.OnCorrupt(err)
	}
	return err
}

// Stats returns the number of open files and the bytes of their indexes.
func (f *FileCache) Stats() (open int, bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.open), f.bytes + f.indexes.Bytes()
}

// PageBytes returns the size of the cached pages.
func (f *FileCache) PageBytes() int64 {
	if pages := f.pageCache(); pages != nil {
		return pages.Stats().Bytes
	}
	return 0
}

// DropIdlePages removes the cached pages that were last used before cutoff.
func (f *FileCache) DropIdlePages(cutoff time.Time) {
	if pages := f.pageCache(); pages != nil {
		pages.DropIdle(cutoff)
	}
}

func (f *FileCache) pageCache() *block.Cache {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.pages
}

// Samples returns the reader of a file with samples. The caller calls release
// once, after its last use of the reader.
func (f *FileCache) Samples(ctx context.Context, file *manifest.File) (_ *block.Reader, release func(), err error) {
	if file.Kind != manifest.Samples {
		return nil, nil, series.Errorf(series.ErrInvalid, "open file %s: unexpected file kind %s", file.Name, file.Kind)
	}
	o, err := f.Acquire(ctx, file)
	if err != nil {
		return nil, nil, err
	}
	return o.Reader, func() { f.Release(o) }, nil
}

// AggregatesOf is Samples for a file of aggregates.
func (f *FileCache) AggregatesOf(ctx context.Context, file *manifest.File) (_ *block.AggregateReader, release func(), err error) {
	if file.Kind.Resolution() == 0 {
		return nil, nil, series.Errorf(series.ErrInvalid, "open file %s: unexpected file kind %s", file.Name, file.Kind)
	}
	o, err := f.Acquire(ctx, file)
	if err != nil {
		return nil, nil, err
	}
	return o.Aggregates, func() { f.Release(o) }, nil
}

// object opens the object of a file and checks its size.
func (f *FileCache) object(ctx context.Context, file *manifest.File) (bucket.Object, error) {
	o, err := bucket.OpenSized(ctx, f.bucket, file.Name, file.Size)
	switch {
	case errors.Is(err, bucket.ErrNotFound):
		return nil, series.Errorf(series.ErrCorrupt, "file %s is listed in the catalog but missing from the bucket", file.Name)
	case err != nil:
		return nil, fmt.Errorf("open file %s: %w", file.Name, err)
	case o.Size() != file.Size:
		size := o.Size()
		return nil, errors.Join(series.Errorf(series.ErrCorrupt, "file %s is corrupt: size is %d bytes, but the catalog records %d", file.Name, size, file.Size), o.Close())
	}
	return o, nil
}

// Release ends the use of a file that Acquire returned.
func (f *FileCache) Release(o *OpenFile) {
	f.mu.Lock()
	defer f.mu.Unlock()
	o.users--
	if o.users > 0 {
		return
	}
	if o.element == nil {
		o.close() // It was pushed out while in use.
		return
	}
	f.evictLocked()
}

// evictLocked closes files that nobody uses, the least recently used first,
// until the rest fits.
func (f *FileCache) evictLocked() {
	for e := f.recent.Back(); e != nil && f.bytes > f.limit; {
		o := e.Value.(*OpenFile)
		e = e.Prev()
		if o.users == 0 {
			f.removeLocked(o)
			o.close()
		}
	}
}

func (f *FileCache) removeLocked(o *OpenFile) {
	if o.element == nil {
		return
	}
	f.recent.Remove(o.element)
	o.element = nil
	if f.open[o.Entry.ID] == o {
		delete(f.open, o.Entry.ID)
	}
	f.bytes -= o.size
	o.size = 0
}

// Keep drops the files that are not live in the catalog any more, so that the
// disk gives back the space of those whose objects are deleted. What is in use is
// closed by its last release. Decoded pages of them are left to age.
func (f *FileCache) Keep(live *manifest.Snapshot) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.open) == 0 || f.keptVersion == live.Version() && f.keptOpened == f.opened {
		return // A query with an older snapshot may have opened one since.
	}
	f.keptVersion, f.keptOpened = live.Version(), f.opened
	unlisted := maps.Clone(f.open)
	for file := range live.All() {
		delete(unlisted, file.ID)
	}
	names := map[string]bool{}
	for _, o := range unlisted {
		names[o.Entry.Name] = true
		f.removeLocked(o)
		if o.users == 0 {
			o.close()
		}
	}
	if len(names) > 0 {
		f.indexes.Drop(names)
	}
}

// Close closes what nobody uses; what is in use is closed by its last release.
func (f *FileCache) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for e := f.recent.Front(); e != nil; {
		o := e.Value.(*OpenFile)
		e = e.Next()
		f.removeLocked(o)
		if o.users == 0 {
			o.close()
		}
	}
	return nil
}

// OpenFile is one open file. What it points to belongs to the cache; it may be used until
// it is released.
type OpenFile struct {
	Entry       *manifest.File
	ready       chan struct{} // Closed when what follows is set.
	err         error
	object      bucket.Object
	*block.File                        // The index of one of the two below.
	Reader      *block.Reader          // nil if the file is of aggregates …
	Aggregates  *block.AggregateReader // … and this, if it is not.

	users   int
	element *list.Element // nil: not in the cache any more.
	size    int64         // As counted in FileCache.bytes.
}

// OpenObject reads the root of the index of an object that is open. It is not in any cache: the
// object stays the caller's.
func OpenObject(o bucket.Object, file *manifest.File) (*OpenFile, error) {
	f := &OpenFile{Entry: file, object: o}
	var err error
	if file.Kind.Resolution() > 0 {
		if f.Aggregates, err = block.OpenAggregates(o, file.Size, file.Name, file.Size-file.Tail, file.TailCRC); err == nil {
			f.File = &f.Aggregates.File
		}
	} else if f.Reader, err = block.Open(o, file.Size, file.Name, file.Size-file.Tail, file.TailCRC); err == nil {
		f.File = &f.Reader.File
	}
	return f, err
}

// close lets go of the object. An error of closing a file that was only read
// says nothing about its bytes, which are checksummed.
func (o *OpenFile) close() {
	if o.object != nil {
		_ = o.object.Close()
	}
}
