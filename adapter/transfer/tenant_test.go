package transfer

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestPreferTenantFallsBackOnlyForAnotherTenantsToken(t *testing.T) {
	for message, fallsBack := range map[string]bool{
		`token "writer" does not have access to tenant a`: true,
		"the token writer is not for the tenant a":        true,
		"tenant a is being deleted":                       false,
		"forbidden by a proxy":                            false,
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, message, http.StatusForbidden)
		}))
		t.Cleanup(server.Close)
		n, err := NewNode(server.URL, server.Client())
		if err != nil {
			t.Fatal(err)
		}
		same, err := n.PreferTenant(t.Context(), "a", nil)
		if same || (err == nil) != fallsBack || err != nil && !strings.Contains(err.Error(), message) {
			t.Errorf("%s: got %v, %v", message, same, err)
		}
	}
}
