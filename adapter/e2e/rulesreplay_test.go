package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

const missedRules = `
groups:
- name: shop
  rules:
  - {alert: DiskFull, expr: node_filesytem_avail_bytes < 10}
  - {alert: QueueBacklog, expr: queue_backlog > 0}
  - {alert: CheckoutErrors, expr: checkout_errors * on (pod) group_left build_info > 0}
  - {alert: SlowPayments, expr: payments_slow > 0, for: 1h}
  - {alert: HighLoad, expr: load > 10}
  - {alert: PowerLost, expr: on_battery > 0}
  - {alert: Watchdog, expr: vector(1)}
`

// missedAlerts is a shop whose alerts do not fire, each for another reason. A real Prometheus scrapes it.
type missedAlerts struct {
	t            *testing.T
	nodes        []*runningNode // They evaluate the rules.
	reader       *runningNode
	start        func()
	file         string
	prometheus   *server
	alertmanager *alertmanager

	incident, onBattery, siteIsLate atomic.Bool
}

func TestReplayExplainsMissedAlerts(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	integrationtest.Needs(t, "Prometheus and Alertmanager")
	n := newNode(t, "")
	m := &missedAlerts{t: t, nodes: []*runningNode{n}, reader: n, start: n.startReady}
	m.configure(n)
	n.startReady()
	m.run()
}

func TestReplayExplainsMissedAlertsOnShards(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	integrationtest.Needs(t, "Prometheus and Alertmanager")
	c := newShardedCluster(t, storagetest.Database(t), 2, 2)
	m := &missedAlerts{t: t, nodes: c.replicas(), reader: c.queryNode, start: func() {
		for _, n := range c.replicas() {
			n.start()
		}
		c.awaitConnected()
	}}
	m.configure(c.nodes()...)
	c.start(adapterBinary)
	m.run()
}

// The node makes up for a short stop, but sends only the state at its end.
func TestReplayReportsAnAlertWithheldAfterAShortStop(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const rules = "groups: [{name: g, rules: [{alert: Flicker, expr: 'vector(time()) > %d < %d'}]}]"
	n, file := newNode(t, ""), tempRuleFile(t, fmt.Sprintf(rules, 0, 0))
	n.appendConfig(fmt.Sprintf("global: {evaluation_interval: 1s, rule_query_offset: 4s}\nrule_files: [%q]\n", file))
	n.startReady()
	m := &missedAlerts{t: t, reader: n}
	m.awaitRecord("Flicker")
	n.process.stop()
	began := time.Now()
	if err := os.WriteFile(file, fmt.Appendf(nil, rules, began.Unix(), began.Unix()+2), 0o600); err != nil {
		t.Fatal(err)
	}
	await(t, "the incident to end", time.Minute, func() error {
		if time.Since(began) < 9*time.Second {
			return errors.New("it has not")
		}
		return nil
	})
	n.startReady()
	m.awaitRecord("Flicker")
	out, err := exec.CommandContext(t.Context(), adapterBinary, "rules", "replay", "--url="+n.url(""), "--start="+seconds(began), "--alert=Flicker", "--expect=same").CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte("while the rules were behind, and was not sent")) {
		t.Errorf("%v:\n%s", err, out)
	}
}

func (m *missedAlerts) configure(nodes ...*runningNode) {
	m.file, m.alertmanager = tempRuleFile(m.t, missedRules), startAlertmanager(m.t, 0)
	for _, n := range nodes {
		n.appendConfig(fmt.Sprintf(`
global: {evaluation_interval: 1s, rule_query_offset: 1s}
rules: {resend_delay: 1s, max_wait: 5s}
rule_files: [%q]
alerting: {alertmanagers: [{static_configs: [{targets: [%q]}]}]}
`, m.file, m.alertmanager.address))
	}
}

func (m *missedAlerts) serveMetrics(w http.ResponseWriter, _ *http.Request) {
	number := map[bool]int{true: 1}
	incident := m.incident.Load()
	w.Header().Set("Content-Type", "text/plain")
	fmt.Fprintf(w, "node_filesystem_avail_bytes 5\nload 5\non_battery %d\n", number[m.onBattery.Load()])
	fmt.Fprintf(w, "queue_backlog{site=\"oslo\"} %[1]d\ncheckout_errors{pod=\"a\"} %[1]d\npayments_slow %[1]d\n", number[incident])
	fmt.Fprintln(w, `build_info{pod="a",version="1"} 1`)
	if incident { // A rollout.
		fmt.Fprintln(w, `build_info{pod="a",version="2"} 1`)
	}
}

// startPrometheus sends the samples of one site over a link that can fail.
func (m *missedAlerts) startPrometheus() {
	exporter := httptest.NewServer(http.HandlerFunc(m.serveMetrics))
	m.t.Cleanup(exporter.Close)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: m.nodes[0].address})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m.siteIsLate.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	m.t.Cleanup(link.Close)
	const queue = "queue_config: {batch_send_deadline: 100ms, max_backoff: 200ms}"
	m.prometheus, _ = newPrometheus(m.t, "prometheus", fmt.Sprintf(`
global: {scrape_interval: 1s}
scrape_configs: [{job_name: shop, static_configs: [{targets: [%q]}]}]
remote_write:
- {url: %q, write_relabel_configs: [{source_labels: [site], regex: oslo, action: drop}], %s}
- {url: %q, write_relabel_configs: [{source_labels: [site], regex: oslo, action: keep}], %s}
`, exporter.Listener.Addr(), m.nodes[0].url("/api/v1/write"), queue, link.URL+"/api/v1/write", queue))
	m.prometheus.startReady()
}

// awaitResult waits until a query has a result.
func (m *missedAlerts) awaitResult(s *server, expr string) {
	m.t.Helper()
	await(m.t, expr+" on "+s.name, 2*time.Minute, func() error {
		text, err := s.get("/api/v1/query?query=" + url.QueryEscape(expr))
		if err == nil && !bytes.Contains(text, []byte(`"value"`)) {
			err = errors.New("no result")
		}
		return err
	})
}

// awaitRecord waits until an evaluation has queried a time after now.
func (m *missedAlerts) awaitRecord(rule string) {
	m.t.Helper()
	m.awaitResult(m.reader.server, fmt.Sprintf(`timestamp(RULE_RESULT{rule_name=%q}) > %d`, rule, time.Now().Unix()+1))
}

func (m *missedAlerts) run() {
	m.startPrometheus()
	m.awaitResult(m.reader.server, "load and on () queue_backlog")
	m.reader.awaitEvaluation(time.Now())
	began := time.Now()

	m.siteIsLate.Store(true)
	m.awaitResult(m.prometheus, fmt.Sprint("timestamp(queue_backlog) > ", time.Now().Unix()+1))
	m.incident.Store(true)
	m.awaitResult(m.reader.server, `RULE_RESULT{rule_name="CheckoutErrors"} == -1 and on () ALERTS{alertname="SlowPayments"}`)
	m.incident.Store(false)
	m.awaitResult(m.prometheus, "queue_backlog == 0")
	m.awaitRecord("QueueBacklog")
	m.siteIsLate.Store(false)

	if err := os.WriteFile(m.file, []byte(strings.Replace(missedRules, "load > 10", "load > 1", 1)), 0o600); err != nil {
		m.t.Fatal(err)
	}
	for _, n := range append(slices.Clone(m.nodes), m.reader) {
		n.retry(http.MethodPost, "/-/reload", "")
	}
	m.awaitResult(m.reader.server, `ALERTS{alertname="HighLoad"}`)

	for _, n := range m.nodes {
		n.process.stop()
	}
	m.onBattery.Store(true)
	m.awaitResult(m.prometheus, "sum_over_time(on_battery[1h:1s]) >= 2")
	m.onBattery.Store(false)
	m.awaitResult(m.prometheus, "max_over_time(on_battery[5s]) == 0") // TestReplayReportsAnAlertWithheldAfterAShortStop has a shorter stop.
	m.start()
	m.awaitRecord("PowerLost")
	m.checkReplay(began)
}

func (m *missedAlerts) checkReplay(since time.Time) {
	args := []string{"rules", "replay", "--url=" + m.reader.url(""), "--start=" + seconds(since)}
	await(m.t, "the replay to name each cause", 2*time.Minute, func() error { // Prometheus may still have a backlog.
		out, err := exec.CommandContext(m.t.Context(), adapterBinary, append(args, m.file, "--expect=same")...).CombinedOutput()
		for _, want := range []string{
			`DiskFull: never active\n.*Did you mean node_filesystem_avail_bytes\?`,
			`QueueBacklog\{.*site="oslo"\}: firing .*\. Live: no alert with these labels\.\n.*returned 0 series, and now 1: the stored samples have changed`,
			`CheckoutErrors: failed .*in the replay\n.*found duplicate series for the match group \{pod="a"\}`,
			`SlowPayments\{.*\}: pending .*, for at most \w+ of 1h`,
			`HighLoad\{.*\}: firing .*\n(  .*\n)*.*a different definition of this rule ran`,
			`PowerLost\{.*\}: firing .*\. Live: no alert with these labels\.\n  There is no record of an evaluation`,
			`FAILED: QueueBacklog differs`,
		} {
			if err == nil || !regexp.MustCompile(want).Match(out) {
				return fmt.Errorf("the output lacks %s, or the exit status is 0:\n%s", want, out)
			}
		}
		m.t.Logf("%s", out)
		return nil
	})
	runCommand(m.t, true, append(args, "--alert=QueueBacklog", "--expect=fires")...)
	runCommand(m.t, false, append(args, "--alert=QueueBacklog", "--expect=quiet")...)
	runCommand(m.t, true, append(args, "--alert=SlowPayments", "--for=0s", "--expect=fires")...)
	runCommand(m.t, true, append(args, "--alert=DiskFull", "--expect=same")...)
	runCommand(m.t, false, append(args, "--alert=DiskFull", "--strict")...)
	runCommand(m.t, false, append(args, "--alert=Unknown")...)

	await(m.t, "the alerts that really fired", time.Minute, func() error {
		active, err := m.alertmanager.active()
		var names []string
		for _, a := range active {
			names = append(names, a.Labels["alertname"])
		}
		slices.Sort(names)
		if err == nil && !slices.Equal(names, []string{"HighLoad", "Watchdog"}) {
			err = fmt.Errorf("the Alertmanager has %v", names)
		}
		return err
	})
}
