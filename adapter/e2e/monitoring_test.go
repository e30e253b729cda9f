package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"go.yaml.in/yaml/v3"

	"herringbone/internal/tier"
)

const monitoring = "../../deploy/monitoring/"

// dashboard is what is asked of a Grafana dashboard's JSON.
type dashboard struct {
	UID        string
	Templating struct {
		List []struct {
			Name  string
			Type  string
			Query json.RawMessage
		}
	}
	Panels []struct {
		Title   string
		Targets []struct{ Expr string }
	}
}

// dashboards returns them by the name of their file.
func dashboards(t *testing.T) map[string]dashboard {
	t.Helper()
	files, err := filepath.Glob(monitoring + "grafana/*.json")
	if err != nil || len(files) < 5 {
		t.Fatalf("%d dashboards, %v", len(files), err)
	}
	all := map[string]dashboard{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var d dashboard
		if err := json.Unmarshal(text, &d); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		all[filepath.Base(file)] = d
	}
	return all
}

// alertRules are the groups of rules.yml.
func alertRules(t *testing.T) (rules []struct{ Alert, Record, Expr string }) {
	t.Helper()
	text, err := os.ReadFile(monitoring + "rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Groups []struct {
			Rules []struct{ Alert, Record, Expr string }
		}
	}
	if err := yaml.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	for _, g := range file.Groups {
		rules = append(rules, g.Rules...)
	}
	return rules
}

// TestRunbook: every alert has its heading, and every heading its alert.
func TestRunbook(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	text, err := os.ReadFile("../../docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	var headings, alerts []string
	for _, m := range regexp.MustCompile(`(?m)^## (.*)$`).FindAllStringSubmatch(string(text), -1) {
		headings = append(headings, m[1])
	}
	for _, r := range alertRules(t) {
		if r.Alert != "" {
			alerts = append(alerts, r.Alert)
		}
	}
	alerts = append(alerts, podsMissing)
	if !slices.Equal(headings, alerts) || len(alerts) < 10 {
		t.Errorf("docs/runbook.md has the headings %v, the alerts are %v", headings, alerts)
	}
}

func promtool(t *testing.T, stdin []byte, args ...string) {
	t.Helper()
	binary, err := findPromtool()
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command(binary, args...)
	c.Stdin = strings.NewReader(string(stdin))
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("promtool %v: %v\n%s", args, err, out)
	}
}

func TestRules(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	promtool(t, nil, "check", "rules", monitoring+"rules.yml")
	promtool(t, nil, "test", "rules", monitoring+"rules_test.yml")
}

// TestMonitoring: on a node under load every query of the dashboards has an answer, and
// every metric of the rules exists. (TestDocuments looks at those of the runbook.)
func TestMonitoring(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	h := newHandbook(t)
	stop := make(chan struct{})
	loaded := make(chan error, 1)
	go func() { loaded <- h.load(stop) }()
	for name, d := range dashboards(t) {
		h.checkVariables(t, name, d)
		for _, p := range d.Panels {
			for _, target := range p.Targets {
				await(t, fmt.Sprintf("%s, %s: %s", name, p.Title, target.Expr), time.Minute, func() error { return h.answers(target.Expr) })
			}
		}
	}
	close(stop)
	if err := <-loaded; err != nil {
		t.Error(err)
	}
	text, err := h.get("/metrics")
	if err != nil {
		t.Fatal(err)
	}
	promtool(t, text, "check", "metrics")
	h.checkRules(t)
}

// load writes, flushes and asks in both languages until it is stopped.
func (h *handbook) load(stop <-chan struct{}) error {
	for i := 0; ; i++ {
		select {
		case <-stop:
			return nil
		case <-time.After(50 * time.Millisecond):
		}
		s := sent{labels: labels.FromStrings("__name__", "load", "i", fmt.Sprint(i%10)), points: []point{floatPoint(time.Now().UnixMilli(), float64(i))}}
		if err := h.send(protocolTwo, []sent{s}); err != nil {
			return err
		}
		if i%20 == 0 {
			if _, err := h.do(http.MethodPost, "/-/flush", "", nil); err != nil {
				return err
			}
		}
		if _, err := h.sqlRows("SELECT max(value) FROM go_goroutines"); err != nil {
			return err
		}
		if _, err := h.call("query", url.Values{"query": {"sum(load)"}}); err != nil {
			return err
		}
	}
}

// grafana are the values of the variables that Grafana would put in.
var grafana = strings.NewReplacer("$__rate_interval", "1m", "$job", "herringbone", "$instance", ".+")

// answers is an error if a dashboard's query has no value within the last seconds.
func (h *handbook) answers(expr string) error {
	now := time.Now()
	m, err := h.queryRange(grafana.Replace(expr), now.Add(-5*time.Second), now)
	if err == nil && len(m) == 0 {
		err = fmt.Errorf("no series")
	}
	return err
}

// checkVariables: what the variables of a dashboard are chosen from exists.
func (h *handbook) checkVariables(t *testing.T, name string, d dashboard) {
	t.Helper()
	found := 0
	for _, v := range d.Templating.List {
		m := regexp.MustCompile(`label_values\((.*), (\w+)\)`).FindStringSubmatch(strings.ReplaceAll(string(v.Query), `\"`, `"`))
		if m == nil {
			continue
		}
		found++
		values, err := h.call("label/"+m[2]+"/values", url.Values{"match[]": {grafana.Replace(m[1])}})
		if err != nil || string(values) == "[]" {
			t.Errorf("%s: the variable %s has the values %s, %v", name, v.Name, values, err)
		}
	}
	if found != 2 || !strings.HasPrefix(d.UID, "herringbone-") {
		t.Errorf("%s: uid %q, %d variables with label_values", name, d.UID, found)
	}
}

// checkRules: whatever the rules select is a metric of this node, or another rule.
func (h *handbook) checkRules(t *testing.T) {
	t.Helper()
	names, err := h.metricNames()
	if err != nil {
		t.Fatal(err)
	}
	names = append(names, snapshotAge)
	// These exist only for rule groups. TestRulesAlertmanagerPerTenant checks them.
	names = append(names, ruleGroupMetrics...)
	// This exists only for an OpenID Connect issuer. The tests of sign-in in adapter/node check it.
	names = append(names, "herringbone_oidc_provider_up")
	// This exists only for a declared token. TestTokensAndRulesFromVolume in adapter checks it.
	names = append(names, "herringbone_token_file_usable")
	// Only a token that expires and is in use has this series.
	names = append(names, "herringbone_token_expiry_timestamp_seconds")
	// These exist only with a retention period and a full size limit, or with forwarding, so the generated reference has to vouch for them.
	reference, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{
		"herringbone_compactor_retention_period_seconds", "herringbone_compactor_size_cutoff_timestamp_seconds",
		"herringbone_forward_dropped_bytes_total", "herringbone_forward_expired_samples_total", "herringbone_forward_refused_samples_total", "herringbone_forward_held_bytes",
		"herringbone_forward_retrying_requests",
	} {
		if strings.Contains(string(reference), "`"+name+"`") {
			names = append(names, name)
		}
	}
	rules := alertRules(t)
	for _, r := range rules {
		names = append(names, r.Record)
	}
	for _, r := range rules {
		expr, err := parser.NewParser(parser.Options{}).ParseExpr(r.Expr)
		if err != nil {
			t.Fatal(err)
		}
		parser.Inspect(expr, func(n parser.Node, _ []parser.Node) error {
			if s, ok := n.(*parser.VectorSelector); ok && !slices.Contains(names, s.Name) {
				t.Errorf("%s%s asks for %s, which the node does not have", r.Alert, r.Record, s.Name)
			}
			return nil
		})
	}
}
