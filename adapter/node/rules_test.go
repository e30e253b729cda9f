package node

import (
	"net/http"
	"strings"
	"testing"

	"herringbone/storage/catalog"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

const editedGroup = `name: g
interval: 1s
query_offset: 0s
rules:
- {record: recorded, expr: count(m) or vector(0)}
- {alert: Always, expr: vector(1), annotations: {seen: '{{ query "count(m) or vector(0)" | first | value }} series'}}
`

// TestRulesAPI makes the requests that Grafana makes, and then deletes the tenant.
func TestRulesAPI(t *testing.T) {
	n := tenantNode(t)
	h := n.routes.handler()
	n.tenantLimits.Store(&tenantLimits{defaults: &limits.Limits{RuleGroups: 1, RulesPerGroup: 2}})
	fillTenant(t, n, "b")
	expect := func(request, tenant, body string, code int, want string) {
		t.Helper()
		method, target, _ := strings.Cut(request, " ")
		if w := send(h, method, target, tenant, []byte(body)); w.Code != code || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s as %q: got %d %s, want %d %q", request, tenant, w.Code, w.Body, code, want)
		}
	}
	const namespace = "/config/v1/rules/team%2Fone"
	expect("GET /api/v1/status/buildinfo", "a", "", 200, `"features":{"ruler_config_api":"true"}`)
	expect("GET /config/v1/rules/test/test", "a", "", 404, "group does not exist")
	expect("GET "+namespace, "a", "", 404, "no rule groups found")
	expect("POST "+namespace, "a", editedGroup, 202, "success")
	expect("POST "+namespace, "a", editedGroup, 202, "success")
	expect("POST "+namespace, "a", editedGroup+"- {record: x, expr: 'sum('}", 400, "line 7")
	expect("POST "+namespace, "a", editedGroup+"- {record: x, expr: up}", 400, "limits.rules_per_group")
	expect("POST "+namespace, "a", "", 400, "no name")
	expect("POST "+namespace, "a", strings.Repeat("#", 2<<20), 413, "1 MiB")
	expect("POST "+namespace, "a|b", editedGroup, 400, "only one tenant")
	expect("POST /config/v1/rules/other", "a", editedGroup, 400, "limits.rule_groups")
	expect("POST /config/v1/rules/nul%00", "c", editedGroup, 400, "invalid name")
	expect("GET "+namespace+"/g", "a", "", 200, "record: recorded")
	expect("POST /prometheus"+namespace, "a", editedGroup, 202, "success")
	expect("GET /prometheus"+namespace+"/g", "a", "", 200, "record: recorded")
	expect("GET /prometheus/config/v1/rules", "a", "", 200, "team/one:")
	expect("GET /prometheus/api/v1/rules", "a", "", 200, `"name":"Always"`)
	expect("GET /config/v1/rules", "a", "", 200, "team/one:")
	expect("GET /api/v1/rules?type=alert&group_limit=1", "a", "", 200, `"file":"team/one"`)
	expect("GET /api/v1/rules?rule_name[]=other", "a", "", 200, `"groups":[]`)
	expect("GET /api/v1/rules", "b", "", 200, `"groups":[]`)
	expect("DELETE "+namespace+"/g", "b", "", 404, "group does not exist")
	expect("POST "+namespace, "b", editedGroup, 202, "success")

	saved := func() int {
		slots, err := n.dir.Catalog.RuleSlots(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return len(slots)
	}
	waitUntil(t, func() bool { return saved() == 2 })
	expect("GET /api/v1/alerts", "a", "", 200, `"seen":"0 series"`)
	expect("GET /api/v1/alerts", "b", "", 200, `"seen":"3 series"`)
	expect("GET /api/v1/query?query=recorded", "a", "", 200, `"recorded"`)

	if w := send(h, http.MethodDelete, "/api/v1/admin/tenants/a", "", nil); w.Code != http.StatusOK {
		t.Fatalf("delete the tenant: %d %s", w.Code, w.Body)
	}
	groups, _, err := n.dir.Catalog.RuleGroups(t.Context(), catalog.RuleGroupsVersion{})
	if err != nil || len(groups) != 1 || groups[0].Tenant != series.Tenant("b") || saved() != 1 {
		t.Errorf("after the deletion: %v, %d checkpoints, %v", groups, saved(), err)
	}
	expect("DELETE "+namespace, "b", "", 202, "success")
	waitUntil(t, func() bool { return saved() == 0 })
	expect("GET /api/v1/rules", "a|b", "", 200, `"groups":[]`)
	expect("GET /api/v1/query?query=recorded", "a", "", 200, `"result":[]`)
	expect("GET /api/v1/query?query=recorded", "b", "", 200, `"result":[]`)
}
