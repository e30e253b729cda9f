package server

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
)

func TestIncompleteHTTP10ResponseIsAnError(t *testing.T) {
	s := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write(make([]byte, 16<<10)) // More than the server buffers, so that there is no Content-Length.
		switch r.URL.Path {
		case "/abort":
			panic(http.ErrAbortHandler)
		case "/shutdown":
			<-r.Context().Done()
		}
	}))
	for _, path := range []string{"/abort", "/complete", "/shutdown"} {
		c, err := new(net.Dialer).DialContext(t.Context(), "tcp", s.Address())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if _, err := fmt.Fprintf(c, "GET %s HTTP/1.0\r\n\r\n", path); err != nil {
			t.Fatal(err)
		}
		if path == "/shutdown" {
			if _, err := c.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			expired, cancel := context.WithCancel(t.Context())
			cancel()
			if s.Shutdown(expired) == nil {
				t.Error("the shutdown did not cut the request")
			}
		}
		if _, err := io.ReadAll(c); (err == nil) != (path == "/complete") {
			t.Errorf("%s: error %v", path, err)
		}
	}
}

func TestShortHTTP10ResponseHasALength(t *testing.T) {
	c, err := new(net.Dialer).DialContext(t.Context(), "tcp", startServer(t, says("ok")).Address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if _, err := io.WriteString(c, "GET / HTTP/1.0\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(c); err != nil || !bytes.Contains(got, []byte("Content-Length: ")) {
		t.Errorf("got %q, error %v", got, err)
	}
}
