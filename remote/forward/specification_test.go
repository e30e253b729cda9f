package forward

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/common/version"

	"herringbone/storage/series"
)

// reservedHeaders are those that a sender of the 1.0 message must set, and must not let users configure.
var reservedHeaders = map[string]string{
	"Content-Encoding":                  "snappy",
	"Content-Type":                      "application/x-protobuf",
	"X-Prometheus-Remote-Write-Version": "0.1.0",
	"User-Agent":                        "herringbone/" + version.Version,
}

func TestForwardSendsReservedHeaders(t *testing.T) {
	received := make(chan http.Header, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { received <- r.Header }))
	defer server.Close()
	f := mustForward(t, forwardTo(t, server.URL, ""))
	f.Forward(series.DefaultTenant, agedBatch(0, "m"))
	runUntil(t, f, func() bool { return len(received) > 0 })
	if t.Failed() {
		return
	}
	got := <-received
	for name, want := range reservedHeaders {
		if values := strings.Join(got.Values(name), ", "); values != want {
			t.Errorf("%s is %q, want %q", name, values, want)
		}
	}
}
