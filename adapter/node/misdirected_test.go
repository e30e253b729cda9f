package node

import (
	"net/http"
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
