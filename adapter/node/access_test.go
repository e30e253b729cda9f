package node

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/access"
	"herringbone/adapter/access/accesstest"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// guarded are the routes of a ready node with the tenants crimson and azure, and tokens for each right: of
// crimson, of crimson and azure, and of an operator.
func guarded(t *testing.T, mode access.Mode) (r *routes, token func(who string, right access.Permission) string) {
	t.Helper()
	r = newRoutes(true)
	notes := &accesstest.Store{}
	r.auth = &access.Authenticator{Configured: mode}
	r.auth.Connect(notes)
	r.access = &access.API{Gate: r.auth, Stored: func() []series.Tenant { return []series.Tenant{"azure", "crimson"} }}
	r.queries = &queries.HTTP{
		Names: queries.NewNames(), Tenant: access.TenantID,
		Metrics: func(_ context.Context, t series.Tenant) ([]string, error) { return []string{"of_" + string(t)}, nil },
	}
	g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "samples"}, []string{"tenant"})
	g.WithLabelValues("azure").Set(1)
	r.gatherer.(*prometheus.Registry).MustRegister(g)
	whose := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		t, err := access.TenantIDs(req)
		fmt.Fprint(w, "of ", t, " ", err)
	})
	all := says("azure and crimson")
	r.reload = all
	r.open(&api{
		write: whose, query: whose, sql: whose, usage: whose, deletes: whose, nodes: all, compactor: all, forget: all, shards: all,
		flush: func(context.Context) error { return nil }, maintenance: map[string]http.Handler{"/-/compact": all, "/-/expire": all, "/-/collect": all},
	})
	r.life.enter(phaseReady)
	made := map[string]string{}
	for _, right := range access.AllPermissions {
		for who, tenants := range map[string][]series.Tenant{"crimson": {"crimson"}, "both": {"crimson", "azure"}, "operator": nil} {
			v, err := access.IssueToken(t.Context(), notes, &access.Token{Name: who, Tenants: tenants, Operator: tenants == nil, Permissions: []access.Permission{right}})
			if err != nil {
				t.Fatal(err)
			}
			made[who+string(right)] = v.Text
		}
	}
	if err := r.auth.Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	return r, func(who string, right access.Permission) string { return "Bearer " + made[who+string(right)] }
}

var wildcard = regexp.MustCompile(`\{[a-z]+\}`)

// request is one that a route answers.
func (r route) request() (method, path string) {
	method, path, found := strings.Cut(r.pattern, " ")
	if !found {
		method, path = http.MethodGet, method
	}
	return method, wildcard.ReplaceAllString(strings.TrimSuffix(path, "{$}"), "crimson")
}

// TestAccessMatrix asks every route of a node with every right, for the own tenant and for a foreign one. It is
// made of the table of routes: a new one is in it.
func TestAccessMatrix(t *testing.T) {
	r, token := guarded(t, access.ByToken)
	h := r.handler()
	var open []string
	for _, route := range r.table() {
		method, path := route.request()
		want := func(who string, code, wanted int, body string) {
			t.Helper()
			if refused := code == 401 || code == 403; wanted != 200 && code != wanted || wanted == 200 && refused {
				t.Errorf("%s %s of %s: %d %.200s, want %d", method, path, who, code, body, wanted)
			}
		}
		anonymous := ask(h, method, path)
		if route.need.Right == access.Open {
			want("anybody", anonymous.Code, 200, anonymous.Body.String())
			open = append(open, route.pattern)
			continue
		}
		want("anybody", anonymous.Code, 401, anonymous.Body.String())
		if w := ask(h, http.MethodOptions, path); strings.Contains(w.Body.String(), "crimson") || strings.Contains(w.Body.String(), "azure") {
			t.Errorf("OPTIONS %s: %s", path, w.Body)
		}
		if w := ask(h, method, path, "Authorization", token("crimson", access.Read)+"x"); w.Code != 401 {
			t.Errorf("%s %s with a wrong token: %d", method, path, w.Code)
		}
		for _, right := range access.AllPermissions {
			wanted := map[bool]int{true: 200, false: 403}
			own := ask(h, method, path, "Authorization", token("crimson", right))
			want("crimson with "+string(right), own.Code, wanted[right == route.need.Right && !route.need.Operator], own.Body.String())
			if text := own.Body.String(); strings.Contains(text, "azure") {
				t.Errorf("%s %s tells crimson of azure: %.300s", method, path, text)
			}
			for _, foreign := range []string{"azure", "nobody", "crimson|azure", "../azure"} {
				w := ask(h, method, path, "Authorization", token("crimson", right), access.TenantHeader, foreign)
				if w.Code != 403 && w.Code != 400 {
					t.Errorf("%s %s of crimson for %s: %d %.200s", method, path, foreign, w.Code, w.Body)
				}
			}
			if method != http.MethodDelete {
				operator := ask(h, method, path, "Authorization", token("operator", right), access.TenantHeader, "azure")
				want("an operator with "+string(right), operator.Code, wanted[right == route.need.Right], operator.Body.String())
			}
		}
	}
	for _, pattern := range open {
		if strings.HasSuffix(pattern, "/api/v1/status/sign_in") { // A browser needs it to obtain a token.
			continue
		}
		if strings.Contains(pattern, "/api/") || strings.Contains(pattern, "/debug") || strings.Contains(pattern, "metrics") || strings.HasPrefix(pattern, "POST") {
			t.Errorf("anybody may use %s", pattern)
		}
	}
	// What belongs to one tenant is told from what belongs to all.
	for _, path := range []string{"/api/v1/query", "/api/v1/sql"} {
		if got := ask(h, "GET", path, "Authorization", token("both", access.Read)).Body.String(); got != "of azure|crimson <nil>" {
			t.Errorf("%s with a token of both: %s", path, got)
		}
		if got := ask(h, "GET", path, "Authorization", token("both", access.Read), access.TenantHeader, "azure").Body.String(); got != "of azure <nil>" {
			t.Errorf("%s with a token of both for one: %s", path, got)
		}
	}
}

// TestAccessByHeader: a proxy says whose a request is. One with a tenant has no access to the node itself.
func TestAccessByHeader(t *testing.T) {
	r, _ := guarded(t, access.ByHeader)
	h := r.handler()
	for _, route := range r.table() {
		method, path := route.request()
		if route.need.Right == access.Open || method == http.MethodDelete || method == http.MethodPatch {
			continue
		}
		with, without := ask(h, method, path, access.TenantHeader, "crimson"), ask(h, method, path)
		if with.Code == 403 != route.need.Operator || with.Code == 401 || strings.Contains(with.Body.String(), "azure") {
			t.Errorf("%s %s for crimson: %d %.200s", method, path, with.Code, with.Body)
		}
		if without.Code == 401 == (route.need.Operator || route.need.OfAll) || without.Code == 403 {
			t.Errorf("%s %s without a tenant: %d %.200s", method, path, without.Code, without.Body)
		}
	}
}

// No route ignores a tenant header while tenants are off by default. Writes get a status that clients retry.
func TestEveryRouteRejectsATenantWithoutTenants(t *testing.T) {
	r, _ := guarded(t, access.Off)
	h := r.handler()
	for _, route := range r.table() {
		if route.need.Right == access.Open {
			continue
		}
		want := http.StatusBadRequest
		if route.need.Right == access.Write {
			want = http.StatusServiceUnavailable
		}
		method, path := route.request()
		if w := ask(h, method, path, access.TenantHeader, "azure"); w.Code != want || !strings.Contains(w.Body.String(), "tenants.mode") {
			t.Errorf("%s %s: %d %.200s", method, path, w.Code, w.Body)
		}
	}
}

// TestAccessOff: with tenants.mode: off, nothing that a request says of tenants or tokens changes whose samples it is about.
func TestAccessOff(t *testing.T) {
	r, _ := guarded(t, access.Off)
	r.auth.ExplicitOff = true
	h := r.handler()
	for _, path := range []string{"/api/v1/write", "/api/v1/query", "/api/v1/sql", "/federate", "/api/v1/read"} {
		for _, header := range [][]string{nil, {access.TenantHeader, "azure"}, {"Authorization", "Bearer x"}, {access.TenantHeader, "../.."}} {
			if w := ask(h, "POST", path, header...); w.Code != 200 || w.Body.String() != "of default <nil>" {
				t.Errorf("%s with %v: %d %s", path, header, w.Code, w.Body)
			}
		}
	}
	if !slices.ContainsFunc(r.table(), func(r route) bool { return r.pattern == "/api/v1/write" }) {
		t.Error("the table of routes is empty")
	}
}
