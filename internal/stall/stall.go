// Package stall keeps a client that has stopped reading from holding on to what its request uses.
package stall

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// Timeout is how long a client may pause while its query holds memory or an SQL worker, whatever its protocol.
const Timeout = 30 * time.Second

// Limiter is a response writer that bounds the time of each write.
type Limiter interface{ LimitEachWrite(time.Duration) }

// Limit applies Timeout to the writes of a response. A test's recorder stays without a limit.
func Limit(w http.ResponseWriter) {
	switch w := w.(type) {
	case Limiter:
		w.LimitEachWrite(Timeout)
	case interface{ Unwrap() http.ResponseWriter }:
		Limit(w.Unwrap())
	}
}

// grace is enough to deliver the error to a client that is still reading.
const grace = 2 * time.Second

// ErrAborted is the cause of a cancellation that cannot wait for the client, because others need what its request holds.
var ErrAborted = errors.New("the query was aborted")

// AbortWrites makes blocked writes to w fail soon after ctx ends, or at once for ErrAborted. The caller must call stop before it cancels ctx itself.
func AbortWrites(ctx context.Context, w http.ResponseWriter) (stop func()) {
	done := make(chan struct{})
	cancel := context.AfterFunc(ctx, func() {
		defer close(done)
		deadline := time.Now()
		if !errors.Is(context.Cause(ctx), ErrAborted) {
			deadline = deadline.Add(grace)
		}
		_ = http.NewResponseController(w).SetWriteDeadline(deadline) // A test's recorder has no deadlines.
	})
	return func() {
		if !cancel() {
			<-done // w must not be used after the handler has returned.
		}
	}
}
