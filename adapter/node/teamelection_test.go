package node

import (
	"strings"
	"testing"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/remote/election"
)

func TestElectionsOfTeamsAreListedAndErased(t *testing.T) {
	t.Parallel()
	cfg := config.Default()
	cfg.Tenants.Mode, cfg.SelfMonitoring.Enabled, cfg.RemoteWrite.HATracker.Enabled = "token", false, true
	n := runNodeWith(t, cfg)
	x := teams{node: n, t: t, root: n.routes.handler()}
	x.ok(x.token("acme", `{ns="shop"}`), "POST /write", "up,ns=shop,cluster=eu,__replica__=a value=1")
	x.ok(x.token("acme", `{ns="shop"}`), "POST /write", "up,ns=shop,cluster=eu,__replica__=b value=1")
	listed := x.ok(x.token("acme"), "GET /api/v1/status/ha_tracker", "")
	if !strings.Contains(listed, `"cluster":"eu","elected":"a"`) || !strings.Contains(listed, `"selectors":"{ns=\"shop\"}"`) {
		t.Errorf("elections: %s", listed)
	}
	if !strings.Contains(listed, `"standbys":[{"replica":"b","dropped_samples":1,`) {
		t.Errorf("standbys: %s", listed)
	}
	operator, err := access.IssueOperatorToken(t.Context(), n.dir.Catalog, "operator")
	x.check(err)
	x.ok(operator.Text, "DELETE /api/v1/admin/tenants/acme", "")
	if left, err := election.List(t.Context(), n.dir.Catalog, "acme"); err != nil || len(left) > 0 {
		t.Errorf("elections of the deleted tenant: %v, %v", left, err)
	}
}
