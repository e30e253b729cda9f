package node

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/access"
	"herringbone/adapter/datadir"
	"herringbone/ring"
	"herringbone/ring/member"
	"herringbone/storage/block"
	"herringbone/storage/catalog"
)

// A node of release 0.3.0 cannot read Iceberg-compatible files, so the setting is rejected until it has been upgraded.
// Likewise for release 0.5.0 and limits per team.
func TestSettingsNeedUpgradedNodes(t *testing.T) {
	t.Parallel()
	c, err := catalog.OpenSQLite(t.Context(), filepath.Join(t.TempDir(), datadir.CatalogName), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	join := func(name string, about member.About) *ring.Ring {
		r, err := ring.Open(t.Context(), ring.Options{
			Catalog: c, Shared: true, Self: ring.Node{ID: name, Name: name, Size: 1}, About: about,
			Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	current := member.About{FileFormat: block.IcebergFormat, TeamLimits: true, BlockedQueries: true}
	n := &node{ring: join("node-a", current)}
	r, token := guarded(t, access.ByToken)
	r.access.Outdated, r.access.Check = n.accessAPI().Outdated, func(json.RawMessage) error { return nil }
	handler := r.handler()
	request := func(method, path, body string, status int, text string) {
		t.Helper()
		w, req := httptest.NewRecorder(), httptest.NewRequest(method, "/api/v1/admin/tenants"+path, strings.NewReader(body))
		req.Header.Set("Authorization", token("operator", access.Admin))
		if handler.ServeHTTP(w, req); w.Code != status || !strings.Contains(w.Body.String(), text) {
			t.Errorf("%s %s returns %d %s, want %d with %q", method, body, w.Code, w.Body, status, text)
		}
	}
	enable := func(status int, text string) {
		t.Helper()
		request(http.MethodPost, "", `{"name": "new", "settings": {"iceberg": true}}`, status, text)
		request(http.MethodPatch, "/crimson", `{"settings": {"iceberg": true}}`, status, text)
	}
	join("node-b", member.About{})
	enable(http.StatusConflict, "settings: node-b.")
	request(http.MethodPatch, "/crimson", `{"settings": {"retention": "1y"}}`, http.StatusOK, `{"retention":"1y"}`)
	join("node-b", member.About{FileFormat: block.IcebergFormat})
	enable(http.StatusOK, `"iceberg":true`)

	teamLimits := func(block string) string { return `"settings": {"limits": {"active_series_per_team": ` + block + `}}}` }
	request(http.MethodPost, "", `{"name": "other", `+teamLimits("null"), http.StatusConflict, "settings: node-b.")
	request(http.MethodPatch, "/crimson", "{"+teamLimits(`{"default": 1}`), http.StatusConflict, "settings: node-b.")
	request(http.MethodPatch, "/crimson", "{"+teamLimits("null"), http.StatusOK, `"limits":{}`)
	const blocked = `{"settings": {"blocked_queries": [{"query": "up", "reason": "r"}]}}`
	request(http.MethodPatch, "/crimson", blocked, http.StatusConflict, "settings: node-b.")
	join("node-b", current)
	request(http.MethodPatch, "/crimson", blocked, http.StatusOK, "blocked_queries")
	request(http.MethodPatch, "/crimson", "{"+teamLimits(`{"default": 1}`), http.StatusOK, `{"default":1}`)
}
