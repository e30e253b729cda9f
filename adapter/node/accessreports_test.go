package node

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"
)

func TestNodesBehind(t *testing.T) {
	c := tenantNode(t).dir.Catalog
	for node, version := range map[string]int64{"current": 7, "old": 6, "stopped": stoppedVersion} {
		if err := reportVersion(t.Context(), c, node, version); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := nodesBehind(t.Context(), c, 7); err != nil || !slices.Equal(got, []string{"old"}) {
		t.Errorf("got %v, error %v", got, err)
	}
}

func TestNextOwnerDoesNotInheritRetention(t *testing.T) {
	do := requester(t, tenantNode(t))
	old := fmt.Sprint("m value=1 ", time.Now().Add(-48*time.Hour).UnixNano())
	do(http.StatusOK, "", http.MethodPost, "/api/v1/admin/tenants", `{"name": "acme", "settings": {"retention": "1h"}}`)
	do(http.StatusBadRequest, "acme", http.MethodPost, "/write", old)
	do(http.StatusOK, "", http.MethodDelete, "/api/v1/admin/tenants/acme", "")
	do(http.StatusNoContent, "acme", http.MethodPost, "/write", old)
}
