package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
)

// upgradeAlertGroups is enough for several nodes to own a group.
const upgradeAlertGroups = 3

// runningAlerts has an alert in each of some groups. It depends on a recorded series, and must fire without interruption.
type runningAlerts struct {
	t        *testing.T
	notified alertLog
}

// configureAlerts gives the rules to nodes that have not started yet.
func configureAlerts(t *testing.T, nodes []*runningNode) *runningAlerts {
	a := &runningAlerts{t: t}
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil {
			_ = a.notified.record(body) // A node that stops can cut its request short.
		}
	}))
	t.Cleanup(receiver.Close)
	groups := "groups:\n"
	for i := range upgradeAlertGroups {
		groups += fmt.Sprintf("- {name: g%d, rules: [{record: clock%[1]d, expr: time()}, {alert: Held%[1]d, expr: clock%[1]d > 0, for: 2s}]}\n", i)
	}
	file := tempRuleFile(t, groups)
	for _, n := range nodes {
		n.appendConfig(fmt.Sprintf("global: {evaluation_interval: 1s, rule_query_offset: 1s}\nrule_files: [%q]\n"+
			"alerting: {alertmanagers: [{static_configs: [{targets: [%q]}]}]}\n", file, receiver.Listener.Addr()))
	}
	return a
}

// awaitFiring returns the start of each alert, once the Alertmanager has received them all.
func (a *runningAlerts) awaitFiring() map[string]time.Time {
	a.t.Helper()
	started := map[string]time.Time{}
	await(a.t, "all alerts to fire", 2*time.Minute, func() error {
		for _, posted := range a.notified.all() {
			started[posted.Labels["alertname"]] = posted.StartsAt
		}
		if len(started) != upgradeAlertGroups {
			return fmt.Errorf("received %v", started)
		}
		return nil
	})
	return started
}

// check waits until every second up to now has been evaluated as firing. It then checks what the Alertmanager has received.
func (a *runningAlerts) check(n *runningNode) {
	a.t.Helper()
	started := a.awaitFiring()
	until := time.Now()
	is := func(name, value string) *labels.Matcher { return labels.MustNewMatcher(labels.MatchEqual, name, value) }
	for name := range started {
		await(a.t, name+" to have fired without a gap", 2*time.Minute, func() error {
			return n.checkEverySecond("ALERTS", until, is("alertname", name), is("alertstate", "firing"))
		})
	}
	ends := map[string]time.Time{}
	for _, posted := range a.notified.all() {
		name := posted.Labels["alertname"]
		if !posted.StartsAt.Equal(started[name]) || !posted.EndsAt.After(posted.received) {
			a.t.Fatalf("%s started at %v, but the Alertmanager received %+v", name, started[name], posted)
		}
		if end, isRenewal := ends[name]; isRenewal && posted.received.After(end) {
			a.t.Fatalf("%s expired at %v, and was renewed at %v", name, end, posted.received)
		}
		ends[name] = posted.EndsAt
	}
	for name, end := range ends {
		if end.Before(until) {
			a.t.Fatalf("%s expired at %v", name, end)
		}
	}
}
