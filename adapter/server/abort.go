package server

import (
	"net"
	"net/http"
)

// resetUnlessComplete makes the connection end with a reset if an HTTP/1.0 response is cut short, whether by a panic,
// the shutdown timeout or the death of the process. In that version, which nginx uses by default, a closed connection
// marks the normal end of a response, so a partial result would look complete.
func resetUnlessComplete(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, _ := r.Context().Value(connectionKey{}).(*connection)
		if c == nil || r.ProtoAtLeast(1, 1) {
			next.ServeHTTP(w, r)
			return
		}
		_ = c.SetLinger(0) // It fails only if the connection is already closed.
		complete, writes := false, c.writes.Load()
		defer func() {
			if complete {
				_ = c.SetLinger(-1)
			} else {
				_ = c.TCPConn.Close() // Before TLS can announce a normal end.
			}
		}()
		next.ServeHTTP(w, r)
		// Flushing a short response that has not been started would remove its Content-Length.
		complete = c.writes.Load() == writes || http.NewResponseController(w).Flush() == nil
	})
}

// Write implements net.Conn. It keeps TLS from announcing a normal end when the shutdown timeout cuts connections.
func (c *connection) Write(p []byte) (int, error) {
	if c.all.cutting.Load() {
		return 0, net.ErrClosed
	}
	c.writes.Add(1)
	return c.TCPConn.Write(p)
}
