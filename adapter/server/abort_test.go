package server

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
)

func TestAbortedHTTP10ResponseIsAnError(t *testing.T) {
	s := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write(make([]byte, 16<<10)) // More than the server buffers, so that there is no Content-Length.
		if r.URL.Path == "/abort" {
			panic(http.ErrAbortHandler)
		}
	}))
	for path, wantError := range map[string]bool{"/abort": true, "/": false} {
		c, err := new(net.Dialer).DialContext(t.Context(), "tcp", s.Address())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if _, err := fmt.Fprintf(c, "GET %s HTTP/1.0\r\n\r\n", path); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadAll(c); (err != nil) != wantError {
			t.Errorf("%s: error %v", path, err)
		}
	}
}
