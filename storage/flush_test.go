package storage

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Another node may give back what it has of a generation while this one writes it to files:
// exemplars of days that nothing was known of are not in its way.
func TestExemplarsAreRestoredDuringAFlush(t *testing.T) {
	var restore func()
	in, _ := open(t, func(o *Options) {
		o.Now = func() time.Time { // A flush asks for it between any two things that it does.
			if restore != nil {
				restore()
			}
			return time.Now()
		}
	})
	at := time.Now().UnixMilli()
	_, err := in.Append(t.Context(), series.DefaultTenant, &series.Batch{
		Entries:   []series.Entry{{Key: series.AppendKeyLabel(nil, "__name__", "m"), Exemplars: 1}},
		Exemplars: []series.Exemplar{{T: at, V: 1}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := in.Freeze(); err != nil {
		t.Fatal(err)
	}
	m, day := in.frozen[0].Tenants()[0].All()[0], at
	restore = func() {
		day -= 24 * time.Hour.Milliseconds()
		m.AppendExemplars([]series.Exemplar{{T: day, V: 1}})
	}
	err = in.FlushFrozen(t.Context())
	restore = nil
	if err != nil {
		t.Fatal(err)
	}
	if day == at {
		t.Error("nothing was restored")
	}
	if list := in.catalog.Snapshot().Files(series.DefaultTenant, manifest.Exemplars, at, at); len(list) != 1 {
		t.Errorf("%d files have the exemplar that was there", len(list))
	}
}

// Before each flush, Run waits for compaction: a flush must not go on with what is frozen while
// it writes, which under steady writes never ends.
func TestFlushLeavesWhatIsFrozenMeanwhile(t *testing.T) {
	var freeze func()
	in, _ := open(t, func(o *Options) {
		o.Now = func() time.Time { // A flush asks for it between any two things that it does.
			if f := freeze; f != nil {
				freeze = nil
				f()
			}
			return time.Now()
		}
	})
	write(t, in, 10)
	if err := in.Freeze(); err != nil {
		t.Fatal(err)
	}
	write(t, in, 10)
	freeze = func() {
		if err := in.Freeze(); err != nil {
			t.Error(err)
		}
	}
	if err := in.FlushFrozen(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := in.catalog.Snapshot().MostFlushed(); n != 1 || len(in.frozen) != 1 {
		t.Errorf("%d generations are flushed and %d wait; want one each", n, len(in.frozen))
	}
}

// mergeFlushed takes the place of all flushed files, as compaction does.
func mergeFlushed(t *testing.T, in *Store, n int) {
	t.Helper()
	edit := manifest.Edit{Token: fmt.Sprintf("merged/%d", n)}
	for f := range in.catalog.Snapshot().All() {
		if f.Level == 0 {
			edit.Remove = append(edit.Remove, f.ID)
		}
	}
	if len(edit.Remove) == 0 {
		return
	}
	if _, err := in.catalog.Commit(context.Background(), edit); err != nil {
		t.Error(err)
	}
}

// With a compactor that begins only when a partition has as many files as it may have,
// none ever has more, every write is taken, and the time that flushes waited is
// counted.
func TestFlushesWaitForCompaction(t *testing.T) {
	const most = 6
	full := make(chan struct{}, 1)
	var in *Store
	greatest := 0 // Of Run alone until it has ended.
	in, _ = open(t, func(o *Options) {
		o.GenerationBytes, o.GenerationBytesPerSeries = 1<<16, 0
		o.MaxLevel0Files, o.AppendWait = most, time.Minute
		o.Behind = func() {
			n := in.catalog.Snapshot().MostFlushed()
			greatest = max(greatest, n)
			if n >= most {
				select {
				case full <- struct{}{}:
				default:
				}
			}
		}
	})
	ctx, cancel := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	loops.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			select {
			case <-ctx.Done():
			case <-full:
				mergeFlushed(t, in, n)
			}
		}
	})
	loops.Go(func() { _ = in.Run(ctx) })
	for range 40 {
		write(t, in, 300)
	}
	cancel()
	loops.Wait()
	if greatest = max(greatest, in.catalog.Snapshot().MostFlushed()); greatest != most {
		t.Errorf("a partition had %d files, the limit is %d", greatest, most)
	}
	if flushes := testutil.ToFloat64(in.metrics.flushes); flushes < 3*most {
		t.Fatalf("only %v flushes: the test proves little", flushes)
	}
	if testutil.ToFloat64(in.metrics.held) == 0 {
		t.Error("flushes did not wait, or it was not counted")
	}
}

// Where nobody merges, flushes go on after a while: writes are not refused for it.
func TestFlushesDoNotWaitForEver(t *testing.T) {
	in, _ := open(t, func(o *Options) {
		o.GenerationBytes, o.GenerationBytesPerSeries = 1<<16, 0
		o.MaxLevel0Files, o.AppendWait = 2, 100*time.Millisecond
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- in.Run(ctx) }()
	for in.catalog.Snapshot().MostFlushed() < 5 {
		if _, err := in.Append(t.Context(), series.DefaultTenant, samples(300)); err != nil && !errors.Is(err, series.ErrOverload) {
			t.Fatal(err) // The disk may take longer for a flush than a write waits here.
		}
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// closing is a bucket whose first new object is begun when the store is being closed.
type closing struct {
	bucket.Bucket
	once  sync.Once
	close func()
}

func (c *closing) Create(ctx context.Context, name string) (bucket.Writer, error) {
	c.once.Do(c.close)
	return c.Bucket.Create(ctx, name)
}

// A flush that is under way when the store is closed commits the log up to where it has
// flushed it, and not what came after.
func TestCloseDuringAFlush(t *testing.T) {
	in, _ := open(t, func(*Options) {})
	write(t, in, 1)
	if err := in.Freeze(); err != nil {
		t.Fatal(err)
	}
	write(t, in, 2)
	flushed, closed := in.frozen[0].seq, make(chan error, 1)
	in.bucket = &closing{Bucket: in.bucket, close: func() {
		go func() { closed <- in.Close() }()
		for range 50 { // Close must wait, which cannot be seen; if it does not, this is long enough.
			if _, err := in.View(); err != nil {
				return
			}
			time.Sleep(time.Millisecond)
		}
	}}
	if err := errors.Join(in.FlushFrozen(t.Context()), <-closed); err != nil {
		t.Fatal(err)
	}
	if done, err := in.catalog.WALPosition(t.Context(), in.opts.Node); err != nil || done != flushed {
		t.Errorf("the catalog holds the log up to segment %d (%v), %d was flushed", done, err, flushed)
	}
}
