package remote

import (
	"context"
	"errors"
	"fmt"
	"time"

	"herringbone/internal/human"
	"herringbone/internal/work"
	querybudget "herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// gate bounds the requests at work and the bytes they hold, of which tenants have
// fair parts. It may be used from any goroutine.
type gate struct {
	slots    *work.FairSemaphore[series.Tenant]
	memory   *work.FairSemaphore[series.Tenant]
	maxSlots int
	maxBytes int64
	wait     time.Duration
	full     func() bool // See querybudget.MemoryFull.
	metrics  *metrics
}

// largeRequest is what a request holds from which on it makes way while memory is short. Those of
// Prometheus have some hundred KiB.
const largeRequest = 4 << 20

func newGate(o Options, m *metrics) *gate {
	return &gate{
		slots:    work.NewFairSemaphore[series.Tenant](int64(o.MaxInFlightRequests), nil),
		memory:   work.NewFairSemaphore[series.Tenant](o.MaxInFlightBytes, nil),
		maxSlots: o.MaxInFlightRequests,
		maxBytes: o.MaxInFlightBytes,
		wait:     o.MaxWait,
		full:     querybudget.MemoryFull,
		metrics:  m,
	}
}

// lease is one request's share of the gate. It belongs to one goroutine, which must call release.
type lease struct {
	gate   *gate
	tenant series.Tenant
	retry  bool // See retryOnOverload.
	slot   bool
	bytes  int64
}

// enter takes a slot. Errors wrap series.ErrOverload, or are ctx's.
func (l *lease) enter(ctx context.Context) error {
	err := retryOnOverload(ctx, l.retry, func() error { return l.gate.acquire(ctx, l.gate.slots, l.tenant, 1) })
	if err != nil {
		return fmt.Errorf("too many write requests in progress (remote_write.max_requests_in_flight is %d): %w", l.gate.maxSlots, err)
	}
	l.slot = true
	l.gate.metrics.inFlightRequests.Inc()
	return nil
}

// reserve takes n more bytes. Errors are as for enter, so reserving also stops a request whose client has disconnected.
//
// A request only waits for the first three quarters of the gate, the most that work.FairSemaphore gives one of several tenants.
// Beyond that it takes what is free and continues: no second request of that size can run at the same time.
func (l *lease) reserve(ctx context.Context, n int64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return retryOnOverload(ctx, l.retry, func() error {
		if l.bytes+n > largeRequest && l.gate.full() {
			return series.Errorf(series.ErrOverload, "the node is close to runtime.memory_limit and temporarily rejects large requests")
		}
		most := l.gate.maxBytes
		got := max(0, min(n, most/4*3-l.bytes))
		if got > 0 {
			if err := l.gate.acquire(ctx, l.gate.memory, l.tenant, got); err != nil {
				return fmt.Errorf("write requests in progress use too much memory (remote_write.max_bytes_in_flight is %s): %w", human.Bytes(most), err)
			}
		}
		if rest := min(n, most-l.bytes) - got; rest > 0 && l.gate.memory.TryAcquire(l.tenant, rest) {
			got += rest
		}
		l.bytes += got
		l.gate.metrics.inFlightBytes.Add(float64(got))
		return nil
	})
}

// shrink gives back all but n bytes.
func (l *lease) shrink(n int64) {
	l.gate.memory.Release(l.tenant, l.bytes-n)
	l.gate.metrics.inFlightBytes.Sub(float64(l.bytes - n))
	l.bytes = n
}

// leave gives the slot back.
func (l *lease) leave() {
	if l.slot {
		l.gate.slots.Release(l.tenant, 1)
		l.gate.metrics.inFlightRequests.Dec()
		l.slot = false
	}
}

// release gives everything back.
func (l *lease) release() {
	l.leave()
	l.shrink(0)
}

func (g *gate) acquire(ctx context.Context, f *work.FairSemaphore[series.Tenant], t series.Tenant, n int64) error {
	if f.TryAcquire(t, n) {
		return nil
	}
	if g.wait == 0 {
		return series.ErrOverload
	}
	waiting, cancel := context.WithTimeout(ctx, g.wait)
	defer cancel()
	if err := f.Acquire(waiting, t, n); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return series.ErrOverload
	}
	return nil
}

// maxRetryWait is how long an import that is partly stored waits for an overload or a limit to pass. Failing would make the
// client start again from the first line.
const maxRetryWait = time.Minute

// retryOnOverload calls f and, if retry is set, calls it again for as long as that may help. A rate limit always
// passes, so the time spent waiting for it is not limited. Waiting for disk space is not limited either.
func retryOnOverload(ctx context.Context, retry bool, f func() error) error {
	if !retry {
		return f()
	}
	for pause, since := 100*time.Millisecond, time.Now(); ; pause = min(2*pause, 5*time.Second) {
		err := f()
		var limit *limits.Error
		switch isLimit := errors.As(err, &limit); {
		case isLimit && limit.IsRate():
			pause, since = limit.After, time.Now().Add(limit.After)
		case errors.Is(err, series.ErrBackfillPaused):
			since = time.Now()
		case err == nil || time.Since(since) > maxRetryWait:
			return err
		case isLimit && limit.After > 0:
			pause = max(pause, limit.After)
		case !errors.Is(err, series.ErrOverload):
			return err
		}
		if err := work.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}
