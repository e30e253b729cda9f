package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
)

// postedAlert is an alert in the Alertmanager API.
type postedAlert struct {
	Labels, Annotations map[string]string
	StartsAt, EndsAt    time.Time

	received time.Time
}

// alertLog records the alerts that pass through it.
type alertLog struct {
	mu     sync.Mutex
	alerts []postedAlert
}

func (l *alertLog) record(body []byte) error {
	var batch []postedAlert
	err := json.Unmarshal(body, &batch)
	for i := range batch {
		batch[i].received = time.Now()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.alerts = append(l.alerts, batch...)
	return err
}

func (l *alertLog) all() []postedAlert {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.alerts)
}

func sortedAlerts(list []postedAlert) []string {
	var lines []string
	for _, a := range list {
		lines = append(lines, fmt.Sprint(a.Labels, a.Annotations, a.StartsAt.UnixMilli(), a.EndsAt.UnixMilli()))
	}
	slices.Sort(lines)
	return lines
}

// alertmanager is a real Alertmanager behind a proxy that requires TLS and a password, and records what it accepts.
type alertmanager struct {
	*server
	alertLog
	proxy *httptest.Server
}

// startAlertmanager starts one whose proxy fails the first requests.
func startAlertmanager(t *testing.T, failures int) *alertmanager {
	binary, err := exec.LookPath("prometheus-alertmanager")
	if err != nil {
		t.Fatalf("install the Debian package prometheus-alertmanager, or run make integration-tools: %v", err)
	}
	address := freeAddress(t)
	a := &alertmanager{server: newServer(t, "alertmanager", binary, address, "--web.listen-address="+address, "--cluster.listen-address=",
		"--storage.path="+t.TempDir(), "--config.file="+tempRuleFile(t, "route: {receiver: none}\nreceivers: [{name: none}]\n"))}
	a.startReady()
	next, requests := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address}), 0
	next.ModifyResponse = func(res *http.Response) error {
		if res.StatusCode != http.StatusOK {
			t.Errorf("the Alertmanager returned %s", res.Status)
		}
		return nil
	}
	a.proxy = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		a.mu.Lock()
		requests++
		fail := requests <= failures
		a.mu.Unlock()
		if _, password, _ := r.BasicAuth(); fail || password != "hunter2" || a.record(body) != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		next.ServeHTTP(w, r)
	}))
	t.Cleanup(a.proxy.Close)
	return a
}

func (a *alertmanager) active() (list []postedAlert, err error) {
	text, err := a.get("/api/v2/alerts")
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	return list, err
}

func tempRuleFile(t testing.TB, text string) string {
	path := filepath.Join(t.TempDir(), "rules.yml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// ruleStatus is the part of /api/v1/rules that does not depend on when it is requested.
type ruleStatus struct{ Groups []ruleGroupStatus }

type ruleGroupStatus struct {
	Name, File     string
	Interval       float64
	LastEvaluation time.Time
	Rules          []struct {
		Name, Query, Type, State, Health string
		Duration, KeepFiringFor          float64
		Labels, Annotations              map[string]string
		Alerts                           []struct {
			Labels, Annotations map[string]string
			State, Value        string
			ActiveAt            time.Time
		}
	}
}

// awaitEvaluation waits until every group has been evaluated after a time.
func (s *server) awaitEvaluation(after time.Time) (status ruleStatus) {
	s.t.Helper()
	await(s.t, s.name+" to evaluate its rules", 2*time.Minute, func() error {
		text, err := s.get("/api/v1/rules")
		var body struct{ Data ruleStatus }
		if err != nil || json.Unmarshal(text, &body) != nil || len(body.Data.Groups) == 0 {
			return errors.Join(err, fmt.Errorf("no groups: %s", text))
		}
		status = body.Data
		for i, g := range status.Groups {
			if !g.LastEvaluation.After(after) {
				return fmt.Errorf("group %s was last evaluated at %v", g.Name, g.LastEvaluation)
			}
			status.Groups[i].LastEvaluation = time.Time{}
		}
		return nil
	})
	return status
}

// comparedRules is a format string. Its arguments are two and three evaluation intervals.
const comparedRules = `
groups:
- name: recording
  labels: {team: a}
  rules:
  - {record: "out:sum", expr: sum by (job) (input)}
  - {record: "out:chained", expr: '{__name__="out:sum"} * 2', labels: {double: "yes"}}
  - {record: "out:filtered", expr: input > 0}
  - {record: "out:histogram", expr: sum(latency)}
  - {record: "out:conflict", expr: input > 0, labels: {instance: same}}
- name: limited
  limit: 1
  query_offset: %[1]s
  rules:
  - {record: "out:limited", expr: input > 0}
  - {alert: Limited, expr: input > 0}
- name: alerting
  rules:
  - {alert: Immediate, expr: input > 0, labels: {severity: 'on-{{ $labels.instance }}', secret: x}}
  - alert: Held
    expr: input > 0
    for: %[2]s
    keep_firing_for: %[1]s
    annotations: {summary: '{{ $value | humanize }} in {{ $externalLabels.region }}, {{ query "count(input)" | first | value }} in all'}
  - {alert: Conflict, expr: input > 0, labels: {instance: same}}
  - {record: "out:firing", expr: 'count(ALERTS{alertname="Held", alertstate="firing"})'}
`

// ruleInput has one sample every two intervals. The two series overlap for a while, during which some rules fail.
func ruleInput(start time.Time, interval time.Duration) (list []sent, end time.Time) {
	for instance, values := range map[string][]float64{"a": {0, 1, 2, 3, 0, 0, 0, 0, 0}, "b": {0, 0, 0, 4, 5, 6, 0, 7, 7}} {
		s := sent{labels: labels.FromStrings("__name__", "input", "instance", instance, "job", "j")}
		for i, v := range values {
			end = start.Add(time.Duration(2*i) * interval)
			s.points = append(s.points, floatPoint(end.UnixMilli(), v))
		}
		list = append(list, s)
	}
	h := &histogram.Histogram{Count: 3, Sum: 5, PositiveSpans: []histogram.Span{{Length: 2}}, PositiveBuckets: []int64{1, 1}}
	return append(list, sent{labels: labels.FromStrings("__name__", "latency"), points: []point{{t: start.UnixMilli(), h: h}}}), end
}

// TestRulesLikePrometheus gives Prometheus and Herringbone the same configuration and samples. On a busy
// machine Prometheus misses evaluations, so the comparison is repeated with longer intervals.
func TestRulesLikePrometheus(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	integrationtest.Needs(t, "Prometheus and Alertmanager")
	for _, interval := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second} {
		if compareRules(t, interval) {
			return
		}
		t.Logf("Prometheus did not keep up with an evaluation interval of %v", interval)
	}
	t.Fatal("nothing was compared, because Prometheus missed evaluations at every interval")
}

// compareRules returns false if there is nothing to compare with, because Prometheus has missed an evaluation.
func compareRules(t *testing.T, interval time.Duration) bool {
	file := tempRuleFile(t, fmt.Sprintf(comparedRules, 2*interval, 3*interval))
	theirs, ours := startAlertmanager(t, 0), startAlertmanager(t, 2)
	config := func(a *alertmanager) string {
		return fmt.Sprintf(`
global: {evaluation_interval: %s, rule_query_offset: %s, external_labels: {region: eu}}
rule_files: [%q]
alerting:
  alert_relabel_configs: [{action: labeldrop, regex: secret}]
  alertmanagers:
  - {scheme: https, timeout: 1m, tls_config: {insecure_skip_verify: true}, basic_auth: {username: u, password: hunter2}, static_configs: [{targets: [%q]}]}
`, interval, interval, file, a.proxy.Listener.Addr())
	}
	prometheus, _ := newPrometheus(t, "prometheus", config(theirs), "--web.enable-remote-write-receiver")
	n := newNode(t, config(ours))
	for _, s := range []*server{prometheus, n.server} {
		s.startReady()
		defer s.process.stop()
		await(t, "the Alertmanager to be discovered", time.Minute, func() error {
			if text, err := s.get("/api/v1/alertmanagers"); !bytes.Contains(text, []byte("/api/v2/alerts")) {
				return fmt.Errorf("%s %w", text, err)
			}
			return nil
		})
		s.awaitEvaluation(time.Now().Add(interval)) // Prometheus writes ALERTS from its third evaluation.
	}
	start := time.Now().Add(2 * interval)
	input, end := ruleInput(start, interval)
	prometheus.mustSend(protocolOne, input)
	n.mustSend(protocolOne, input)
	late := time.Now().After(start)
	want, got := prometheus.awaitEvaluation(end.Add(5*interval)), n.awaitEvaluation(end.Add(5*interval))
	metrics, err := prometheus.get("/metrics")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(metrics)) {
		late = late || strings.HasPrefix(line, "prometheus_rule_group_iterations_missed_total") && !strings.HasSuffix(line, " 0\n")
	}
	if late {
		return false
	}
	slices.SortFunc(got.Groups, func(a, b ruleGroupStatus) int { return strings.Compare(a.Name, b.Name) })
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("/api/v1/rules (-Prometheus +Herringbone):\n%s", diff)
	}
	compareRuleOutput(t, prometheus, n.server, start, end)
	await(t, "the same alerts", time.Minute, func() error {
		want, err1 := theirs.active()
		got, err2 := ours.active()
		diff := cmp.Diff(sortedAlerts(theirs.all()), sortedAlerts(ours.all())) + cmp.Diff(sortedAlerts(want), sortedAlerts(got))
		if diff != "" || len(want) < 3 || len(theirs.all()) < 10 {
			return errors.Join(err1, err2, fmt.Errorf("%d sent, %d active (-Prometheus +Herringbone):\n%s", len(theirs.all()), len(want), diff))
		}
		return nil
	})
	return true
}

func compareRuleOutput(t *testing.T, prometheus, node *server, start, end time.Time) {
	output := labels.MustNewMatcher(labels.MatchRegexp, "__name__", "out:.*|ALERTS.*")
	read, err1 := prometheus.readSamples(start.UnixMilli(), end.UnixMilli(), output)
	want := answer{}
	for name, points := range read { // Prometheus adds its external labels to remote-read responses.
		want[strings.Replace(name, `, region="eu"`, "", 1)] = points
	}
	got, err2 := node.readSamples(start.UnixMilli(), end.UnixMilli(), output)
	if err := errors.Join(err1, err2, compare(got.canonical(), want.canonical())); err != nil {
		t.Error(err)
	}
	markers := 0
	for _, points := range want {
		for _, p := range points {
			if p.bits == value.StaleNaN {
				markers++
			}
		}
	}
	if len(want) < 20 || markers < 10 {
		t.Errorf("Prometheus has only %d series and %d staleness markers", len(want), markers)
	}
}

// TestRulesBackfill computes two chained rules over more than one request, with a query limit that forces smaller ones.
func TestRulesBackfill(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, "limits: {range_per_query: 10h}\n")
	n.startReady()
	start := daysAgo(t, 3)
	s := sent{labels: labels.FromStrings("__name__", "input")}
	for i := range 1500 {
		s.points = append(s.points, floatPoint(start.UnixMilli()+int64(i)*60_000, float64(i)))
	}
	n.mustSend(protocolOne, []sent{s})
	file := tempRuleFile(t, `groups: [{name: g, rules: [{record: first, expr: input < 1200}, {alert: A, expr: input}, {record: second, expr: first * 2}]}]`)
	end := start.Add(1500 * time.Minute)
	backfill := exec.Command(adapterBinary, "rules", "backfill", file, "--url="+n.url(""), "--start="+seconds(start), "--end="+seconds(end))
	backfill.Env = append(os.Environ(), "XDG_CACHE_HOME="+t.TempDir())
	out, err := backfill.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "rules: 2, samples: 2402") {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.WriteFile(n.config, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := n.do(http.MethodPost, "/-/reload", "", nil); err != nil {
		t.Fatal(err)
	}
	got, err := n.readSamples(0, time.Now().UnixMilli(), labels.MustNewMatcher(labels.MatchEqual, "__name__", "second"))
	if err != nil || len(got) != 1 {
		t.Fatal(got, err)
	}
	for _, points := range got {
		for i, p := range points {
			if want := floatPoint(points[0].t+int64(i)*60_000, float64(2*i)); len(points) != 1201 || i < 1200 && !p.equal(want) || i == 1200 && !p.stale() {
				t.Fatalf("sample %d of %d is %v", i, len(points), p)
			}
		}
	}
}

// TestRulesReload edits a rule file, and kills the node while an alert is firing.
func TestRulesReload(t *testing.T) {
	tier.In(t, tier.Race)
	t.Parallel()
	const kept = "groups:\n- name: g\n  rules:\n  - {alert: A, expr: vector(1), for: 1s}\n  - {record: clock, expr: time()}\n"
	file := tempRuleFile(t, kept)
	n := newNode(t, fmt.Sprintf("global: {evaluation_interval: 1s, rule_query_offset: 0s}\nrule_files: [%q]\n", file))
	n.startReady()
	n.awaitEvaluation(time.Time{})
	want := n.awaitEvaluation(time.Now().Add(2 * time.Second)).Groups[0].Rules[0]
	reload := func(text string) error {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := n.do(http.MethodPost, "/-/reload", "", nil)
		return err
	}
	if err := reload(kept + "  - {record: bad, expr: 'sum('}\n"); err == nil || !strings.Contains(err.Error(), "status 400") || !strings.Contains(err.Error(), "line 6") {
		t.Errorf("reload of an invalid file: %v", err)
	}
	if out, err := exec.Command(adapterBinary, "check-rules", "--config.file="+n.config).CombinedOutput(); err == nil || !strings.Contains(string(out), "line 6") {
		t.Errorf("check-rules: %v: %s", err, out)
	}
	if err := reload(kept + "  - {record: added, expr: vector(2)}\n"); err != nil {
		t.Fatal(err)
	}
	for _, stop := range []func(*process){(*process).stop, (*process).kill} {
		stop(n.process)
		n.startReady()
		rules := n.awaitEvaluation(time.Now().Add(time.Second)).Groups[0].Rules
		if diff := cmp.Diff(want, rules[0]); diff != "" || len(rules) != 3 || len(want.Alerts) != 1 {
			t.Errorf("%d rules (-before +after):\n%s", len(rules), diff)
		}
	}
	await(t, "a series without gaps", time.Minute, func() error { return n.checkEverySecond("clock", time.Now().Add(-2*time.Second)) })
}

// TestRulesRecovery checks that stored groups and their alerts survive a restore and a catalog rebuild, and that
// notifications identify the tenant.
func TestRulesRecovery(t *testing.T) {
	tier.In(t, tier.Race)
	t.Parallel()
	var notified alertLog
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil {
			_ = notified.record(body)
		}
	}))
	defer receiver.Close()
	config := fmt.Sprintf("tenants: {mode: header, require_header: false}\nrules: {resend_delay: 1s}\nalerting: {alertmanagers: [{static_configs: [{targets: [%q]}]}]}\n", receiver.Listener.Addr())
	n, restored, location := newNode(t, config), newNode(t, config), t.TempDir()
	n.startReady()
	group := "{name: g, interval: 1s, query_offset: 0s, rules: [{alert: A, expr: vector(1), labels: {tenant: other}}]}"
	if _, err := n.withHeader("X-Scope-OrgID", "team").do(http.MethodPost, "/config/v1/rules/n", "application/yaml", []byte(group)); err != nil {
		t.Fatal(err)
	}
	want := n.withHeader("X-Scope-OrgID", "team").awaitEvaluation(time.Time{})
	await(t, "a notification for the tenant", time.Minute, func() error {
		if all := notified.all(); len(all) == 0 || all[0].Labels["tenant"] != "team" {
			return fmt.Errorf("received %v", all)
		}
		return nil
	})
	n.process.stop() // Saves the checkpoint.
	n.startReady()
	runCommand(t, true, "backup", "--url="+n.url(""), "--to="+location)
	n.process.stop()
	runCommand(t, true, "restore", "--from="+location, "--config.file="+restored.config, "--to="+restored.dir)
	for _, suffix := range []string{"", "-wal", "-shm"} {
		if err := os.RemoveAll(filepath.Join(n.dir, "catalog.db"+suffix)); err != nil {
			t.Fatal(err)
		}
	}
	runCommand(t, true, "catalog", "rebuild", "--config.file="+n.config, "--data.dir="+n.dir)
	for name, n := range map[string]*runningNode{"restored": restored, "rebuilt": n} {
		n.startReady()
		if diff := cmp.Diff(want, n.withHeader("X-Scope-OrgID", "team").awaitEvaluation(time.Now())); diff != "" {
			t.Errorf("%s (-before +after):\n%s", name, diff)
		}
	}
}

// checkEverySecond checks that a metric has a single series, with a sample per second from its start until a time.
func (s *server) checkEverySecond(metric string, until time.Time, more ...*labels.Matcher) error {
	got, err := s.readSamples(0, until.UnixMilli(), append(more, labels.MustNewMatcher(labels.MatchEqual, "__name__", metric))...)
	if err != nil || len(got) != 1 {
		return errors.Join(err, fmt.Errorf("%s has %d series", metric, len(got)))
	}
	for _, points := range got {
		for i, p := range points {
			if p.t != points[0].t+int64(i)*1000 || p.stale() {
				return fmt.Errorf("%s has a gap or marker: %v is followed by %v", metric, points[max(i-1, 0)], p)
			}
		}
		if last := points[len(points)-1]; last.t <= until.UnixMilli()-1000 {
			return fmt.Errorf("%s ends with %v", metric, last)
		}
	}
	return nil
}
