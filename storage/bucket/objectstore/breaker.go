package objectstore

import (
	"errors"
	"sync"
	"time"
)

const (
	// A store is failing after this many consecutive failures of all callers, over at least briefFailure. The count alone
	// says little, because one wave of parallel requests reaches it at once.
	tolerated    = 6
	briefFailure = time.Second

	// The pause between probes doubles from the first to the longest.
	firstPause   = time.Second
	longestPause = 15 * time.Second
	// idleGap is longer than any pause between retries or probes. Failures that are further apart are not one outage.
	idleGap = longestPause + 2*longestWait
)

// health is what a breaker knows about the store. Any final response makes it healthy, but throttling does not.
type health int

const (
	healthy health = iota
	failing        // Calls that fail fast are rejected. The others keep retrying.
	down           // All attempts have failed for the timeout. The breaker is open, and rejects every call.
)

// breaker keeps callers from waiting for a store that is down. Of the calls that it rejects, it lets one through after each
// pause, as a probe. It is safe for concurrent use.
type breaker struct {
	timeout time.Duration

	mu           sync.Mutex // Guards what follows.
	health       health
	lastResponse time.Time

	// The current run of failures.
	failures                  int
	cause                     error     // The last failure.
	silentSince               time.Time // Since when the first failed attempt had been waiting.
	firstFailure, lastFailure time.Time

	pause     time.Duration
	nextProbe time.Time
	probing   bool
}

// allow returns nil if a request may be made. If it is a probe, the caller must call endProbe.
func (b *breaker) allow(failFast bool) (probe bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.rejectsLocked(failFast) {
		return false, nil
	}
	if b.probing || time.Now().Before(b.nextProbe) {
		return false, b.cause
	}
	b.probing = true
	return true, nil
}

func (b *breaker) endProbe() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.probing = false
}

// responded records a final response, or a part of one. That includes errors such as "not found".
func (b *breaker) responded() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.health, b.failures, b.pause, b.lastResponse = healthy, 0, 0, time.Now()
}

// failed records the failure of an attempt that was started at began.
func (b *breaker) failed(began time.Time, probe bool, cause error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now, before := time.Now(), b.health
	if b.failures == 0 || began.Sub(b.lastFailure) > idleGap {
		b.firstFailure, b.silentSince = now, began
		if b.lastResponse.After(began) {
			b.silentSince = b.lastResponse
		}
	}
	b.failures++
	b.cause, b.lastFailure = cause, now
	switch {
	case now.Sub(b.firstFailure) >= b.timeout:
		b.health = down
	case b.failures >= tolerated && now.Sub(b.silentSince) >= briefFailure:
		b.health = max(b.health, failing)
	}
	if b.health != healthy && (probe || before == healthy) {
		b.pause = min(max(2*b.pause, firstPause), longestPause)
		b.nextProbe = now.Add(b.pause)
	}
}

// rejects reports whether a call should stop retrying.
func (b *breaker) rejects(failFast bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.rejectsLocked(failFast)
}

func (b *breaker) rejectsLocked(failFast bool) bool {
	return b.health == down || b.health == failing && failFast
}

// throttling reports whether the last failure was a request to slow down.
func (b *breaker) throttling() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return errors.Is(b.cause, ErrThrottled)
}

// isOpen reports whether all calls fail at once.
func (b *breaker) isOpen() bool { return b.rejects(false) }

// openCause returns the last failure if the breaker is open.
func (b *breaker) openCause() error {
	if !b.isOpen() {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.cause
}
