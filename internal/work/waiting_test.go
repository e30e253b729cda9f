package work

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestEachWaitingBoundsWaitingAndComputing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := 5 * Cores()
		var waiting, computing, done atomic.Int64
		network, processor := make(chan struct{}), make(chan struct{})
		go func() {
			err := EachWaiting(t.Context(), Cores(), limit, 3*limit, func(ctx context.Context, _ int) error {
				defer done.Add(1)
				err := Wait(ctx, func() error {
					waiting.Add(1)
					<-network
					return nil
				})
				computing.Add(1)
				<-processor
				return err
			})
			if err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		if n := waiting.Load(); n != int64(limit) {
			t.Errorf("%d calls wait, want %d", n, limit)
		}
		close(network)
		synctest.Wait()
		if n := computing.Load(); n != int64(Cores()) {
			t.Errorf("%d calls compute on %d cores", n, Cores())
		}
		close(processor)
		synctest.Wait()
		if n := done.Load(); n != int64(3*limit) {
			t.Errorf("%d of %d calls were made", n, 3*limit)
		}
	})
}

func TestEachWaitingReturnsErrorsAndPanics(t *testing.T) {
	failure := errors.New("failure")
	run := func(fail func() error) error {
		return EachWaiting(t.Context(), Cores(), 10, 100, func(ctx context.Context, i int) error {
			return Wait(ctx, func() error {
				if i == 50 {
					return fail()
				}
				return nil
			})
		})
	}
	if err := run(func() error { return failure }); !errors.Is(err, failure) {
		t.Errorf("got %v", err)
	}
	defer func() {
		if p := recover(); !strings.HasPrefix(fmt.Sprint(p), "bug\n") {
			t.Errorf("recovered %v", p)
		}
	}()
	t.Errorf("returned %v instead of panicking", run(func() error { panic("bug") }))
}
