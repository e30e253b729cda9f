package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
)

// outageFor returns a store whose requests fail in one way from now on, for some time.
func outageFor(t *testing.T, f fault, length time.Duration) *Store {
	c, end := newScripted(), time.Now().Add(length)
	c.objects["x"] = "content"
	c.script = func(string) fault {
		if time.Now().Before(end) {
			return f
		}
		return none
	}
	return newStore(t, c)
}

// wave reads with several callers at once, and returns their errors and the simulated time until the last has returned.
func wave(ctx context.Context, s *Store, callers int) (time.Duration, error) {
	errs, began := make([]error, callers), time.Now()
	var running sync.WaitGroup
	for i := range callers {
		running.Go(func() { _, errs[i] = s.Get(ctx, "x", make([]byte, 7), 0) })
	}
	running.Wait()
	return time.Since(began), errors.Join(errs...)
}

func TestReadsOutlastAnOutageWithinTheTimeout(t *testing.T) {
	for _, length := range []time.Duration{200 * time.Millisecond, 5 * time.Second, Default().Patience - time.Millisecond} {
		for _, callers := range []int{1, Default().Requests + 1} {
			synctest.Test(t, func(t *testing.T) {
				if _, err := wave(t.Context(), outageFor(t, before, length), callers); err != nil {
					t.Errorf("%d callers, errors for %v: %.200v", callers, length, err)
				}
			})
		}
	}
}

func TestBreakerOpensAfterTheTimeout(t *testing.T) {
	for name, f := range map[string]fault{"errors": before, "no response": hangs} {
		synctest.Test(t, func(t *testing.T) {
			s, timeout := outageFor(t, f, time.Hour), Default().Patience
			took, err := wave(t.Context(), s, 10)
			if !errors.Is(err, ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) || took < timeout || took > timeout+2*lastChance {
				t.Errorf("%s: after %v: %.200v", name, took, err)
			}
			// Without a response, the first failure came only after a third of the timeout.
			if took, _ := wave(t.Context(), s, 10); !s.readBreaker.isOpen() || took >= timeout {
				t.Errorf("%s: the next calls took %v", name, took)
			}
		})
	}
}

func TestSeparateFailuresAreNotOneOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := outageFor(t, before, time.Hour+time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := wave(ctx, s, 1); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		if _, err := wave(t.Context(), s, 1); err != nil {
			t.Error(err)
		}
	})
}

func TestFailFast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := bucket.WithFailFast(t.Context())
		if _, err := wave(ctx, outageFor(t, before, 200*time.Millisecond), 20); err != nil {
			t.Errorf("a brief failure: %.200v", err)
		}
		s := outageFor(t, before, time.Hour)
		for _, limit := range []time.Duration{4 * time.Second, 0} {
			if took, err := wave(ctx, s, 1); !errors.Is(err, ErrUnavailable) || took > limit || s.breaker.isOpen() {
				t.Errorf("after %v, want at most %v: %v", took, limit, err)
			}
		}
		for range 30 { // An idle node only polls the catalog log, and must still report the outage.
			time.Sleep(2 * time.Second)
			_, _ = wave(ctx, s, 1)
		}
		if !s.breaker.isOpen() {
			t.Error("polls did not open the breaker")
		}
	})
}

func TestRetriesYieldToQueuedQueries(t *testing.T) {
	for name, f := range map[string]fault{"errors": before, "throttling": throttled} {
		synctest.Test(t, func(t *testing.T) {
			const queuedAt = 10 * time.Second
			var queued atomic.Bool
			time.AfterFunc(queuedAt, func() { queued.Store(true) })
			s := outageFor(t, f, time.Hour)
			s.YieldTo(queued.Load)
			if took, err := wave(t.Context(), s, 20); !errors.Is(err, ErrUnavailable) || took < queuedAt || took > queuedAt+recheckEvery {
				t.Errorf("%s: after %v: %.200v", name, took, err)
			}
		})
	}
}

func TestOtherCallsOutlastThrottling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const length = 20 * time.Second
		if _, err := wave(bucket.WithFailFast(t.Context()), outageFor(t, throttled, length), 20); err != nil {
			t.Errorf("downloads that fail fast: %.200v", err)
		}
		s := outageFor(t, throttled, length)
		s.YieldTo(func() bool { return true })
		if err := s.Put(t.Context(), "y", strings.NewReader("y"), 1); err != nil {
			t.Errorf("an upload: %v", err)
		}
	})
}

// slowLink is a client whose downloads receive a byte every few seconds.
type slowLink struct {
	Client
	// interrupt, if not nil, is called instead of sending the last byte.
	interrupt func(context.Context) error
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (l slowLink) Get(ctx context.Context, _ string, p []byte, off int64) (int64, error) {
	body := func(rest []byte) (int, error) {
		if len(rest) == 1 && l.interrupt != nil {
			return 0, l.interrupt(ctx)
		}
		return 1, work.Sleep(ctx, answer-time.Second)
	}
	return readRange(ctx, fmt.Sprintf("bytes 0-%d/%d", len(p)-1, len(p)), readerFunc(body), p, off)
}

func TestDownloadsTimeOutOnlyWithoutProgress(t *testing.T) {
	var interrupted atomic.Bool
	for name, c := range map[string]struct {
		link     slowLink
		callers  int
		requests int64
		want     error
	}{
		"slow, with a queue for the slots": {callers: 300, requests: 300},
		"cut off once, after more than the timeout": {callers: 1, requests: 2, want: bucket.ErrNotFound, link: slowLink{interrupt: func(context.Context) error {
			if interrupted.Swap(true) {
				return bucket.ErrNotFound
			}
			return io.EOF
		}}},
		"always stalls": {callers: 1, requests: 3, want: errStalled, link: slowLink{interrupt: func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newStore(t, c.link)
			if _, err := wave(t.Context(), s, c.callers); !errors.Is(err, c.want) || s.Requests() != c.requests {
				t.Errorf("%s: %d requests, want %d: %.200v", name, s.Requests(), c.requests, err)
			}
		})
	}
}
