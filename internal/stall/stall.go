// Package stall keeps a client that has stopped reading from holding on to a request that was cancelled.
package stall

import (
	"context"
	"net/http"
	"time"
)

// grace is enough to deliver the error to a client that is still reading.
const grace = 2 * time.Second

// AbortWrites makes blocked writes to w fail soon after ctx ends. The caller must call stop before it cancels ctx itself.
func AbortWrites(ctx context.Context, w http.ResponseWriter) (stop func()) {
	done := make(chan struct{})
	cancel := context.AfterFunc(ctx, func() {
		defer close(done)
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(grace)) // A test's recorder has no deadlines.
	})
	return func() {
		if !cancel() {
			<-done // w must not be used after the handler has returned.
		}
	}
}
