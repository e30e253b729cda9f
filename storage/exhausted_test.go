package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/fsys"
	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/tier"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// A resource is used up at any operation of writes, flushes and queries, and stays so
// for a while. Who asks is told that it is overload, with the cause; answers are never
// wrong; and when there is some again everything works without a restart, with nothing
// left over of what failed.
//
// Leave out one of the removals in Store.writeObject, Store.flush or wal.create,
// or a Classify, and this fails.
func TestEveryShortageIsSurvived(t *testing.T) {
	for _, s := range tier.First(1, fsystest.Shortages) {
		t.Run(s.Err.Error(), func(t *testing.T) {
			goroutines := runtime.NumGoroutine()
			n := int64(1)
			for survive(t, s, n) {
				n++
			}
			t.Logf("%d operations", n-1)
			// Those of a catalog end some time after Close, and nothing tells when. Looks are
			// counted, not seconds: on a busy machine these goroutines wait as we do.
			for looks := 0; runtime.NumGoroutine() > goroutines+5; looks++ {
				if looks == 3000 {
					stacks := make([]byte, 1<<20)
					t.Fatalf("%d goroutines became %d:\n%s", goroutines, runtime.NumGoroutine(), stacks[:runtime.Stack(stacks, true)])
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
}

// survive reports whether there was an n-th operation to fail at.
func survive(t *testing.T, s fsystest.Shortage, n int64) (more bool) {
	fs := fsystest.NewCrash()
	r := &rig{t: t, fs: fs, dir: catalogtest.Dir(t), opts: DefaultOptions()}
	r.opts.Dir, r.opts.AppendWait = r.dir, time.Millisecond
	mirror(t, fs, r.dir)
	r.open()
	x := &short{rig: r, cause: s.Err, acknowledged: map[string]bool{}}
	x.live(5) // There is something in files, and something in memory.
	x.must()
	hook, seen := s.From(n)
	fs.SetHook(hook)
	x.live(10)
	more = seen.Load() >= n
	if more && x.failed == 0 {
		t.Errorf("%v at operation %d: nobody noticed", s.Err, n)
	}
	fs.SetHook(nil)
	x.failed = 0
	x.live(15)
	if x.failed > 1 { // One write may find the log broken that has to be replaced.
		t.Errorf("%v at operation %d: %d calls fail after it", s.Err, n, x.failed)
	}
	r.flush()
	x.query()
	if left, err := fs.ReadDir(filepath.Join(r.dir, "objects", ".tmp")); err != nil || len(left) > 0 {
		t.Errorf("%v at operation %d: temporary objects %v are left, %v", s.Err, n, left, err)
	}
	if left, err := fs.ReadDir(filepath.Join(r.dir, "wal")); err != nil || len(left) != 1 {
		t.Errorf("%v at operation %d: segments %v are left, %v", s.Err, n, left, err)
	}
	r.close()
	if open := fs.OpenFiles(); open != 0 {
		t.Errorf("%v at operation %d: %d files stay open", s.Err, n, open)
	}
	checkFsck(t, r, true)
	return more && !t.Failed()
}

// short is a store that somebody uses, whatever fails.
type short struct {
	*rig
	cause        error
	acknowledged map[string]bool // Metrics with one sample each.
	failed       int
}

// live writes, flushes and asks; n tells the metrics of one call from others'.
func (x *short) live(n int) {
	for i := range 2 {
		name := fmt.Sprintf("m_%d_%d", n, i)
		_, err := x.store.Append(context.Background(), tenant, floats(name, int64(n)))
		x.acknowledged[name] = err == nil
		x.note(err)
		if i == 0 {
			x.note(x.store.Flush(context.Background()))
		}
		x.query()
		x.note(x.store.FlushDue(context.Background())) // As Run would.
	}
}

// note wants the class of an error, and its cause.
func (x *short) note(err error) {
	if err == nil {
		return
	}
	x.failed++
	if !errors.Is(err, series.ErrOverload) || !errors.Is(err, x.cause) {
		x.t.Errorf("%v: the error is %v", x.cause, err)
	}
}

func (x *short) must() {
	x.t.Helper()
	if x.failed > 0 {
		x.t.Fatal("it does not even work without faults")
	}
}

// query wants all that was acknowledged, or an error.
func (x *short) query() {
	found := map[string]bool{}
	set, err := x.store.Select(context.Background(), tenant, all())
	if err != nil {
		x.note(err)
		return
	}
	defer set.Close()
	for set.Next() {
		var samples series.Samples
		if err := set.At().Read(&samples); err != nil {
			x.note(err)
			return
		}
		found[set.At().Labels().Get("__name__")] = samples.Len() == 1
	}
	for name, acknowledged := range x.acknowledged {
		if acknowledged && !found[name] {
			x.t.Errorf("%v: %s is missing", x.cause, name)
		}
	}
}

// A store that ended on a full disk is opened on it and answers queries, though nothing of
// its log can be flushed and no segment be begun. When there is space everything works
// again, without another start.
func TestStoreOpensOnAFullDisk(t *testing.T) {
	fsystest.SmallDisk(t, 8<<20, func(dir string) {
		r := &rig{t: t, fs: fsys.OS, dir: filepath.Join(dir, "data"), opts: DefaultOptions()}
		r.opts.Dir, r.opts.AppendWait = r.dir, time.Millisecond
		r.opts.GenerationBytes, r.opts.GenerationBytesPerSeries = 1<<16, 0
		if err := r.fs.Mkdir(r.dir); err != nil {
			t.Fatal(err)
		}
		r.open()
		x := &short{rig: r, cause: syscall.ENOSPC, acknowledged: map[string]bool{}}
		x.live(0) // There is something in files.
		x.must()
		write := func() error {
			name := fmt.Sprint("full_", len(x.acknowledged), strings.Repeat("x", 4<<10))
			_, err := r.store.Append(t.Context(), tenant, floats(name, 1000))
			x.acknowledged[name] = err == nil
			return err
		}
		for segments := []uint64(nil); len(segments) < 2; {
			if err := write(); err != nil {
				t.Fatal(err)
			}
			segments, _ = wal.List(r.fs, filepath.Join(r.dir, "wal"))
		}
		free := []func(){fsystest.Fill(t, dir)}
		for x.failed == 0 {
			x.note(write())
		}
		_ = errors.Join(r.store.Close(), r.catalog.Close()) // They cannot write either.
		free = append(free, fsystest.Fill(t, r.dir))
		r.open()
		x.failed = 0
		x.query()
		x.must()
		x.note(write())
		x.note(r.store.Maintain(t.Context()))
		if x.failed != 2 {
			t.Error("the disk is not full")
		}
		for _, f := range free {
			f()
		}
		x.failed = 0
		x.note(r.store.Maintain(t.Context())) // As Run would.
		x.live(1)
		x.must()
		r.flush()
		x.query()
		r.close()
		checkFsck(t, r, true)
	})
}

// A stop in the middle of a failing flush must not suggest that the samples are safe.
func TestInterruptedFlushIsNoSuccess(t *testing.T) {
	var log bytes.Buffer
	fs := fsystest.NewCrash()
	r := &rig{t: t, fs: fs, dir: catalogtest.Dir(t), opts: DefaultOptions(), log: slog.New(slog.NewTextHandler(&log, nil))}
	r.opts.Dir, r.opts.FlushInterval = r.dir, time.Millisecond
	mirror(t, fs, r.dir)
	r.open()
	defer r.close()
	r.append(floats("m", 1000))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	tries := 0
	fs.SetHook(func(op fsystest.Op) error {
		if op.Kind != fsystest.Create || !strings.Contains(op.Name, "/objects/") {
			return nil
		}
		if tries++; tries == 2 {
			cancel()
		}
		return syscall.ENOSPC
	})
	if err := r.store.Run(ctx); err != nil {
		t.Error(err)
	}
	fs.SetHook(nil)
	if text := log.String(); !strings.Contains(text, "flush failed") || strings.Contains(text, "succeeded") {
		t.Errorf("log:\n%s", text)
	}
}

// A flush that fails is tried again after growing pauses, however many writes wait for
// it; the log says it once in ten minutes, and once that it is over.
func TestFailedFlushesPause(t *testing.T) {
	defer func() { // Decompressors that are made in the bubble cannot be used outside: this empties their pool.
		runtime.GC()
		runtime.GC()
	}()
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		fs := fsystest.NewCrash()
		r := &rig{t: t, fs: fs, dir: catalogtest.Dir(t), opts: DefaultOptions(), log: slog.New(slog.NewTextHandler(&log, nil))}
		r.opts.Dir, r.opts.FlushInterval = r.dir, time.Second
		mirror(t, fs, r.dir)
		r.open()
		defer r.close()
		r.append(floats("m", 1000))
		tries := 0 // Of Run alone: nobody else makes files.
		fs.SetHook(func(op fsystest.Op) error {
			if op.Kind == fsystest.Create && strings.Contains(op.Name, "/objects/") {
				tries++
				return syscall.ENOSPC
			}
			return nil
		})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- r.store.Run(ctx) }()
		time.Sleep(15 * time.Minute)
		synctest.Wait()
		if tries < 100 || tries > 130 { // One in eight seconds.
			t.Errorf("%d tries in a quarter of an hour", tries)
		}
		if n := strings.Count(log.String(), "flush failed"); n != 2 {
			t.Errorf("%d lines of it in a quarter of an hour", n)
		}
		fs.SetHook(nil)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if n := r.catalog.Snapshot().Len(); n != 1 || !strings.Contains(log.String(), "flush succeeded after earlier failures") {
			t.Errorf("%d files ten seconds after it; log:\n%s", n, log.String())
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}
