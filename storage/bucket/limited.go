package bucket

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
	"herringbone/storage/series"
)

// Limited is a Bucket that keeps at most a number of its objects' descriptors
// open, however many objects are. An object whose descriptor was closed to make
// space for another's opens it again when it is read; that is right because an
// object never changes, and its name is never used twice.
//
// Life story of a descriptor: it is opened by Open, so that a missing object is
// noticed there, is in use during each ReadAt, and is idle between two. When
// another is needed and the limit is reached, the one that is idle for longest is
// closed; if none is idle, the reader waits for one, which takes no longer than
// somebody's read.
//
// Concurrency: as Bucket. A reader never waits for a descriptor while it holds
// one, so readers cannot block each other for ever.
//
// Errors: those of the Bucket below, which a ReadAt may return as well. When the
// process or the system has no descriptor left although the limit is not reached,
// idle ones are closed before it is tried again.
type Limited struct {
	Bucket
	limit   int
	metrics *limitedMetrics

	mu   sync.Mutex // Guards what follows and what limitedObject names.
	some sync.Cond  // Broadcast when a descriptor is opened, closed or not in use any more.
	open int        // Descriptors, with those that are being opened.
	idle *list.List // Of *limitedObject that are open and not in use, most recently used first.
}

// limitedMetrics count what a Limited does.
type limitedMetrics struct{ opens, evictions, waits atomic.Int64 }

// NewLimited returns b with at most limit descriptors of its objects open, at
// least 1.
func NewLimited(b Bucket, limit int) *Limited {
	l := &Limited{Bucket: b, limit: max(limit, 1), metrics: &limitedMetrics{}, idle: list.New()}
	l.some.L = &l.mu
	return l
}

// Limit is the number of descriptors that may be open.
func (l *Limited) Limit() int { return l.limit }

// OpenDescriptors is how many are open now.
func (l *Limited) OpenDescriptors() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open
}

// limitedObject is an open object, with a descriptor or without.
type limitedObject struct {
	bucket *Limited
	name   string
	size   int64

	// Guarded by Limited.mu.
	object  Object // nil: it has no descriptor now.
	users   int    // Reads that use object.
	opening bool
	closed  bool
	element *list.Element // In Limited.idle.
}

// Open implements Bucket.
func (l *Limited) Open(ctx context.Context, name string) (Object, error) {
	o := &limitedObject{bucket: l, name: name, size: -1}
	if _, err := l.acquire(ctx, o); err != nil {
		return nil, err
	}
	l.release(o)
	return o, nil
}

func (o *limitedObject) Size() int64 { return o.size }

// ReadAt implements Object. It opens the object again if it has to.
func (o *limitedObject) ReadAt(p []byte, off int64) (int, error) {
	object, err := o.bucket.acquire(context.Background(), o)
	if err != nil {
		return 0, err
	}
	defer o.bucket.release(o)
	return object.ReadAt(p, off)
}

// Close implements Object.
func (o *limitedObject) Close() error {
	l := o.bucket
	l.mu.Lock()
	defer l.mu.Unlock()
	o.closed = true
	if o.object == nil || o.users > 0 {
		return nil // Its last reader closes it.
	}
	return l.closeLocked(o)
}

// acquire returns o's object for one use, which release ends.
func (l *Limited) acquire(ctx context.Context, o *limitedObject) (Object, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		switch {
		case o.closed:
			return nil, fmt.Errorf("read object %s: %w", o.name, fs.ErrClosed)
		case o.object != nil:
			o.users++
			l.busyLocked(o)
			return o.object, nil
		case !o.opening && l.spaceLocked():
			if err := l.openLocked(ctx, o); err != nil {
				return nil, err
			}
		default:
			l.metrics.waits.Add(1)
			l.some.Wait()
		}
	}
}

// release ends a use.
func (l *Limited) release(o *limitedObject) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if o.users--; o.users > 0 {
		return
	}
	if o.closed {
		_ = l.closeLocked(o) // It was only read.
		return
	}
	o.element = l.idle.PushFront(o)
	l.some.Broadcast()
}

// spaceLocked reports whether one more descriptor may be opened, and closes one
// that is idle if that makes space.
func (l *Limited) spaceLocked() bool {
	if l.open >= l.limit {
		l.evictLocked(1)
	}
	return l.open < l.limit
}

// evictLocked closes up to n idle descriptors, and returns how many.
func (l *Limited) evictLocked(n int) (closed int) {
	for ; closed < n && l.idle.Len() > 0; closed++ {
		l.metrics.evictions.Add(1)
		_ = l.closeLocked(l.idle.Back().Value.(*limitedObject)) // It was only read.
	}
	return closed
}

func (l *Limited) busyLocked(o *limitedObject) {
	if o.element != nil {
		l.idle.Remove(o.element)
		o.element = nil
	}
}

func (l *Limited) closeLocked(o *limitedObject) error {
	l.busyLocked(o)
	err := o.object.Close()
	o.object = nil
	l.open--
	l.some.Broadcast()
	return err
}

// openLocked gives o a descriptor. The lock is let go of meanwhile.
func (l *Limited) openLocked(ctx context.Context, o *limitedObject) error {
	for {
		l.open++
		o.opening = true
		l.mu.Unlock()
		object, err := l.Bucket.Open(ctx, o.name)
		l.mu.Lock()
		o.opening = false
		if err == nil {
			err = o.checkSize(object)
		}
		if err == nil {
			l.metrics.opens.Add(1)
			o.object, o.size = object, object.Size()
			l.some.Broadcast()
			return nil
		}
		l.open--
		l.some.Broadcast()
		if !series.Exhausted(err) || l.evictLocked(max(1, l.idle.Len()/4)) == 0 {
			return err
		}
	}
}

// checkSize closes an object that has not the size it had when it was opened
// first.
func (o *limitedObject) checkSize(object Object) error {
	if o.size < 0 || object.Size() == o.size {
		return nil
	}
	size := object.Size()
	return errors.Join(series.Errorf(series.ErrCorrupt, "object %s is corrupt: size changed to %d bytes from %d", o.name, size, o.size), object.Close())
}

// Register shows the descriptors of l as metrics; use says what they are for and
// differs between the Limited of one registry. It is called at most once.
func (l *Limited) Register(reg prometheus.Registerer, use string) {
	f := instrument.New(reg, "herringbone_bucket_")
	labels := prometheus.Labels{"use": use}
	f.LabeledGaugeFunc("open_files", "Number of open file descriptors for objects.", labels, func() float64 { return float64(l.OpenDescriptors()) })
	f.LabeledGaugeFunc("open_files_limit", "Maximum number of open file descriptors for objects.", labels, func() float64 { return float64(l.limit) })
	count := func(n *atomic.Int64) func() float64 { return func() float64 { return float64(n.Load()) } }
	f.LabeledCounterFunc("file_opens_total", "Total number of file descriptors opened for objects.", labels, count(&l.metrics.opens))
	f.LabeledCounterFunc("file_evictions_total", "Total number of file descriptors closed to stay within the limit.", labels, count(&l.metrics.evictions))
	f.LabeledCounterFunc("file_waits_total", "Total number of times a reader waited because all file descriptors were in use.", labels, count(&l.metrics.waits))
}
