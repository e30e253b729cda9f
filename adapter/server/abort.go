package server

import "net/http"

// resetOnAbort resets the connection if next aborts an HTTP/1.0 response by panicking. In that version, which nginx uses
// by default, a closed connection marks the normal end of a response, so a partial result would look complete.
func resetOnAbort(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		returned := false
		if c, _ := r.Context().Value(connectionKey{}).(*connection); c != nil && !r.ProtoAtLeast(1, 1) {
			defer func() {
				if !returned {
					_ = c.SetLinger(0) // It fails only if the connection is already closed.
					_ = c.TCPConn.Close()
				}
			}()
		}
		next.ServeHTTP(w, r)
		returned = true
	})
}
