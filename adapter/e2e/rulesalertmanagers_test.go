package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

// ruleGroupMetrics are used by the supplied alerts and the manual.
var ruleGroupMetrics = []string{
	"herringbone_rules_group_failing_rules", "herringbone_rules_group_rules_without_alertmanager", "herringbone_rules_group_sender_lag_seconds",
	"herringbone_rules_group_rules_with_warnings",
}

func TestRulesAlertmanagerPerTenant(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	received, addresses := map[string]*alertLog{"own": {}, "shared": {}}, map[string]string{}
	for tenant, log := range received {
		receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if body, err := io.ReadAll(r.Body); err == nil {
				_ = log.record(body)
			}
		}))
		defer receiver.Close()
		addresses[tenant] = receiver.Listener.Addr().String()
	}
	n := newNode(t, fmt.Sprintf(`
tenants: {mode: header, require_header: false}
rules: {resend_delay: 1s}
alerting:
  alertmanagers: [{static_configs: [{targets: [%q]}]}]
  named_alertmanagers:
    team: [{basic_auth: {username: u, password: hunter2}, static_configs: [{targets: [%q]}]}]
`, addresses["shared"], addresses["own"]))
	n.startReady()
	runCommand(t, true, "tenant", "create", "own", "--url="+n.url(""))
	runCommand(t, false, "tenant", "set", "own", "alertmanager=unknown", "--url="+n.url(""))
	runCommand(t, true, "tenant", "set", "own", "alertmanager=team", "--url="+n.url(""))
	for tenant, log := range received {
		const group = "{name: g, interval: 1s, rules: [{alert: A, expr: vector(1)}]}"
		if _, err := n.withHeader("X-Scope-OrgID", tenant).do(http.MethodPost, "/config/v1/rules/n", "application/yaml", []byte(group)); err != nil {
			t.Fatal(err)
		}
		await(t, "a notification", time.Minute, func() error {
			if len(log.all()) == 0 {
				return fmt.Errorf("none for %s", tenant)
			}
			return nil
		})
	}
	for tenant, log := range received {
		for _, a := range log.all() {
			if a.Labels["tenant"] != tenant {
				t.Errorf("the Alertmanager of %s received %v", tenant, a.Labels)
			}
		}
	}
	for _, name := range ruleGroupMetrics {
		want := name + `{file="n",group="g",tenant="own"} 0`
		if text, err := n.get("/metrics"); !strings.Contains(string(text), want) {
			t.Errorf("the metrics lack %s: %v", want, err)
		}
	}
	if text, err := n.get("/api/v1/status/config"); err != nil || strings.Contains(string(text), "hunter2") {
		t.Errorf("the configuration is %s: %v", text, err)
	}
}
