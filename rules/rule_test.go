package rules

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/discovery/targetgroup"
	"github.com/prometheus/prometheus/model/labels"
	promnotifier "github.com/prometheus/prometheus/notifier"
	"github.com/prometheus/prometheus/promql"
)

func TestDefinitionRoundTrips(t *testing.T) {
	for _, prefix := range []string{"", " ", "\t", "\n", "\n  ", "\n\t", "\r\n"} {
		expr := prefix + "vector(1)\n> 0\n"
		for _, note := range []string{expr, prefix, "\u2028a\nb", "a\n\tb \n\n", "<<", "null", "1"} {
			g := settingsWith(t, fmt.Sprintf("{name: g, interval: 2m, query_offset: 0s, limit: 1, labels: {a: %[2]q}, rules: "+
				"[{alert: A, expr: %[1]q, for: 1m, keep_firing_for: 3m, labels: {b: %[2]q}, annotations: {c: %[2]q}}, {record: r, expr: %[1]q}]}", expr, note)).Files[0]
			if diff := cmp.Diff(g.RuleGroup, settingsWith(t, g.Definition()).Files[0].RuleGroup); diff != "" {
				t.Errorf("%q, %q (-want +got):\n%s", expr, note, diff)
			}
		}
	}
}

// TestRetainedAlertsAreLimited evaluates rules that have a different alert every second.
func TestRetainedAlertsAreLimited(t *testing.T) {
	large := "annotations: {a: " + strings.Repeat("x", 1<<20) + "}"
	for _, c := range []struct {
		fields    string
		maxAlerts int64
		most      int
		fails     bool
	}{
		{"keep_firing_for: 10s", 3, 7, true},
		{"for: 0s", 3, 5, false},
		{"keep_firing_for: 1h, " + large, 0, 32, true},
		{large, 0, 34, false},
	} {
		s := settingsWith(t, "{name: g, rules: [{alert: A, expr: input, "+c.fields+"}]}")
		r, failed, recovered := newRule(&s.Files[0].rules[0]), false, false
		for i := range 50 {
			v := promql.Vector{{Metric: labels.FromStrings("id", fmt.Sprint(i))}}
			_, err := r.eval(t.Context(), &evaluation{Settings: &s, slot: time.Unix(int64(1e9+i), 0), maxAlerts: c.maxAlerts, query: constant(v)})
			failed, recovered = failed || err != nil, recovered || failed && err == nil
			if n := r.alerting.ActiveAlertsCount(); n > c.most {
				t.Fatalf("%.30s: the rule retains %d alerts", c.fields, n)
			}
		}
		if failed != c.fails || c.fails && c.maxAlerts > 0 && !recovered {
			t.Errorf("%.30s: failed %v, recovered %v", c.fields, failed, recovered)
		}
	}
}

func TestBackfillDetectsSelfReference(t *testing.T) {
	for expr, want := range map[string]bool{`b`: true, `{"b"}`: true, `{__name__="b"}`: true, `{__name__=~"b|c"}`: true, `{job="x"}`: true, `{"c"}`: false} {
		g := settingsWith(t, "{name: g, rules: [{record: b, expr: '"+expr+"'}]}").Files[0]
		if got := (&backfill{rule: newRule(&g.rules[0])}).needsInstantQueries(); got != want {
			t.Errorf("%s: got %v", expr, got)
		}
	}
}

func TestTenantLabelKeepsOriginalValue(t *testing.T) {
	for _, c := range [][2][]string{
		{{}, {"tenant", "t"}},
		{{"tenant", "x"}, {"tenant", "t", "exported_tenant", "x"}},
		{{"tenant", "x", "exported_tenant", "y"}, {"tenant", "t", "exported_tenant", "x", "exported_exported_tenant", "y"}},
	} {
		if got := withTenant(labels.FromStrings(c[0]...), "tenant", "t"); !labels.Equal(got, labels.FromStrings(c[1]...)) {
			t.Errorf("%v: got %v", c[0], got)
		}
	}
}

func TestDroppedNotificationsAreCounted(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	reg := prometheus.NewRegistry()
	n, err := newNotifier(reg, slog.New(slog.DiscardHandler)).newDestination()
	if err != nil {
		t.Fatal(err)
	}
	defer n.stop()
	am := config.DefaultAlertmanagerConfig
	if err := n.sender.ApplyConfig(&config.Config{AlertingConfig: config.AlertingConfig{AlertmanagerConfigs: config.AlertmanagerConfigs{&am}}}); err != nil {
		t.Fatal(err)
	}
	targets := make(chan map[string][]*targetgroup.Group)
	go n.sender.Run(targets)
	targets <- map[string][]*targetgroup.Group{"config-0": {{Targets: []model.LabelSet{{model.AddressLabel: model.LabelValue(server.Listener.Addr().String())}}}}}
	targets <- nil // Received only after the first update has been applied.
	n.sender.Send(slices.Repeat([]*promnotifier.Alert{{Labels: labels.FromStrings("alertname", "A")}}, queueCapacity+7)...)
	families, err := reg.Gather()
	dropped := 0.0
	for _, f := range families {
		if f.GetName() == "herringbone_rules_notifications_dropped_total" {
			dropped = f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	if err != nil || dropped != 7 {
		t.Errorf("%v dropped alerts, %v", dropped, err)
	}
}

func TestMimirGroupFields(t *testing.T) {
	g := settingsWith(t, "{name: g, evaluation_delay: 5m, align_evaluation_time_on_interval: true}").Files[0]
	s := settingsWith(t, g.Definition())
	if got := s.Files[0].schedule(&s); got != (schedule{interval: time.Minute, offset: 5 * time.Minute}) {
		t.Errorf("the schedule is %+v", got)
	}
	if _, err := parseGroup([]byte("{name: g, evaluation_delay: 5m, query_offset: 1m}"), "t", "n", storedParser); err == nil {
		t.Error("conflicting offsets were accepted")
	}
}
