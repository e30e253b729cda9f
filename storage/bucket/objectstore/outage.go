package objectstore

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"herringbone/storage/bucket"
)

// Outage returns the last error if all requests, all reads or all uploads have failed for Options.Patience. It makes no request.
//
// Only a success ends a run of failures, so the kind of error does not matter: a store that has lost its quorum may just throttle.
// The breakers alone cannot tell, because any final response closes them, as from a store that denies access or serves only reads.
func (s *Store) Outage() error {
	return cmp.Or(s.breaker.openCause(), s.failedUploads.lastedFor(s.options.Patience), s.failedReads.lastedFor(s.options.Patience))
}

// recordOutcome notes the result of one attempt for Outage.
func (s *Store) recordOutcome(ctx context.Context, kind string, err error) {
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	if errors.Is(err, bucket.ErrNotFound) || errors.Is(err, bucket.ErrExists) {
		err = nil
	}
	switch {
	case isRead(kind):
		s.failedReads.record(err)
	case kind == "put":
		s.failedUploads.record(err)
	}
}

// failureRunGap ends a run of failures. A node that needs the store retries more often, and one that no longer does, because
// another replica has flushed for it, would never see a success.
const failureRunGap = time.Minute

// failureRun is a sequence of failed requests without a success. It is safe for concurrent use.
type failureRun struct {
	mu          sync.Mutex
	cause       error // nil after a success.
	first, last time.Time
}

func (r *failureRun) record(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if !r.ongoingLocked() {
		r.first = now
	}
	r.cause, r.last = err, now
}

func (r *failureRun) ongoingLocked() bool {
	return r.cause != nil && time.Since(r.last) <= failureRunGap
}

// lastedFor returns the last error if the run has lasted for some time and has not ended.
func (r *failureRun) lastedFor(d time.Duration) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ongoingLocked() && r.last.Sub(r.first) >= d {
		return r.cause
	}
	return nil
}
