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
	} {
		if text := do(http.StatusNotFound, "acme", http.MethodPost, wrong, ""); !strings.Contains(text, "use "+right) {
			t.Errorf("%s: %s", wrong, text)
		}
	}
	do(http.StatusNoContent, "acme", http.MethodPost, "/api/v1/push/influx/write", "m value=1")
}

func TestRemoteWriteToAnotherProtocolNamesTheRightPath(t *testing.T) {
	h := tenantNode(t).routes.handler()
	post := func(path, body string) *httptest.ResponseRecorder {
		req, w := httptest.NewRequest(http.MethodPost, path, strings.NewReader(body)), httptest.NewRecorder()
		req.Header = http.Header{"X-Prometheus-Remote-Write-Version": {"0.1.0"}, "Content-Type": {"application/x-protobuf"}, "X-Scope-Orgid": {"acme"}}
		h.ServeHTTP(w, req)
		return w
	}
	for _, path := range []string{"/write", "/api/v1/read", "/api/v1/otlp/v1/metrics", "/api/v1/import", "/api/v1/write", "/api/v1/push"} {
		w, want := post(path, "\xff\xff"), `"`+path+`" does not accept remote write: use /api/v1/write`+"\n"
		if hinted := w.Body.String() == want; w.Code != http.StatusBadRequest || hinted == (canonicalPath(path) == "/api/v1/write") {
			t.Errorf("%s: %d %q", path, w.Code, w.Body)
		}
	}
	if w := post("/write", "m value=1"); w.Code != http.StatusNoContent {
		t.Errorf("line protocol with the header of remote write: %d %s", w.Code, w.Body)
	}
}
