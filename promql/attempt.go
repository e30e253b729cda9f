package promql

import (
	"context"
	"maps"
	"net/http"

	"herringbone/internal/stall"
	"herringbone/storage/budget"
)

// serveAttempt runs the handler of a read once. If the read must be restarted, the client sees nothing of this attempt, and
// the headers of w are reset to header.
func serveAttempt(handler http.Handler, w http.ResponseWriter, r *http.Request, header http.Header) {
	if body, ok := r.Body.(*remoteReadBody); ok {
		body.rewind()
	}
	attempt := &attemptWriter{ResponseWriter: w, ctx: r.Context(), memory: budget.ReservationOf(r.Context())}
	defer func() {
		if attempt.respond() {
			attempt.stop()
			return
		}
		if p := recover(); p != nil && p != http.ErrAbortHandler { //nolint:errorlint // net/http compares it in the same way.
			panic(p)
		}
		clear(w.Header())
		maps.Copy(w.Header(), header)
	}()
	handler.ServeHTTP(attempt, r)
}

// attemptWriter makes an attempt the last one with its first write, or else discards its response.
type attemptWriter struct {
	http.ResponseWriter
	ctx    context.Context // Of the attempt.
	memory *budget.Reservation
	stop   func() // Set once the response has begun.
}

func (w *attemptWriter) respond() bool {
	if w.stop == nil && w.memory.Respond() {
		stall.Limit(w.ResponseWriter)
		w.stop = stall.AbortWrites(w.ctx, w.ResponseWriter)
	}
	return w.stop != nil
}

func (w *attemptWriter) WriteHeader(code int) {
	if w.respond() {
		w.ResponseWriter.WriteHeader(code)
	}
}

func (w *attemptWriter) Write(b []byte) (int, error) {
	if !w.respond() {
		return len(b), nil // Handlers would log an error.
	}
	return w.ResponseWriter.Write(b)
}

func (w *attemptWriter) Flush() {
	if f, ok := w.ResponseWriter.(http.Flusher); ok && w.respond() {
		f.Flush()
	}
}
