package storage

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// gatedBucket blocks each object twice: when it is created, and when it is committed.
type gatedBucket struct {
	bucket.Bucket
	mayWrite          chan struct{}
	commits           chan error // Each commit receives its result.
	created, uploaded atomic.Int64
}

func (b *gatedBucket) Create(ctx context.Context, name string) (bucket.Writer, error) {
	b.created.Add(1)
	<-b.mayWrite
	w, err := b.Bucket.Create(ctx, name)
	return gatedWriter{w, b}, err
}

type gatedWriter struct {
	bucket.Writer
	gates *gatedBucket
}

func (w gatedWriter) Commit() error {
	w.gates.uploaded.Add(1)
	if err := <-w.gates.commits; err != nil {
		return err
	}
	return w.Writer.Commit()
}

// gatedFlush is a call of writeFiles for three tenants with eight partitions each.
type gatedFlush struct {
	gatedBucket
	files   []manifest.File
	counted samplesByDay
	err     error
}

// withGatedFlush calls check when the flush is blocked for the first time.
func withGatedFlush(t *testing.T, workers int, check func(*testing.T, *gatedFlush)) {
	s, _ := open(t, func(o *Options) { o.FlushWorkers = workers })
	for i := range 3 {
		if _, err := s.Append(t.Context(), series.Tenant(fmt.Sprint("team-", i)), samples(smallTenantSeries+1)); err != nil {
			t.Fatal(err)
		}
	}
	ungated := s.bucket
	defer func() { s.bucket = ungated }()
	synctest.Test(t, func(t *testing.T) {
		f := &gatedFlush{}
		f.Bucket, f.mayWrite, f.commits = ungated, make(chan struct{}), make(chan error)
		s.bucket = &f.gatedBucket
		go func() { f.files, f.err = s.writeFiles(t.Context(), s.active, &f.counted) }()
		synctest.Wait()
		check(t, f)
	})
}

func TestFlushBoundsEncodingAndUploads(t *testing.T) {
	for workers, want := range map[int]int64{0: 1, 2: 2, 16: MaxFlushWorkers} {
		withGatedFlush(t, workers, func(t *testing.T, f *gatedFlush) {
			if got := f.created.Load(); got != want {
				t.Errorf("%d workers encode %d files, want %d", workers, got, want)
			}
			close(f.mayWrite)
			synctest.Wait()
			if created, uploaded := f.created.Load(), f.uploaded.Load(); created != filesInFlight || uploaded != filesInFlight {
				t.Errorf("%d of %d files are being uploaded, want %d", uploaded, created, filesInFlight)
			}
			close(f.commits)
			synctest.Wait()
			if f.err != nil || len(f.files) != 24 {
				t.Errorf("got %d files and the error %v, want 24", len(f.files), f.err)
			}
			days := f.counted.list()
			if len(days) != 3 {
				t.Errorf("the samples of %d tenants were counted", len(days))
			}
			for _, d := range days {
				if d.All[usage.Samples] != smallTenantSeries+1 || len(d.Metric) != smallTenantSeries+1 {
					t.Errorf("%s: counted %d samples of %d metrics", d.Tenant, d.All[usage.Samples], len(d.Metric))
				}
			}
		})
	}
}

// The caller deletes the files, so none may be finished after the return.
func TestFailedFlushReturnsTheFilesOfAllWorkers(t *testing.T) {
	withGatedFlush(t, MaxFlushWorkers, func(t *testing.T, f *gatedFlush) {
		failure := errors.New("upload failed")
		close(f.mayWrite)
		synctest.Wait()
		const done = 3
		for range done {
			f.commits <- nil
		}
		synctest.Wait()
		f.commits <- failure
		synctest.Wait()
		if f.err != nil {
			t.Error("the flush has returned during other uploads")
		}
		close(f.commits)
		synctest.Wait()
		if !errors.Is(f.err, failure) || len(f.files) != done || f.created.Load() != filesInFlight+done {
			t.Errorf("got %d of %d files and the error %v", len(f.files), f.created.Load(), f.err)
		}
	})
}

func TestAFailedUploadCancelsTheFilesBeingEncoded(t *testing.T) {
	withGatedFlush(t, 1, func(t *testing.T, f *gatedFlush) {
		failure := errors.New("upload failed")
		f.mayWrite <- struct{}{}
		synctest.Wait()
		f.commits <- failure // The second file has the only core.
		synctest.Wait()
		close(f.mayWrite)
		close(f.commits)
		synctest.Wait()
		if created, uploaded := f.created.Load(), f.uploaded.Load(); created != 2 || uploaded != 1 {
			t.Errorf("%d files were begun and %d uploaded, want 2 and 1", created, uploaded)
		}
		if !errors.Is(f.err, failure) || errors.Is(f.err, context.Canceled) {
			t.Errorf("got the error %v", f.err)
		}
	})
}

func TestOnlySmallFilesAreUploadedTogether(t *testing.T) {
	for size, want := range map[int64]int64{16 << 20: 1, 1 << 20: 2, 100 << 10: filesInFlight} {
		synctest.Test(t, func(t *testing.T) {
			gates := &gatedBucket{commits: make(chan error)}
			u := newUploads(func(error) {})
			for range filesInFlight {
				go func() { _ = u.commit(t.Context(), gatedWriter{gates: gates}, &manifest.File{Size: size}) }()
			}
			synctest.Wait()
			if got := gates.uploaded.Load(); got != want {
				t.Errorf("%d files of %d bytes are uploaded together, want %d", got, size, want)
			}
			for range filesInFlight {
				gates.commits <- errors.New("the test is over")
			}
		})
	}
}

func TestTheDaysOfAPartitionAreNotOpenTogether(t *testing.T) {
	s, _ := open(t, func(*Options) {})
	for day := range int64(2) {
		batch := samples(smallTenantSeries + 1)
		for i := range batch.Samples {
			batch.Samples[i].T += day * series.DayMillis
		}
		if _, err := s.Append(t.Context(), "team", batch); err != nil {
			t.Fatal(err)
		}
	}
	tasks, err := s.flushTasks(t.Context(), s.active.Tenants()[0])
	if err != nil || len(tasks) != 8+1 {
		t.Fatalf("got %d tasks and the error %v, want one for each key and one for exemplars", len(tasks), err)
	}
	for _, task := range tasks[:8] {
		if len(task.partitions) != 2 {
			t.Errorf("a task writes %d days, want 2", len(task.partitions))
		}
	}
}
