package workload

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestPaceHoldsTheFastBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPace(2, 10, 0)
		var at atomic.Int64
		go func() {
			for step := range 100 {
				if err := p.Wait(context.Background(), 0, step); err != nil {
					t.Error(err)
				}
				at.Store(int64(step))
			}
		}()
		for _, slow := range []int{0, 7, 30} {
			if err := p.Wait(context.Background(), 1, slow); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if got := at.Load(); got != int64(slow+10) {
				t.Errorf("with the slow one at %d the fast one is at %d", slow, got)
			}
		}
		p.Done(1)
		synctest.Wait()
		if got := at.Load(); got != 99 {
			t.Errorf("with nobody slower the fast one stops at %d", got)
		}
	})
}

func TestPaceEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		p := NewPace(2, 10, 0)
		ended := make(chan error)
		go func() { ended <- p.Wait(ctx, 0, 50) }()
		synctest.Wait()
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("error %v", err)
		}
	})
}

func TestRetryAfterIsSecondsOrADate(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f := func(text string, want time.Duration) {
		t.Helper()
		if got := retryAfter(http.Header{"Retry-After": {text}}, now); got != want {
			t.Errorf("Retry-After %q is %v, want %v", text, got, want)
		}
	}
	f("", 0)
	f("3", 3*time.Second)
	f("-3", 0)
	f("99999999", time.Hour)
	f(now.Add(4*time.Second).Format(http.TimeFormat), 4*time.Second)
	f(now.Add(-4*time.Second).Format(http.TimeFormat), 0)
}
