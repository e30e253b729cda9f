package workload

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"
)

// Steady sends streams of requests at fixed rates, whether or not earlier requests have returned. It records each latency
// under the phase in which the request was sent.
type Steady struct {
	stopped chan struct{}
	running sync.WaitGroup

	mu        sync.Mutex // Guards the fields below.
	phase     string
	latencies map[[2]string][]time.Duration // By phase and stream.
	err       error                         // The first one.
}

// NewSteady returns a Steady without streams. Stop must be called once.
func NewSteady() *Steady {
	return &Steady{stopped: make(chan struct{}), latencies: map[[2]string][]time.Duration{}}
}

// Start adds a stream. One goroutine calls prepare for each request, and only the function that it returns is timed.
func (s *Steady) Start(stream string, every time.Duration, prepare func(n int) (send func() error)) {
	s.running.Go(func() {
		tick := time.NewTicker(every)
		defer tick.Stop()
		for n := 0; ; n++ {
			select {
			case <-s.stopped:
				return
			case <-tick.C:
			}
			send := prepare(n)
			s.running.Go(func() { s.record(stream, send) })
		}
	})
}

// StartWrites adds a stream that writes one sample per second to each series of l, in requests of size samples, without retries.
func (s *Steady) StartWrites(ctx context.Context, stream string, c *http.Client, address string, l Load, size int) error {
	l.Start, l.Step = time.Now().Truncate(time.Second), time.Second
	feed, err := NewShard(l, Protocol1, size, 0, 1)
	if err != nil {
		return err
	}
	s.Start(stream, time.Second*time.Duration(size)/time.Duration(l.Series), func(int) func() error {
		request, _ := feed.Next(l.Steps()) // The load is longer than the run.
		request.Bytes = slices.Clone(request.Bytes)
		return func() error { return NewSender(c, address, Shape{Protocol: Protocol1}).Send(ctx, request) }
	})
	return nil
}

func (s *Steady) record(stream string, send func() error) {
	s.mu.Lock()
	key := [2]string{s.phase, stream}
	s.mu.Unlock()
	begin := time.Now()
	err := send()
	took := time.Since(begin)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latencies[key] = append(s.latencies[key], took)
	if err != nil && s.err == nil {
		s.err = fmt.Errorf("%s: %w", stream, err)
	}
}

// Enter starts a phase. It returns the first error of any request so far.
func (s *Steady) Enter(phase string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.phase = phase
	return s.err
}

// Stop ends the streams, waits for the requests in flight and returns the first error.
func (s *Steady) Stop() error {
	close(s.stopped)
	s.running.Wait()
	return s.err
}

// Latencies returns the latencies of a stream in one phase. Call it after Stop.
func (s *Steady) Latencies(phase, stream string) []time.Duration {
	return s.latencies[[2]string{phase, stream}]
}
