package node

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"herringbone/adapter/access"
)

// Every alias responds exactly as its route does, whatever the credentials.
func TestMimirPaths(t *testing.T) {
	r, token := guarded(t, access.ByToken)
	echo := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		tenant, err := access.TenantIDs(req)
		fmt.Fprint(w, req.URL.RequestURI(), " ", tenant, " ", err)
	})
	r.change(func(a *api) { a.write, a.query, a.sql = echo, echo, echo })
	h := r.handler()
	for alias, path := range map[string]string{
		"/api/v1/push":                                "/api/v1/write",
		"/api/v1/push/influx/write?precision=s":       "/write?precision=s",
		"/otlp/v1/metrics":                            "/api/v1/otlp/v1/metrics",
		"/prometheus/api/v1/query?query=up":           "/api/v1/query?query=up",
		"/prometheus/api/v1/read":                     "/api/v1/read",
		"/prometheus/api/v1/sql":                      "/api/v1/sql",
		"/prometheus/api/v1/label/a%2Fb/values":       "/api/v1/label/a%2Fb/values",
		"/prometheus/api/v1/status/config":            "/api/v1/status/config",
		"/prometheus/api/v1/admin/tsdb/delete_series": "/api/v1/admin/tsdb/delete_series",
		"/prometheus/api/v1/unknown":                  "/api/v1/unknown",
	} {
		headers := [][]string{nil}
		for _, right := range access.AllPermissions {
			for _, who := range []string{"crimson", "operator"} {
				auth := []string{"Authorization", token(who, right)}
				headers = append(headers, auth, append(auth, access.TenantHeader, "azure"), append(auth, "Sec-Fetch-Site", "cross-site"))
			}
		}
		served := false
		for _, header := range headers {
			got, want := ask(h, "POST", alias, header...), ask(h, "POST", path, header...)
			if got.Code != want.Code || got.Body.String() != want.Body.String() {
				t.Errorf("%s with %v: %d %s, want %d %s", alias, header, got.Code, got.Body, want.Code, want.Body)
			}
			served = served || got.Code == http.StatusOK
		}
		if !served {
			t.Errorf("%s was never served", alias)
		}
	}
	if metrics := ask(h, "GET", "/metrics", "Authorization", token("operator", access.Read)).Body.String(); !strings.Contains(metrics, `requests_total{code="401",handler="write"} 2`) {
		t.Error("/api/v1/push is not counted as a write")
	}
}

// Reloads and backups can be enabled individually, without the rest of the admin API.
func TestSeparateAdminSwitches(t *testing.T) {
	for _, tt := range []struct{ lifecycle, backup bool }{{false, false}, {true, false}, {false, true}} {
		r := newRoutes(false)
		r.lifecycle, r.backupAPI, r.reload = tt.lifecycle, tt.backup, says("")
		r.open(&api{backup: says("")})
		r.life.enter(phaseReady)
		h := r.handler()
		for call, enabled := range map[string]bool{
			"POST /-/reload": tt.lifecycle, "GET " + BackupPath: tt.backup,
			"POST /-/expire": false, "GET /api/v1/admin/deletes": false, "DELETE /api/v1/admin/tenants/a": false,
		} {
			method, path, _ := strings.Cut(call, " ")
			if w := ask(h, method, path); w.Code != map[bool]int{true: 200, false: 403}[enabled] {
				t.Errorf("%+v: %s returned %d %s", tt, call, w.Code, w.Body)
			}
		}
	}
}
