package access

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"herringbone/adapter/access/accesstest"
	"herringbone/storage/series"
)

func TestTokenLimitsRequestsOutsideTokenMode(t *testing.T) {
	for _, mode := range []Mode{Off, ByHeader} {
		store := &accesstest.Store{}
		issue := func(name string, tenant series.Tenant, p Permission, selectors ...string) string {
			issued, err := IssueToken(t.Context(), store, &Token{Name: name, Tenants: []series.Tenant{tenant}, Permissions: []Permission{p}, Selectors: selectors})
			must(t, err)
			return "Bearer " + issued.Text
		}
		writer, shop := issue("writer", "default", Write), issue("shop", "default", Read, `{namespace="shop"}`)
		otherWriter, otherReader := issue("other-writer", "a", Write), issue("other-reader", "a", Read)
		g, reading := start(t, &Authenticator{Configured: mode}, store), Requirement{Right: Read, Filters: true}
		status := func(need Requirement, credentials string) int {
			if mode == Off {
				return statusOf(g, need, "Authorization", credentials)
			}
			return statusOf(g, need, "Authorization", credentials, TenantHeader, "default")
		}
		for name, c := range map[string][2]int{
			"allowed write":            {status(writing, writer), 200},
			"allowed read":             {status(reading, shop), 200},
			"credentials of a proxy":   {status(writing, "Bearer other"), 200},
			"write without permission": {status(writing, shop), 503},
			"read without permission":  {status(reading, writer), 403},
			"write of another tenant":  {status(writing, otherWriter), 503},
			"read of another tenant":   {status(reading, otherReader), map[Mode]int{Off: 400, ByHeader: 403}[mode]},
			"revoked token":            {status(writing, "Bearer "+tokenPrefix+"ABCDEFGH23_GONE"), 503},
			"password like a token":    {status(writing, "Bearer "+tokenPrefix+"prod"), 200},
		} {
			if c[0] != c[1] {
				t.Errorf("mode %s, %s: status %d, want %d", mode, name, c[0], c[1])
			}
		}

		r := httptest.NewRequest(http.MethodGet, "/api/v1/query", nil)
		r.Header.Set("Authorization", shop)
		r.Header.Set(TenantHeader, "default")
		r, end, err := g.admit(r, reading)
		must(t, err)
		if f, err := Filter(r.Context()); err != nil || !f.Restricts() {
			t.Errorf("mode %s: the token's selectors do not apply: %v", mode, err)
		}
		end()

		if mode == ByHeader {
			r := httptest.NewRequest(http.MethodGet, "/api/v1/tenants/usage", nil)
			r.Header.Set("Authorization", otherReader)
			r, end, err := g.admit(r, Requirement{Right: Read})
			must(t, err)
			if got, err := TenantFilter(r.Context()); err != nil || len(got) != 1 || got[0] != "a" {
				t.Errorf("without the header, the token of tenant a sees %v, error %v", got, err)
			}
			end()
		}
		if mode == Off {
			if got := statusOf(start(t, &Authenticator{ExplicitOff: true}, store), writing, "Authorization", otherWriter); got != 200 {
				t.Errorf("with tenants.mode: off, status %d", got)
			}
		}
	}
}
