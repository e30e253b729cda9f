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
	for workers, want := range map[int]int64{0: 1, 2: 2, 16: maxFlushWorkers} {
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
	withGatedFlush(t, maxFlushWorkers, func(t *testing.T, f *gatedFlush) {
		failure := errors.New("upload failed")
		close(f.mayWrite)
		synctest.Wait()
		f.commits <- failure
		synctest.Wait()
		if f.err != nil {
			t.Error("the flush has returned during other uploads")
		}
		close(f.commits)
		synctest.Wait()
		if !errors.Is(f.err, failure) || len(f.files) != filesInFlight-1 || f.created.Load() != filesInFlight {
			t.Errorf("got %d of %d files and the error %v", len(f.files), f.created.Load(), f.err)
		}
	})
}
