package compactor

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/tier"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// A resource is used up at any operation of compaction, scrub and collection: the
// error names it, no sound file is set aside, what was written goes, no file stays
// open, and with some of it again everything is done at once.
func TestEveryShortageIsSurvived(t *testing.T) {
	for _, s := range tier.First(1, fsystest.Shortages) {
		t.Run(s.Err.Error(), func(t *testing.T) {
			n := int64(1)
			for survive(t, s, n) {
				n++
			}
			t.Logf("%d operations", n-1)
		})
	}
}

// survive reports whether there was an n-th operation to fail at.
func survive(t *testing.T, s fsystest.Shortage, n int64) (more bool) {
	fs := fsystest.NewCrash()
	r := compacttest.New(t, fs, "/objects")
	for i := range int64(4) {
		samples := &series.Samples{Times: []int64{compacttest.Day*series.DayMillis + i}, Values: []float64{float64(i)}}
		r.Add(plan.Unit{Day: compacttest.Day, Days: 1}, 0, []compacttest.Series{{Labels: labels.FromStrings("__name__", "m"), Samples: samples}})
	}
	want := r.Visible()
	o := DefaultOptions()
	o.Catalog, o.Bucket, o.Node, o.Log = r.Catalog, r.Bucket, "n", slog.New(slog.DiscardHandler)
	o.Collect.MaxShare = 1
	o.Now = func() time.Time { return time.UnixMilli((compacttest.Day + 40) * series.DayMillis) }
	c, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	everything := func() error {
		work := c.RunOnce(t.Context(), OnceOptions{Compact: true, Scrub: true})
		return errors.Join(work, c.RunOnce(t.Context(), OnceOptions{Now: time.Now().Add(2 * time.Hour), Collect: true, Orphans: true})) // The catalog's clock goes right.
	}
	hook, seen := s.From(n)
	fs.SetHook(hook)
	err = everything()
	more = seen.Load() >= n
	if more != errors.Is(err, s.Err) {
		t.Errorf("%v at operation %d: the error is %v", s.Err, n, err)
	}
	fs.SetHook(nil)
	if diff := cmp.Diff(want, r.Visible()); diff != "" {
		t.Errorf("%v at operation %d: wrong rows are visible: %s", s.Err, n, diff)
	}
	if err := everything(); err != nil {
		t.Errorf("%v at operation %d: after it: %v", s.Err, n, err)
	}
	checkQuarantined(t, c, 0)
	if live, objects := len(r.Live(manifest.Samples)), r.Objects(); live != 1 || objects != 1 {
		t.Errorf("%v at operation %d: %d files are live and %d objects are there", s.Err, n, live, objects)
	}
	if left, err := fs.ReadDir("/objects/.tmp"); err != nil || len(left) > 0 || fs.OpenFiles() > 0 {
		t.Errorf("%v at operation %d: temporary objects %v are left (%v), and %d open files", s.Err, n, left, err, fs.OpenFiles())
	}
	return more && !t.Failed()
}

// While a job fails for want of descriptors, it is tried less and less often, whoever
// pokes, and the log sums up. With descriptors it is done within ten minutes, not in an
// hour as what fails by itself.
func TestShortagesAreNotTriedAtFullSpeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		y := newTestNode(t, func(o *Options) {
			o.Now = nil
			o.Log = slog.New(slog.NewTextHandler(&log, nil))
			o.Scrub.BytesPerSecond = 0
		})
		y.partitions(1)
		var some atomic.Bool // There are descriptors.
		again := make(chan struct{})
		tried := 0
		y.jobs.fail = func(plan.Job) error {
			if some.Load() {
				close(again)
				return nil
			}
			tried++
			return syscall.EMFILE
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- y.Run(ctx) }()
		seconds := time.Tick(time.Second) // Of the test's own clock, as all times here.
		for range 60 * 60 {
			y.Poke()
			<-seconds
		}
		synctest.Wait()
		if tried < 8 || tried > 10 { // After 1, 3, 7, 15, 25 … minutes.
			t.Errorf("%d tries in an hour", tried)
		}
		some.Store(true)
		select {
		case <-again:
		case <-time.After(backoffExhausted + time.Second):
			t.Error("the job is not tried again in time")
		}
		synctest.Wait()
		if n := len(y.live()); n != 1 {
			t.Errorf("%d files live after the job ran", n)
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if n := strings.Count(log.String(), "compaction failed"); n < 4 || n > 6 || !strings.Contains(log.String(), "compaction succeeded after earlier failures") {
			t.Errorf("%d lines of it in an hour:\n%s", n, log.String())
		}
	})
}
