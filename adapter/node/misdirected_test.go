package node

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAWriteToAWrongPathNamesTheRightOne(t *testing.T) {
	do := requester(t, tenantNode(t))
	for wrong, right := range map[string]string{
		"/api/v1/receive": "/api/v1/write", "/prometheus/api/v1/receive": "/api/v1/write", "/api/prom/push": "/api/v1/write",
		"/insert/0/prometheus/api/v1/write": "/api/v1/write", "/otel/v1/metrics": "/api/v1/otlp/v1/metrics", "/insert/0/influx/write": "/write",
		"/api/v1/push/": "/api/v1/write", "/api/v1/otlp": "/api/v1/otlp/v1/metrics",
	} {
		if text := do(http.StatusNotFound, "acme", http.MethodPost, wrong, ""); !strings.Contains(text, "use "+right) {
			t.Errorf("%s: %s", wrong, text)
		}
	}
	do(http.StatusTemporaryRedirect, "", http.MethodPost, "/api/v1/otlp/v1/metrics/", "")
	do(http.StatusTemporaryRedirect, "", http.MethodPost, "/api/v1/write/", "m value=1")
	do(http.StatusNoContent, "acme", http.MethodPost, "/api/v1/push/influx/write", "m value=1")
}

func TestRemoteWriteToAnotherRouteNamesTheRightPath(t *testing.T) {
	h := tenantNode(t).routes.handler()
	hinted := func(path, agent, encoding string) bool {
		req, w := httptest.NewRequest(http.MethodPost, path, strings.NewReader("\x00")), httptest.NewRecorder()
		req.Header = http.Header{
			"X-Prometheus-Remote-Write-Version": {"0.1.0"}, "Content-Type": {"application/x-protobuf"}, "Content-Encoding": {encoding},
			"User-Agent": {agent}, "X-Scope-Orgid": {"acme"},
		}
		h.ServeHTTP(w, req)
		return w.Code == http.StatusNotFound && strings.Contains(w.Body.String(), "use /api/v1/write")
	}
	for _, path := range []string{"/write", "/api/v1/read", "/v1/metrics", "/api/v1/import", "/api/v1/labels", "/api/v1/write", "/api/v1/write/", "/api/v1/push"} {
		if got := hinted(path, "Prometheus/3.0.0", "snappy"); got == (canonicalPath(path) == "/api/v1/write") {
			t.Errorf("%s is rejected: %t", path, got)
		}
	}
	if !hinted("/api/v1/write/", "vmagent", "zstd") {
		t.Error("remote write with zstd is redirected to line protocol")
	}
	if hinted("/write", "Telegraf", "") || hinted("/api/v1/read", "script", "snappy") {
		t.Error("another protocol with a header of remote write is rejected")
	}
}

// OTLP accepts gzip too, and would skip every field of a 2.0 message as unknown.
func TestRemoteWriteWithGzipToOTLPNamesTheRightPath(t *testing.T) {
	req, w := httptest.NewRequest(http.MethodPost, "/v1/metrics", nil), httptest.NewRecorder()
	req.Header = http.Header{
		"X-Prometheus-Remote-Write-Version": {"2.0.0"}, "Content-Type": {"application/x-protobuf;proto=io.prometheus.write.v2.Request"},
		"Content-Encoding": {"gzip"}, "X-Scope-Orgid": {"acme"},
	}
	tenantNode(t).routes.handler().ServeHTTP(w, req)
	if w.Code != http.StatusNotFound || !strings.Contains(w.Body.String(), "use /api/v1/write") {
		t.Errorf("status %d: %s", w.Code, w.Body)
	}
}
