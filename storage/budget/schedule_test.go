package budget

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/seed"
)

// TestNoDeadlock lets many queries grow at random, some by two goroutines, some
// canceled. The bubble's clock only moves when all wait, so time that has passed
// shows a wait that nobody would have ended.
func TestNoDeadlock(t *testing.T) {
	first := seed.For(t)
	for i := range uint64(300) {
		seed := first + i
		ok := t.Run("", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { schedule(t, seed) })
		})
		if !ok {
			t.Fatalf("seed %d", seed)
		}
	}
}

func schedule(t *testing.T, seed uint64) {
	begin := time.Now()
	b := newBudget(t, time.Hour)
	var wg sync.WaitGroup
	var slots, served atomic.Int64
	for i := range 40 {
		rng := rand.New(rand.NewPCG(seed, uint64(i)))
		wg.Go(func() {
			r := b.Open()
			defer r.Close()
			slots.Add(1)
			defer slots.Add(-1)
			r.OnWait(func() { slots.Add(-1) }, func(context.Context) error { slots.Add(1); return nil })
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			errs := make(chan error, 2)
			goroutines := 1 + rng.IntN(2)
			for g := range goroutines {
				own := rand.New(rand.NewPCG(seed, uint64(100+2*i+g)))
				go func() { errs <- growAtRandom(t, ctx, r, own) }()
			}
			for range goroutines {
				if err := <-errs; err == nil {
					served.Add(1)
				} else {
					cancel()
				}
			}
		})
	}
	wg.Wait()
	if time.Since(begin) != 0 {
		t.Errorf("somebody waited %v for nobody", time.Since(begin))
	}
	checkIdle(t, b)
	if slots.Load() != 0 {
		t.Errorf("%d slots are left", slots.Load())
	}
	if served.Load() == 0 {
		t.Error("nobody was served")
	}
}

func growAtRandom(t *testing.T, ctx context.Context, r *Reservation, rng *rand.Rand) error {
	sizes := []int64{1 << 10, 100 << 10, 4 * mib, 20 * mib, 30 * mib}
	for range 1 + rng.IntN(8) {
		b := r.budget
		if err := r.Grow(ctx, sizes[rng.IntN(len(sizes))]); err != nil {
			return err
		}
		b.mu.Lock()
		over := b.large.used > b.large.size || b.small.used > b.small.size
		b.mu.Unlock()
		if over {
			t.Error("more is reserved than there is")
		}
		if rng.IntN(4) == 0 {
			r.Shrink(rng.Int64N(5 * mib))
		}
	}
	return nil
}
