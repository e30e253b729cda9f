package budget

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/series"
)

const mib = 1 << 20

// newBudget has a lane of 8 MiB for small queries, 256 KiB each, 4 MiB for rules, 4 MiB for requests, and 48 MiB for
// large queries.
func newBudget(t *testing.T, wait time.Duration) *Budget {
	t.Helper()
	b, err := NewBudget(BudgetOptions{Size: 64 * mib, Wait: wait})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func mustGrow(t *testing.T, r *Reservation, n int64) {
	t.Helper()
	if err := r.Grow(t.Context(), n); err != nil {
		t.Fatalf("grow by %d: %v", n, err)
	}
}

// grow calls Grow beside the test.
func grow(ctx context.Context, r *Reservation, n int64) <-chan error {
	done := make(chan error, 1)
	go func() { done <- r.Grow(ctx, n) }()
	return done
}

func checkIdle(t *testing.T, b *Budget) {
	t.Helper()
	if b.Reserved() != 0 || len(b.holders) != 0 || len(b.contenders) != 0 || len(b.queue) != 0 {
		t.Errorf("left: %d bytes, %d holders, %d contenders, %d in the queue", b.Reserved(), len(b.holders), len(b.contenders), len(b.queue))
	}
}

func TestGivesAllBack(t *testing.T) {
	b := newBudget(t, 0)
	small, large := b.Open(), b.Open()
	mustGrow(t, small, 1000)
	mustGrow(t, large, 1000)
	mustGrow(t, large, 40*mib)
	if got := b.Reserved(); got != 40*mib+2000 {
		t.Errorf("reserved %d", got)
	}
	if b.small.used != 1000 {
		t.Errorf("the small lane holds %d: a large query must leave it", b.small.used)
	}
	large.Settle(30 * mib)
	if got := large.Held(); got != 30*mib {
		t.Errorf("held %d after Settle", got)
	}
	large.Close()
	large.Close()
	small.Close()
	checkIdle(t, b)
	if err := large.Grow(t.Context(), 1); err == nil {
		t.Error("a closed reservation grew")
	}
}

func TestNilIsNoBudget(t *testing.T) {
	var b *Budget
	r := b.Open()
	r.OnWait(nil, nil)
	if err := Reserve(WithReservation(t.Context(), r), 1<<50); err != nil {
		t.Error(err)
	}
	if err := Reserve(t.Context(), 1<<50); err != nil {
		t.Error(err)
	}
	r.Shrink(1)
	r.Settle(1)
	r.Close()
}

func TestSmallQueriesPassLargeOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(t, time.Hour)
		holder, waiting := b.Open(), b.Open()
		mustGrow(t, holder, 48*mib)
		done := grow(t.Context(), waiting, mib)
		synctest.Wait()
		for range smallQueries {
			small := b.Open()
			mustGrow(t, small, b.small.each) // Waits never: the bubble's clock stands.
		}
		holder.Close()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// However many large queries wait, small ones find their lane.
func TestWaitersLeaveSpaceForSmallOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(t, 0)
		holder := b.Open()
		mustGrow(t, holder, 48*mib)
		var waits []*job
		for range 4 * smallQueries {
			waits = append(waits, start(t, b, job{steps: []int64{b.small.each, mib}}))
		}
		if b.Waiting() != len(waits) || b.small.used != 0 {
			t.Errorf("%d wait, with %d bytes of the small lane", b.Waiting(), b.small.used)
		}
		holder.Close()
		succeed(t, waits...)
		checkIdle(t, b)
	})
}

func TestAFullQueueLeavesSpaceForSmallRequests(t *testing.T) {
	inBubble(t, func(t *testing.T, b *Budget) {
		holder := b.Open()
		mustGrow(t, holder, 48*mib)
		var panels []*job
		for range 100 {
			panels = append(panels, start(t, b, job{request: 64 << 10, steps: []int64{mib}}))
		}
		succeed(t, start(t, b, job{request: 64 << 10, steps: []int64{1000}}))
		if last := panels[len(panels)-1]; !errors.Is(last.err, errQueueFull) {
			t.Errorf("the last panel got %v", last.err)
		}
		queued := b.Waiting()
		holder.Close()
		succeed(t, panels[:queued]...)
	})
}

func TestLongRequestsLeaveSpaceForShortOnes(t *testing.T) {
	b := newBudget(t, 0)
	alone := b.Open()
	if err := alone.HoldRequest(2 * b.requests.size); err != nil {
		t.Errorf("a request that is alone: %v", err)
	}
	alone.Close()
	accepted := 0
	for range 100 {
		if err := b.Open().HoldRequest(mib / 2); err == nil {
			accepted++
		} else if !errors.Is(err, errQueueFull) {
			t.Fatal(err)
		}
	}
	if err := b.Open().HoldRequest(4 << 10); err != nil || accepted != 7 {
		t.Errorf("after %d long requests, a short one got %v", accepted, err)
	}
}

func TestWaitIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(t, 10*time.Second)
		holder, r := b.Open(), b.Open()
		mustGrow(t, holder, 48*mib)
		begin := time.Now()
		err := r.Grow(t.Context(), mib)
		if !errors.Is(err, ErrBusy) || !errors.Is(err, series.ErrOverload) || time.Since(begin) != 10*time.Second {
			t.Errorf("after %v: %v", time.Since(begin), err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := b.Open().Grow(ctx, mib); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with a context that ends first: %v", err)
		}
		if b.Waiting() != 0 {
			t.Errorf("%d wait", b.Waiting())
		}
	})
}

func TestTooLargeSaysTheFigures(t *testing.T) {
	b := newBudget(t, time.Hour)
	r := b.Open()
	mustGrow(t, r, 40*mib)
	err := r.Grow(t.Context(), 10*mib)
	var large *TooLargeError
	if !errors.As(err, &large) || !errors.Is(err, series.ErrInvalid) {
		t.Fatalf("%v", err)
	}
	const want = "the query needs at least 50 MiB of memory, exceeding the per-query limit of 48 MiB (query.memory is 64 MiB): narrow the time range, use more specific selectors, increase the step, or raise query.memory"
	if err.Error() != want {
		t.Errorf("%s\nwant %s", err, want)
	}
}

// First come, first served; but who holds bytes is not made to wait for one who
// holds none, as that one may wait for those very bytes.
func TestOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(t, time.Hour)
		holder, growing, first, second := b.Open(), b.Open(), b.Open(), b.Open()
		mustGrow(t, holder, 30*mib)
		mustGrow(t, growing, 10*mib)
		one := grow(t.Context(), first, 20*mib)
		synctest.Wait()
		two := grow(t.Context(), second, mib) // Fits, but first was there before.
		synctest.Wait()
		mustGrow(t, growing, 8*mib) // Holds bytes.
		if len(one) != 0 || len(two) != 0 {
			t.Fatal("who holds nothing was served first")
		}
		holder.Close()
		if err := errors.Join(<-one, <-two); err == nil {
			first.Close()
			second.Close()
		} else {
			t.Error(err)
		}
	})
}

func TestTheYoungestMakesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(t, time.Hour)
		begin := time.Now()
		old, young := b.Open(), b.Open()
		mustGrow(t, young, 24*mib)
		mustGrow(t, old, 24*mib)
		oldDone := grow(t.Context(), old, 2*mib)
		synctest.Wait()
		err := young.Grow(t.Context(), 2*mib)
		if !errors.Is(err, errAborted) {
			t.Fatalf("the youngest got %v", err)
		}
		if err := young.Grow(t.Context(), 1); !errors.Is(err, errAborted) {
			t.Errorf("it went on: %v", err)
		}
		young.Close()
		if err := <-oldDone; err != nil {
			t.Errorf("the oldest got %v", err)
		}
		if time.Since(begin) != 0 {
			t.Errorf("that took %v", time.Since(begin))
		}
	})
}

// A query that waits gives up its slot, and so does one that becomes large.
func TestOnWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(t, time.Hour)
		holder, r := b.Open(), b.Open()
		mustGrow(t, holder, 40*mib)
		mustGrow(t, r, mib)
		paused, resumed := 0, 0
		r.OnWait(func() { paused++ }, func(context.Context) error { resumed++; return nil })
		done := grow(t.Context(), r, 10*mib)
		synctest.Wait()
		if paused != 1 || resumed != 0 {
			t.Errorf("paused %d, resumed %d while waiting", paused, resumed)
		}
		holder.Close()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if paused != 1 || resumed != 1 {
			t.Errorf("paused %d, resumed %d after it", paused, resumed)
		}
		r.Close()

		r = b.Open()
		r.OnWait(func() { paused++ }, func(context.Context) error { resumed++; return nil })
		mustGrow(t, r, 1000)
		if paused != 1 {
			t.Errorf("a small query paused")
		}
		mustGrow(t, r, mib)
		if paused != 2 || resumed != 2 {
			t.Errorf("paused %d, resumed %d after it became large", paused, resumed)
		}
		r.Close()

		r = b.Open()
		holder = b.Open()
		mustGrow(t, holder, 48*mib)
		failed := errors.New("no slot")
		r.OnWait(func() {}, func(context.Context) error { return failed })
		done = grow(t.Context(), r, mib)
		synctest.Wait()
		holder.Close()
		if err := <-done; !errors.Is(err, failed) || r.Held() != 0 {
			t.Errorf("%v, holds %d", err, r.Held())
		}
	})
}

// While the process is short of memory, large queries are refused and small ones go on. That it is
// over is found out though nothing allocates.
func TestLargeQueriesMakeWay(t *testing.T) {
	b, err := NewBudget(BudgetOptions{Size: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	live, collections := uint64(95), uint64(1)
	b.heap = &heap{measure: func() (uint64, uint64, uint64) { return live, 100, collections }, collect: func() { live, collections = 50, collections+1 }}
	large, small := b.Open(), b.Open()
	if err := large.Grow(context.Background(), 100<<20); !errors.Is(err, series.ErrOverload) || !errors.Is(large.Err(), errFull) {
		t.Errorf("a large query: %v", err)
	}
	if err := small.Grow(context.Background(), 1<<10); err != nil {
		t.Errorf("a small query: %v", err)
	}
	b.heap.checkedAt.Store(time.Now().Add(-heapCheckInterval).UnixNano())
	if err := small.Grow(context.Background(), 100<<20); err != nil {
		t.Errorf("when there is memory again: %v", err)
	}
}
