package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// kubeStack is a real Prometheus. The test stands in for the Prometheus Operator, and translates its resources.
type kubeStack struct {
	*server
	guide        *kubeGuide
	remoteWrites []string
	monitorJob   string
	since        time.Time // All later samples must arrive.
}

// operatorEndpoint has the fields that we use in a remoteWrite entry or in an endpoint of a ServiceMonitor.
type operatorEndpoint struct {
	URL, Scheme, Path string
	Authorization     struct{ Credentials corev1.SecretKeySelector }
	TLSConfig         struct {
		ServerName string
		CA         struct{ Secret corev1.SecretKeySelector }
	}
}

func (e operatorEndpoint) clientConfig(api *controlPlane) string {
	return fmt.Sprintf("authorization: {credentials: %q}, tls_config: {server_name: %q, ca: %q}",
		api.secret(e.Authorization.Credentials), e.TLSConfig.ServerName, api.secret(e.TLSConfig.CA.Secret))
}

const kubeQueue = "queue_config: {batch_send_deadline: 500ms, max_backoff: 1s}"

// startStack starts a Prometheus that writes over plain HTTP, and waits for its first samples.
func (g *kubeGuide) startStack() *kubeStack {
	g.t.Helper()
	binary, err := findPrometheus()
	if err != nil {
		g.t.Fatal(err)
	}
	address := freeAddress(g.t)
	s := &kubeStack{guide: g, remoteWrites: []string{"{url: 'http://" + kubeService + "/api/v1/write', " + kubeQueue + "}"}}
	s.server = newServer(g.t, "prometheus", binary, address, "--web.listen-address="+address, "--web.enable-lifecycle",
		"--config.file="+g.dir+"/prometheus.yml", "--storage.tsdb.path="+g.dir+"/tsdb", "--storage.remote.flush-deadline=1s")
	s.writeConfig()
	s.start()
	g.awaitSeries(newServer(g.t, "service", "", kubeService), `up{job="source"}[1m]`, 1)
	s.since = time.Now()
	g.awaitSeries(s.server, fmt.Sprintf("(timestamp(up) > %s + 1)[1s:1s]", seconds(s.since)), 1)
	return s
}

func (s *kubeStack) writeConfig() {
	replaceFile(s.t, s.guide.dir+"/prometheus.yml", fmt.Sprintf(`
global: {scrape_interval: 5s, evaluation_interval: 5s}
rule_files: ["*.rules"]
remote_write: [%s]
scrape_configs:
  - job_name: source
    scrape_interval: 500ms
    static_configs: [{targets: [%q]}]
    metric_relabel_configs: [{source_labels: [__name__], regex: go_memstats_.*, action: keep}]
  %s
`, strings.Join(s.remoteWrites, ", "), s.address, s.monitorJob))
}

func (s *kubeStack) reload() {
	s.t.Helper()
	s.writeConfig()
	if _, err := s.do(http.MethodPost, "/-/reload", "", nil); err != nil {
		s.t.Fatal(err)
	}
}

// addSecureWrite adds the remoteWrite entry of the guide.
func (s *kubeStack) addSecureWrite() {
	var values struct {
		Prometheus struct {
			PrometheusSpec struct{ RemoteWrite []operatorEndpoint }
		}
	}
	if err := yaml.Unmarshal([]byte(s.guide.file("stack.yaml")), &values); err != nil {
		s.t.Fatal(err)
	}
	entry := values.Prometheus.PrometheusSpec.RemoteWrite[0]
	target, err := url.Parse(entry.URL)
	if err != nil {
		s.t.Fatal(err)
	}
	entry.TLSConfig.ServerName, target.Host = target.Hostname(), outside+":"+target.Port()
	s.remoteWrites = append(s.remoteWrites, fmt.Sprintf("{url: %q, %s, %s}", target, entry.clientConfig(s.guide.api), kubeQueue))
	s.reload()
}

// checkMonitoring scrapes every pod as the ServiceMonitor says, and evaluates the PrometheusRule.
func (s *kubeStack) checkMonitoring() {
	g := s.guide
	var monitor struct {
		Spec struct{ Endpoints []operatorEndpoint }
	}
	var rule struct{ Spec json.RawMessage }
	if !g.api.read(kubeOperator+"/servicemonitors/herringbone", &monitor) || !g.api.read(kubeOperator+"/prometheusrules/herringbone", &rule) {
		s.t.Fatal("the ServiceMonitor or the PrometheusRule is missing")
	}
	var targets []string
	for _, p := range g.pods {
		targets = append(targets, "'"+p.ip+":9201'")
	}
	e := monitor.Spec.Endpoints[0]
	s.monitorJob = fmt.Sprintf("- {job_name: herringbone, scheme: %s, metrics_path: %s, %s, static_configs: [{targets: [%s]}]}",
		e.Scheme, e.Path, e.clientConfig(g.api), strings.Join(targets, ", "))
	replaceFile(s.t, g.dir+"/chart.rules", string(rule.Spec))
	s.reload()
	g.awaitSeries(s.server, "herringbone_ready[1m]", len(targets))
	g.awaitSeries(s.server, "(max(herringbone_backup_last_point_timestamp_seconds) > 0)[1s:1s]", 1) // The backup continues after the migration.
	g.awaitSeries(s.server, "(count(herringbone:wal_sync_seconds:p99_5m > 0) == 3)[1s:1s]", 1)
}

// checkSamples waits until every ready pod returns exactly what Prometheus has scraped so far.
func (s *kubeStack) checkSamples() {
	s.t.Helper()
	now := time.Now()
	query := fmt.Sprintf(`{job="source",instance=%q}[%dms]`, s.address, now.Sub(s.since).Milliseconds()) // Not the results of our rules.
	s.guide.until("all samples", func() error {
		want, err := s.query(query, now)
		if err != nil {
			return err
		}
		checked, samples := 0, 0
		for name, p := range s.guide.pods {
			if !p.ready {
				continue
			}
			got, err := s.guide.client(p, s.guide.token("grafana")).query(query, now)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			if diff := cmp.Diff(want, got); diff != "" {
				return fmt.Errorf("%s differs from Prometheus:\n%.2000s", name, diff)
			}
			checked++
		}
		for _, points := range want {
			samples += len(points)
		}
		if checked == 0 || samples == 0 {
			return errors.New("there is nothing to compare")
		}
		s.t.Logf("%d pods return all %d samples", checked, samples)
		return nil
	})
}

// client connects to a pod. With TLS, it verifies the name of the Service and sends the token.
func (g *kubeGuide) client(p *kubePod, token string) *server {
	if p.Spec.Containers[0].ReadinessProbe.HTTPGet.Scheme == corev1.URISchemeHTTP {
		return newServer(g.t, p.Name, "", p.ip+":9201")
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(g.file("ca.crt")))
	return kubeClient(g.t, p.ip+":9201", token, &tls.Config{RootCAs: roots, ServerName: "herringbone.monitoring.svc"})
}

func (g *kubeGuide) awaitSeries(s *server, query string, want int) {
	g.t.Helper()
	g.until(query, func() error {
		got, err := s.query(query, time.Now())
		if err == nil && len(got) != want {
			return fmt.Errorf("got %d series, want %d", len(got), want)
		}
		return err
	})
}
