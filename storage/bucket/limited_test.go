package bucket_test

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"herringbone/internal/fsys"
	"herringbone/internal/fsys/fsystest"
	"herringbone/storage/bucket"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

func TestLimitedDirectory(t *testing.T) {
	storagetest.RunBucket(t, func(t *testing.T) bucket.Bucket {
		return bucket.NewLimited(open(t, fsystest.NewCrash(), "/objects"), 1)
	})
}

// countingFS counts the descriptors that are open for reading, and fails to open
// beyond most, as the kernel does.
type countingFS struct {
	fsys.FS
	open, peak atomic.Int64
	most       atomic.Int64 // 0: any.
}

type countedFile struct {
	fsys.File
	of *countingFS
}

func (c *countingFS) Open(name string) (fsys.File, error) {
	n := c.open.Add(1)
	if most := c.most.Load(); most > 0 && n > most {
		c.open.Add(-1)
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
	}
	for peak := c.peak.Load(); n > peak && !c.peak.CompareAndSwap(peak, n); peak = c.peak.Load() {
	}
	f, err := c.FS.Open(name)
	if err != nil {
		c.open.Add(-1)
		return nil, err
	}
	return &countedFile{f, c}, nil
}

func (f *countedFile) Close() error {
	f.of.open.Add(-1)
	return f.File.Close()
}

// limited returns a bucket of n objects with this limit; object i holds its
// number.
func limited(t *testing.T, n, limit int) (*bucket.Limited, *countingFS) {
	files := &countingFS{FS: fsystest.NewCrash()}
	b := open(t, files, "/objects")
	for i := range n {
		storagetest.Put(t, b, fmt.Sprint("o/", i), fmt.Sprintf("%06d", i))
	}
	return bucket.NewLimited(b, limit), files
}

func openAll(t *testing.T, b bucket.Bucket, n int) []bucket.Object {
	t.Helper()
	var all []bucket.Object
	for i := range n {
		o, err := b.Open(t.Context(), fmt.Sprint("o/", i))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, o)
	}
	return all
}

func checkObject(o bucket.Object, i int) error {
	p := make([]byte, 6)
	if _, err := o.ReadAt(p, 0); err != nil {
		return err
	}
	if got, want := string(p), fmt.Sprintf("%06d", i); got != want {
		return fmt.Errorf("object %d has %q", i, got)
	}
	return nil
}

// More objects are open than descriptors may be, and many readers read all of
// them: each reads its own bytes, and the limit holds.
func TestLimitHoldsForManyReaders(t *testing.T) {
	const objects, limit = 50, 4
	b, files := limited(t, objects, limit)
	all := openAll(t, b, objects)
	var readers sync.WaitGroup
	for r := range 16 {
		readers.Go(func() {
			for i := range 500 {
				n := (i*7 + r*13) % objects
				if err := checkObject(all[n], n); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	readers.Wait()
	if peak := files.peak.Load(); peak > limit {
		t.Errorf("%d descriptors were open at once, %d may be", peak, limit)
	}
	for _, o := range all {
		if err := o.Close(); err != nil {
			t.Error(err)
		}
	}
	if left := files.open.Load(); left != 0 || b.OpenDescriptors() != 0 {
		t.Errorf("%d descriptors are left, %d are counted", left, b.OpenDescriptors())
	}
}

func TestLeastRecentlyUsedIsClosed(t *testing.T) {
	b, files := limited(t, 3, 2)
	all := openAll(t, b, 2)
	if err := checkObject(all[0], 0); err != nil {
		t.Fatal(err)
	}
	var opened []string
	files.FS.(*fsystest.Crash).SetHook(func(op fsystest.Op) error {
		if op.Kind == fsystest.Open {
			opened = append(opened, op.Name)
		}
		return nil
	})
	third, err := b.Open(t.Context(), "o/2")
	if err != nil {
		t.Fatal(err)
	}
	for i, o := range []bucket.Object{all[0], all[1], third} {
		if err := checkObject(o, i); err != nil {
			t.Fatal(err)
		}
	}
	// Object 1 was closed for 2, 2 for 1, and so 2 again is opened; 0 never was.
	if got, want := fmt.Sprint(opened), "[/objects/o/2 /objects/o/1 /objects/o/2]"; got != want {
		t.Errorf("opened %s, want %s", got, want)
	}
}

// The process has fewer descriptors left than the limit allows: idle ones make
// space, and where there is none the error says so and is no damage.
func TestTooManyOpenFiles(t *testing.T) {
	b, files := limited(t, 10, 20)
	all := openAll(t, b, 8)
	files.most.Store(8)
	o, err := b.Open(t.Context(), "o/8")
	if err != nil {
		t.Fatalf("idle descriptors made no space: %v", err)
	}
	if err := checkObject(o, 8); err != nil {
		t.Fatal(err)
	}
	for _, o := range append(all, o) {
		o.Close()
	}
	files.open.Store(100) // Others have them all.
	_, err = b.Open(t.Context(), "o/0")
	if !errors.Is(err, syscall.EMFILE) || !errors.Is(err, series.ErrOverload) || errors.Is(err, series.ErrCorrupt) {
		t.Errorf("without a descriptor: %v", err)
	}
	files.open.Store(0)
	if o, err = b.Open(t.Context(), "o/0"); err != nil {
		t.Fatalf("afterwards: %v", err)
	}
	o.Close()
	if n := b.OpenDescriptors(); n != 0 {
		t.Errorf("%d descriptors are counted", n)
	}
}

func TestUseOfAClosedObject(t *testing.T) {
	b, _ := limited(t, 1, 1)
	o := openAll(t, b, 1)[0]
	o.Close()
	if _, err := o.ReadAt(make([]byte, 1), 0); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("read after close: %v", err)
	}
}

// An object that is closed while it is read keeps its descriptor up to the end of
// the read and no longer.
func TestCloseDuringARead(t *testing.T) {
	b, files := limited(t, 1, 4)
	o := openAll(t, b, 1)[0]
	reading, closed := make(chan struct{}), make(chan struct{})
	files.FS.(*fsystest.Crash).SetHook(func(op fsystest.Op) error {
		if op.Kind == fsystest.Read {
			close(reading)
			<-closed
		}
		return nil
	})
	read := make(chan error, 1)
	go func() { read <- checkObject(o, 0) }()
	<-reading
	if err := o.Close(); err != nil {
		t.Error(err)
	}
	close(closed)
	if err := <-read; err != nil {
		t.Errorf("the read that was under way: %v", err)
	}
	if n := files.open.Load(); n != 0 {
		t.Errorf("%d descriptors are left", n)
	}
}

// noStat cannot look at the file o.
type noStat struct {
	fsys.FS
	cause error
}

func (f noStat) Stat(name string) (fsys.Stat, error) {
	if path.Base(name) == "o" {
		return fsys.Stat{}, &fs.PathError{Op: "stat", Path: name, Err: f.cause}
	}
	return f.FS.Stat(name)
}

// An object that cannot be looked at is not an empty one, which would be taken for
// damage.
func TestNothingLeftToOpenAnObject(t *testing.T) {
	for _, cause := range []error{syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE} {
		files := fsystest.NewCrash()
		b := open(t, files, "/objects")
		storagetest.Put(t, b, "o", "bytes")
		check := func(what string, b bucket.Bucket) {
			_, err := b.Open(t.Context(), "o")
			if !errors.Is(err, cause) || !errors.Is(err, series.ErrOverload) || errors.Is(err, series.ErrCorrupt) {
				t.Errorf("%s fails with %v: %v", what, cause, err)
			}
		}
		files.SetHook(fsystest.FailNth(fsystest.Open, 1, cause))
		check("open", b)
		check("stat", open(t, noStat{files, cause}, "/objects"))
	}
}
