package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
)

// This file retries requests.
//
// A call has Options.Patience for its attempts and the pauses between them. Requests share a link of unknown speed, so time in
// which data arrives does not count: neither that of the call's own download, nor its wait for a slot behind other downloads.
// The pauses always count, so the number of attempts is bounded. An upload is not cancelled while it sends data. That does not
// move the deadline of its call, because buffers accept data even if the store is down.

const (
	// The pause between attempts doubles from the first to the longest.
	firstWait   = 50 * time.Millisecond
	longestWait = 3 * time.Second
	// recheckEvery is how often a call checks during a pause whether it should give up.
	recheckEvery = 250 * time.Millisecond

	// An attempt may go without progress for this long, or for a third of Options.Patience.
	answer = 10 * time.Second
	// It gets more time according to its size, at this many bytes per second, because buffers hide the end of an upload.
	slowest = 256 << 10
	// An upload that is still sending after so many times that period fails, so that its caller can begin again.
	sendingStalls = 32
	// lastChance is the time for an attempt that starts at the deadline of its call.
	lastChance = time.Second
)

// YieldTo makes downloads fail fast (see bucket.FailFast) whenever queued reports that queries are waiting to run. A query
// that retries keeps its slot or worker, and must not hold up those that need only memory for the whole timeout.
func (s *Store) YieldTo(queued func() bool) { s.queued.Store(&queued) }

// call is a request with all its attempts. It is used by one goroutine.
type call struct {
	store    *Store
	kind     string
	bytes    int
	request  func(context.Context) error
	stall    time.Duration // How long an attempt may go without progress.
	deadline time.Time     // An attempt that fails after this time is the last.
}

func (s *Store) newCall(kind string, bytes int, longer time.Duration, f func(context.Context) error) *call {
	return &call{
		store: s, kind: kind, bytes: bytes, request: f,
		stall: min(answer, s.options.Patience/3) + longer, deadline: time.Now().Add(s.options.Patience + longer),
	}
}

// try calls f, which makes one request of a kind that moves some bytes, until the
// store gives a final answer, the time is over or the breaker opens.
func (s *Store) try(ctx context.Context, kind, name string, bytes int, f func(context.Context) error) error {
	return s.tryFor(ctx, kind, name, bytes, time.Duration(bytes)*time.Second/slowest, f)
}

// tryFor is try for requests that may take some time longer than others.
func (s *Store) tryFor(ctx context.Context, kind, name string, bytes int, longer time.Duration, f func(context.Context) error) error {
	c := s.newCall(kind, bytes, longer, f)
	for wait := firstWait; ; wait = min(2*wait, longestWait) {
		pause := wait/2 + rand.N(wait) // Callers that failed together do not come back together.
		client := s.current.Load()
		err := c.attempt(ctx, pause)
		switch {
		case errors.Is(err, ErrDenied) && s.renewed(client):
			continue
		case err == nil || final(err):
			return err
		}
		retry := c.awaitRetry(ctx, pause)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if !retry {
			return fmt.Errorf("%w: %s %s: %w", ErrUnavailable, kind, name, err)
		}
		s.metrics.retries.Inc()
	}
}

// awaitRetry pauses, at most until the deadline, and reports whether there should be another attempt.
func (c *call) awaitRetry(ctx context.Context, pause time.Duration) bool {
	pause = min(pause, time.Until(c.deadline))
	for left := pause; left > 0; left -= recheckEvery {
		rejected := c.store.breakerFor(c.kind).rejects(c.failsFast(ctx))
		if rejected || work.Sleep(ctx, min(left, recheckEvery)) != nil {
			return false
		}
	}
	return pause > 0
}

// failsFast reports whether the call gives up once the store is failing. Writes do: flushes and compactions are repeated
// anyway, and a shutdown waits for them. A busy store can throttle every request for a few seconds, so only a download that
// holds up other queries gives up for that.
func (c *call) failsFast(ctx context.Context) bool {
	if queued := c.store.queued.Load(); c.kind == "get" && queued != nil && (*queued)() {
		return true
	}
	impatient := !isRead(c.kind) || bucket.FailsFast(ctx)
	return impatient && !c.store.breakerFor(c.kind).throttling()
}

// attempt makes one request, when there is a slot for it. A throttled one keeps the slot for
// the pause after it, so that the more requests are throttled the fewer run at once.
func (c *call) attempt(ctx context.Context, pause time.Duration) error {
	s, b := c.store, c.store.breakerFor(c.kind)
	if err := c.acquireSlot(ctx); err != nil {
		return err
	}
	throttled := false
	defer func() {
		if throttled {
			time.AfterFunc(pause, func() { <-s.slots })
			return
		}
		<-s.slots
	}()
	probe, err := b.allow(c.failsFast(ctx))
	if err != nil {
		return fmt.Errorf("%w after repeated failures; last error: %w", ErrUnavailable, err)
	}
	if probe {
		defer b.endProbe()
	}
	began := time.Now()
	err = c.send(ctx)
	throttled = errors.Is(err, ErrThrottled)
	s.metrics.request(c.kind, c.bytes, time.Since(began), err)
	s.recordOutcome(ctx, c.kind, err)
	switch {
	case err == nil || final(err):
		s.responded()
	case errors.Is(ctx.Err(), context.Canceled): // The caller gave up, which says nothing about the store.
	default:
		b.failed(began, probe, err)
		if isRead(c.kind) {
			s.breaker.failed(began, false, err)
		}
	}
	return err
}

func (s *Store) responded() {
	s.breaker.responded()
	s.readBreaker.responded()
}

// acquireSlot waits for a slot until the deadline, which moves while other calls receive data.
func (c *call) acquireSlot(ctx context.Context) error {
	s := c.store
	counted := time.Now()
	for {
		select {
		case s.slots <- struct{}{}:
			c.discountWait(&counted)
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(max(time.Until(c.deadline), lastChance)):
			if !c.discountWait(&counted) {
				return fmt.Errorf("timed out waiting for one of %d request slots (bucket.max_concurrency)", cap(s.slots))
			}
		}
	}
}

// discountWait moves the deadline by the part of a wait in which data arrived, and reports whether any did.
// It advances counted to the last arrival, so that the gap before the next one is discounted too.
func (c *call) discountWait(counted *time.Time) bool {
	last := c.store.lastReceived.Load()
	if last == nil || !last.After(*counted) {
		return false
	}
	c.deadline = c.deadline.Add(last.Sub(*counted))
	*counted = *last
	return true
}

// send makes the request, and cancels it if it makes no progress.
func (c *call) send(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	allowed := min(c.stall, max(time.Until(c.deadline), lastChance))
	link := c.joinLink()
	defer func() { c.deadline = c.deadline.Add(link.leave()) }()
	var watchdog *time.Timer
	watchdog = time.AfterFunc(math.MaxInt64, func() {
		if more := link.extend(allowed); more > 0 {
			watchdog.Reset(more)
			return
		}
		cancel(errStalled)
	})
	watchdog.Reset(allowed) // Only now can the function read the variable.
	defer watchdog.Stop()
	last := time.Now()
	trickling := last.Add(sendingStalls * c.stall)
	ctx = context.WithValue(ctx, sendingKey{}, func() {
		if time.Now().Before(trickling) {
			watchdog.Reset(allowed)
		}
	})
	err := c.request(context.WithValue(ctx, progressKey{}, func() {
		now := time.Now()
		watchdog.Reset(c.stall)
		c.deadline = c.deadline.Add(now.Sub(last))
		last = now
		c.store.lastReceived.Store(&now)
		c.store.responded()
	}))
	switch {
	case err == nil || final(err):
		return err
	case errors.Is(context.Cause(ctx), errStalled):
		return errStalled
	case errors.Is(err, context.DeadlineExceeded):
		return errors.New(err.Error()) // A query must not take it for its own timeout.
	}
	return err
}

var errStalled = errors.New("the request timed out (bucket.timeout)")

type progressKey struct{}

// reportProgress tells the call of a context that data has arrived. It must be called on the goroutine of Client.Get or List.
func reportProgress(ctx context.Context) {
	if report, ok := ctx.Value(progressKey{}).(func()); ok {
		report()
	}
}

type sendingKey struct{}

// watched returns a body that keeps the attempt of a context alive while it is being sent. Any goroutine may read it.
func (b *Body) watched(ctx context.Context) Body {
	watched := *b
	if keepAlive, ok := ctx.Value(sendingKey{}).(func()); ok {
		watched.Content = watchedContent{b.Content, keepAlive}
	}
	return watched
}

type watchedContent struct {
	content   io.ReaderAt
	keepAlive func()
}

func (c watchedContent) ReadAt(p []byte, off int64) (int, error) {
	c.keepAlive()
	return c.content.ReadAt(p, off)
}
