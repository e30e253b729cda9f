package storage

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
)

// told is what neighbours know.
type told struct {
	Neighbours
	unflushed atomic.Bool
	fail      error // The next note is not written, or with errLost its answer is lost.
}

var errLost, errAway = errors.New("the answer was lost"), errors.New("the catalog is away")

func (n *told) ReportUnflushed(_ context.Context, unflushed bool) error {
	err := n.fail
	n.fail = nil
	if !errors.Is(err, errAway) {
		n.unflushed.Store(unflushed)
	}
	return err
}

// Neighbours know of samples in memory as long as a write or its samples are there, whenever flushes
// look, and that there are none soon after; also if a note failed.
func TestNeighboursKnowOfUnflushedSamples(t *testing.T) {
	others := &told{}
	n := note{neighbours: others}
	var memory, silent atomic.Int64
	empty := func() bool { return memory.Load() == 0 }
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for range 2000 {
				end := n.begin(t.Context())
				memory.Add(1)
				if !others.unflushed.Load() {
					silent.Add(1)
				}
				end()
				if !others.unflushed.Load() { // Its sample is still there.
					silent.Add(1)
				}
				memory.Add(-1)
			}
		})
	}
	done := make(chan struct{})
	go func() { writers.Wait(); close(done) }()
	for looking := true; looking; {
		select {
		case <-done:
			looking = false
		default:
		}
		n.settle(t.Context(), empty)
	}
	if silent.Load() > 0 || others.unflushed.Load() {
		t.Errorf("%d times samples were not known; known at the end: %v", silent.Load(), others.unflushed.Load())
	}
	for _, err := range []error{errAway, errLost} {
		others.fail = err
		n.begin(t.Context())()
		memory.Store(1)
		if n.settle(t.Context(), empty); !others.unflushed.Load() {
			t.Errorf("samples are not known after a write: %v", err)
		}
		memory.Store(0)
		others.fail = err
		n.settle(t.Context(), empty)
		n.begin(t.Context())()
		memory.Store(1)
		if n.settle(t.Context(), empty); !others.unflushed.Load() {
			t.Errorf("samples are not known after a flush and a write: %v", err)
		}
		memory.Store(0)
		if n.settle(t.Context(), empty); others.unflushed.Load() {
			t.Errorf("samples that were flushed are known: %v", err)
		}
	}
}
