package transfer

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestTLSErrorsAreNotRetried(t *testing.T) {
	plain, secure := httptest.NewServer(http.NotFoundHandler()), httptest.NewUnstartedServer(http.NotFoundHandler())
	defer plain.Close()
	// With TLS 1.2, a missing client certificate fails the handshake rather than a later read or write.
	secure.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MaxVersion: tls.VersionTLS12}
	secure.StartTLS()
	defer secure.Close()
	tlsPort := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "Client sent an HTTP request to an HTTPS server.", http.StatusServiceUnavailable)
	}))
	defer tlsPort.Close()
	for name, tt := range map[string]struct {
		url     string
		client  *http.Client
		retried bool
	}{
		"unknown CA":            {secure.URL, plain.Client(), false},
		"no client certificate": {secure.URL, secure.Client(), false},
		"server without TLS":    {"https://" + plain.Listener.Addr().String(), secure.Client(), false},
		"client without TLS":    {tlsPort.URL, plain.Client(), false},
		"connection closed":     {closingServer(t), plain.Client(), true},
	} {
		n, err := NewNode(tt.url, tt.client)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		n.OnRetry = func(error) { cancel() }
		res, err := n.send(ctx, request{method: http.MethodGet, path: "/"})
		if res != nil {
			_ = res.Body.Close()
		}
		if retried := ctx.Err() != nil; err == nil || retried != tt.retried || Temporary(err) != tt.retried {
			t.Errorf("%s: retried: %v, temporary: %v, error: %v", name, retried, Temporary(err), err)
		}
		cancel()
	}
}

// closingServer returns the URL of a server that closes each connection without a response.
func closingServer(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	t.Cleanup(server.Close)
	return server.URL
}
