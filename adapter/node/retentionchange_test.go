package node

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestShorterRetentionOfASmallTenantIsGuarded(t *testing.T) {
	n := tenantNode(t)
	do := requester(t, n)
	for _, days := range []time.Duration{0, 10, 20, 30} {
		do(http.StatusNoContent, "acme", http.MethodPost, "/write", fmt.Sprint("m value=1 ", time.Now().Add(-days*24*time.Hour).UnixNano()))
	}
	do(http.StatusNoContent, "", http.MethodPost, "/-/flush", "")
	set := func(status int, retention string) string {
		t.Helper()
		return do(status, "", http.MethodPatch, "/api/v1/admin/tenants/acme", `{"settings": {"retention": `+retention+`}}`)
	}
	if text := set(http.StatusBadRequest, `"1d"`); !strings.Contains(text, "retention.max_share") {
		t.Error(text)
	}
	set(http.StatusOK, `"25d"`)

	c := *n.applied.Load()
	if err := c.Storage.Retention.Set("1d"); err != nil {
		t.Fatal(err)
	}
	n.applied.Store(new(c))
	set(http.StatusBadRequest, "null") // The shorter default would apply.
	c.Retention.MaxShare = 1
	n.applied.Store(new(c))
	set(http.StatusOK, `"1d"`)
}
