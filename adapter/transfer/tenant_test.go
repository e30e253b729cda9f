package transfer

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestPreferTenantFallsBackOnlyForAnotherTenantsToken(t *testing.T) {
	for name, tt := range map[string]struct {
		status    int
		identity  string
		fallsBack bool
	}{
		"another tenant's token":  {200, `{"tenant":"b","multiTenancy":true}`, true},
		"the default's token":     {200, `{"tenant":"default","multiTenancy":true}`, true},
		"a token of two tenants":  {200, `{"tenant":"a|b","multiTenancy":true}`, false},
		"an operator token":       {200, `{"tenant":"default","multiTenancy":true,"anyTenant":true}`, false},
		"no multi-tenancy":        {200, `{"tenant":"default"}`, false},
		"a tenant being deleted":  {403, `{}`, false},
		"an older node":           {404, `{}`, false},
		"an unparseable response": {200, `<`, false},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/"+identityPath {
				t.Errorf("%s: request to %s", name, r.URL.Path)
			}
			w.WriteHeader(tt.status)
			fmt.Fprintf(w, `{"data":%s}`, tt.identity)
		}))
		t.Cleanup(server.Close)
		n, err := NewNode(server.URL, server.Client())
		if err != nil {
			t.Fatal(err)
		}
		same, err := n.PreferTenant(t.Context(), "a", nil)
		if err != nil || same == tt.fallsBack || (n.tenant == "a") != same {
			t.Errorf("%s: got %v, %v and header %q", name, same, err, n.tenant)
		}
	}
}
