package rules

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	promrules "github.com/prometheus/prometheus/rules"
)

// The query "stuck" ignores its context for ten minutes. The node has two slots for rules, and both get stuck.
func TestStuckRulesAreVisible(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, `{name: g, rules: [{alert: Stuck, expr: stuck}, {alert: AlsoStuck, expr: stuck}]}
---
{name: h, rules: [{alert: Other, expr: raw, for: 3m}]}`)
		defer time.Sleep(10 * time.Minute)
		defer s.stop()
		m, settings := s.nodes[0], settingsWith(t, s.groups)
		settings.QueryTimeout = 2 * time.Minute
		if err := m.Configure(settings); err != nil {
			t.Fatal(err)
		}
		time.Sleep(9 * time.Minute)

		rule := describeRule(&settings.Files[0].ParsedRules[0], "", s.state(m).Rules[0], true).(alertingRule)
		if rule.Health != promrules.HealthBad || !strings.Contains(rule.LastError, "has not stopped at its timeout of 2m0s") {
			t.Errorf("the health is %s: %s", rule.Health, rule.LastError)
		}
		if missed := testutil.ToFloat64(m.env.Metrics.Missed); missed != 8 {
			t.Errorf("%v evaluations were counted as missed", missed)
		}
		if late := m.overdue(time.Now()); late < 5*time.Minute { // HerringboneRulesStalled fires by then.
			t.Errorf("the group is %v overdue", late)
		}
		if len(s.notifications("Other")) == 0 {
			t.Error("the stuck rules have stopped another")
		}

		time.Sleep(2*time.Minute + 10*time.Second)
		if err := s.state(m).Rules[0].Error; err != "" {
			t.Errorf("after the query has returned: %s", err)
		}
	})
}
