package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"herringbone/internal/tier"
)

// The next owner of a deleted tenant's name inherits neither its HA election nor its forwarding queue.
func TestDeletedTenantLeavesNoWriteState(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	defer receiver.Close()
	n := newNode(t, fmt.Sprintf(`
tenants: {mode: header, require_header: false}
remote_write: {ha_tracker: {enabled: true, failover_timeout: 1h}}
forward: {remote_write: [{url: %q}]}
`, receiver.URL))
	n.startReady()
	writeAs := func(replica string) {
		t.Helper()
		line := "up,cluster=eu,__replica__=" + replica + " value=1"
		if _, err := n.withHeader("X-Scope-OrgID", "acme").do(http.MethodPost, "/write", "text/plain", []byte(line)); err != nil {
			t.Fatal(err)
		}
	}
	queueIsEmpty := func() bool {
		return regexp.MustCompile(`(?m)^herringbone_forward_queue_bytes\{.*\} 0$`).MatchString(n.mustDo(http.MethodGet, "/metrics", "", ""))
	}
	if writeAs("old"); queueIsEmpty() {
		t.Fatal("the write was not queued")
	}
	n.flush()
	if n.mustDo(http.MethodDelete, "/api/v1/admin/tenants/acme", "", ""); !queueIsEmpty() {
		t.Error("the deleted tenant's samples are still queued")
	}
	if writeAs("new"); queueIsEmpty() { // Only stored samples are queued.
		t.Error("the new owner's replica was treated as a standby")
	}
	n.process.stop()
}
