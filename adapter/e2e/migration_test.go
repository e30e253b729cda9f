package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// migrationTarget is the application that all sources of a migration scrape.
type migrationTarget struct {
	t       *testing.T
	address string

	mu       sync.Mutex // Guards what follows.
	busy     bool       // Each scrape then adds requests.
	requests int
	worked   float64        // Added to the fractional counters, which are otherwise idle.
	scrapes  map[string]int // By scraper.
}

func newMigrationTarget(t *testing.T) *migrationTarget {
	m := &migrationTarget{t: t, requests: 1_000_000, scrapes: map[string]int{}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.scrapes[r.FormValue("scraper")]++
		if m.busy {
			m.requests += 100
		}
		// VictoriaMetrics rounds the first fraction up, and the second down.
		fmt.Fprintf(w, "app_total{id=\"requests\"} %d\napp_total{id=\"up\"} %v\napp_total{id=\"down\"} %v\n",
			m.requests, 477.64140513969295+m.worked, 186.89904332875616+m.worked)
	}))
	t.Cleanup(server.Close)
	m.address = strings.TrimPrefix(server.URL, "http://")
	return m
}

// change changes the application, and waits until all scrapers have scraped it n more times.
func (m *migrationTarget) change(n int, f func()) {
	m.t.Helper()
	m.mu.Lock()
	f()
	clear(m.scrapes)
	m.mu.Unlock()
	await(m.t, "scrapes", 3*time.Minute, func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		if min(m.scrapes["a"], m.scrapes["b"], m.scrapes["vmagent"]) < n {
			return fmt.Errorf("%v of %d", m.scrapes, n)
		}
		return nil
	})
}

func (m *migrationTarget) scrapeConfig(scraper string) string {
	return fmt.Sprintf("scrape_configs: [{job_name: app, scrape_interval: 1s, params: {scraper: [%s]}, static_configs: [{targets: [%q]}]}]\n", scraper, m.address)
}

// migration has the sources of all guides, and a node for each guide.
type migration struct {
	t        *testing.T
	target   *migrationTarget
	pair     map[string]*server // Prometheus, by replica.
	configs  map[string]string  // Their configuration files.
	victoria *server
	agent    *server // vmagent.
	nodes    map[string]*handbook
}

// withTenant adds the Mimir guide's tenant to requests.
type withTenant struct{ http.RoundTripper }

func (w withTenant) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("X-Scope-OrgID", "team-a")
	return w.RoundTripper.RoundTrip(r)
}

func newMigration(t *testing.T) *migration {
	m := &migration{t: t, target: newMigrationTarget(t), pair: map[string]*server{}, configs: map[string]string{}, nodes: map[string]*handbook{}}
	const tracker = "remote_write: {ha_tracker: {enabled: true, replica_label: replica, failover_timeout: 5s}}\n"
	for name, config := range map[string]string{"prometheus": tracker, "thanos": tracker, "mimir": tracker + "tenants: {mode: header}\n", "victoriametrics": ""} {
		h := &handbook{runningNode: newNode(t, config), cwd: t.TempDir()}
		h.prepareDirectory(t)
		h.startReady()
		m.nodes[name] = h
	}
	mimir := m.nodes["mimir"].client
	mimir.Transport = withTenant{mimir.Transport}

	address, file := freeAddress(t), filepath.Join(t.TempDir(), "vmagent.yml")
	m.victoria = newServer(t, "victoriametrics", "victoria-metrics", address, "-httpListenAddr="+address, "-storageDataPath="+t.TempDir())
	m.victoria.start()
	m.victoria.retry(http.MethodGet, "/health", "")
	m.writeFile(file, m.target.scrapeConfig("vmagent"))
	address = freeAddress(t)
	m.agent = newServer(t, "vmagent", "vmagent", address, "-httpListenAddr="+address, "-promscrape.config="+file,
		"-remoteWrite.tmpDataPath="+t.TempDir(), "-remoteWrite.url="+m.victoria.url("/api/v1/write"))
	m.agent.start()
	for _, replica := range []string{"a", "b"} {
		m.pair[replica], m.configs[replica] = newPrometheus(t, "prometheus "+replica, m.prometheusConfig(replica, false), "--web.enable-admin-api")
		m.pair[replica].startReady()
	}
	return m
}

func (m *migration) writeFile(name, text string) {
	m.t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		m.t.Fatal(err)
	}
}

func (m *migration) prometheusConfig(replica string, writes bool) string {
	text := fmt.Sprintf("global: {external_labels: {cluster: europe, replica: %s}}\n", replica) + m.target.scrapeConfig(replica)
	if !writes {
		return text
	}
	text += "remote_write:\n"
	for name, headers := range map[string]string{"prometheus": "", "thanos": "", "mimir": "X-Scope-OrgID: team-a"} {
		text += fmt.Sprintf("  - {url: %q, headers: {%s}, queue_config: {batch_send_deadline: 200ms}}\n", m.nodes[name].url("/api/v1/write"), headers)
	}
	return text
}

// setRemoteWrite starts or stops the remote write of a replica, without interrupting its scrapes.
func (m *migration) setRemoteWrite(replica string, writes bool) {
	m.t.Helper()
	m.writeFile(m.configs[replica], m.prometheusConfig(replica, writes))
	m.pair[replica].mustDo(http.MethodPost, "/-/reload", "", "")
}

// awaitLiveSamples waits until every node has received a sample that is scraped after the call.
func (m *migration) awaitLiveSamples() {
	m.t.Helper()
	since := float64(time.Now().UnixMilli()) / 1000
	for name, n := range m.nodes {
		await(m.t, "live samples for "+name, 2*time.Minute, func() error {
			if n.newest(`app_total{id="requests"}`) <= since {
				return errors.New("not yet")
			}
			return nil
		})
	}
}

// follow runs the block of a guide that contains a text. replacements are pairs of a documented name and the actual one.
func (m *migration) follow(node, page, text string, replacements ...string) {
	m.t.Helper()
	h := m.nodes[node]
	for _, b := range docBlocks(m.t) {
		if !strings.HasSuffix(b.file, "migrating/"+page) || !strings.Contains(b.text, text) {
			continue
		}
		script := strings.NewReplacer(append(replacements, documented, h.address)...).Replace(b.text)
		out, err := h.command("sh", "-euc", script)
		if err != nil {
			m.t.Fatalf("%v: %v\n%s", b, err, out)
		}
		m.t.Logf("%v: %s", b, out)
		return
	}
	m.t.Fatalf("%s has no block with %q", page, text)
}

func (m *migration) dataDir(replica string) string {
	return filepath.Join(filepath.Dir(m.configs[replica]), "data")
}

// upload copies the samples of a replica to a bucket, as blocks with the given external labels.
func (m *migration) upload(replica, dir string, external map[string]string) {
	m.t.Helper()
	var snapshot struct{ Data struct{ Name string } }
	err := json.Unmarshal([]byte(m.pair[replica].mustDo(http.MethodPost, "/api/v1/admin/tsdb/snapshot", "", "")), &snapshot)
	from := filepath.Join(m.dataDir(replica), "snapshots", snapshot.Data.Name)
	metas, globErr := filepath.Glob(filepath.Join(from, "*", "meta.json"))
	thanos, jsonErr := json.Marshal(map[string]any{"labels": external})
	if err := errors.Join(err, globErr, jsonErr); err != nil || len(metas) == 0 {
		m.t.Fatalf("%d blocks: %v", len(metas), err)
	}
	for _, file := range metas {
		text, err := os.ReadFile(file)
		if err != nil {
			m.t.Fatal(err)
		}
		m.writeFile(file, fmt.Sprintf(`{"thanos": %s, %s`, thanos, text[1:]))
	}
	if err := os.CopyFS(dir, os.DirFS(from)); err != nil {
		m.t.Fatal(err)
	}
}

func (m *migration) importHistory(dualWritingBegan time.Time) {
	m.t.Helper()
	for _, replica := range []string{"b", "a"} {
		m.follow("prometheus", "prometheus.md", "import tsdb", "/var/lib/prometheus/data", m.dataDir(replica))
	}

	s3 := storagetest.StartS3(m.t)
	config := filepath.Join(m.t.TempDir(), "bucket.yml")
	m.writeFile(config, overS3(s3.URL, "unused"))
	withS3 := fmt.Sprintf("import tsdb --config.file=%s --endpoint=%s", config, s3.URL)
	for _, replica := range []string{"a", "b"} {
		m.upload(replica, filepath.Join(s3.Root, "thanos-blocks"), map[string]string{"cluster": "europe", "replica": replica})
	}
	m.follow("thanos", "thanos-mimir-cortex.md", "s3://thanos-blocks", "import tsdb", withS3)
	// In Mimir, the cluster label is in the series. The block adds it here.
	m.upload("b", filepath.Join(s3.Root, "mimir-blocks", "team-a"), map[string]string{"cluster": "europe", "__org_id__": "team-a"})
	m.follow("mimir", "thanos-mimir-cortex.md", "s3://mimir-blocks", "import tsdb", withS3+" --url="+m.nodes["mimir"].url(""))

	now := seconds(time.Now())
	await(m.t, "VictoriaMetrics to export recent samples", time.Minute, func() error {
		m.victoria.mustDo(http.MethodGet, "/internal/force_flush", "", "")
		if m.victoria.mustDo(http.MethodGet, "/api/v1/export?match[]=app_total&start="+now, "", "") == "" {
			return errors.New("not yet")
		}
		return nil
	})
	m.follow("victoriametrics", "victoriametrics-influxdb.md", "-o history.jsonl", "victoriametrics:8428", m.victoria.address,
		"2026-01-31T12:00:00Z", dualWritingBegan.UTC().Format(time.RFC3339))
	m.follow("victoriametrics", "victoriametrics-influxdb.md", "import jsonl history")
}

// check compares a node with replica a, which has scraped without interruption. The window holds all samples. The counters are
// idle at both ends and around their reset, and the window is anchored, so the results do not depend on when a source scraped them.
func (m *migration) check(name string, end time.Time) {
	m.t.Helper()
	n := m.nodes[name]
	for function, tolerance := range map[string]float64{"resets": 0, "rate": 1e-6, "increase": 1e-6} {
		expr := fmt.Sprintf("sum by (id) (%s(app_total[1h] anchored))", function)
		got, gotErr := n.queryRange(expr, end, end)
		want, wantErr := m.pair["a"].queryRange(expr, end, end)
		if err := errors.Join(gotErr, wantErr, compareMatrix(got, want, tolerance)); err != nil || len(want) != 3 {
			m.t.Errorf("%s: %s: %v\ngot %v\nwant %v", name, expr, err, got, want)
		}
	}
	// Interleaved replicas would have two samples per second.
	got, err := n.query(`app_total{id="requests"}[1h]`, end)
	if err != nil || len(got) != 1 {
		m.t.Fatalf("%s: want one series: %v, %v", name, got, err)
	}
	for _, points := range got {
		if span := at(points[len(points)-1]) - at(points[0]); float64(len(points)) > span+5 {
			m.t.Errorf("%s: %d samples in %.0f seconds", name, len(points), span)
		}
	}
}

// TestMigrationGuides follows the guides for Prometheus, Thanos, Mimir and VictoriaMetrics, with dual writing and a failover.
func TestMigrationGuides(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	integrationtest.Needs(t, "VictoriaMetrics, vmagent and curl")
	m := newMigration(t)
	target := m.target
	target.change(3, func() {})
	target.change(5, func() { target.busy = true })
	target.change(3, func() { target.busy = false })
	target.change(3, func() { target.requests = 500_000 }) // A real reset.
	target.change(3, func() { target.busy = true })

	m.setRemoteWrite("a", true)
	m.agent.process.stop()
	dualWritingBegan := time.Now()
	m.agent.args = append(m.agent.args, "-remoteWrite.url="+m.nodes["victoriametrics"].url("/api/v1/write"))
	m.agent.start()
	m.awaitLiveSamples()
	m.setRemoteWrite("b", true)
	target.change(10, func() {})
	m.setRemoteWrite("a", false) // The failover leaves a gap.
	target.change(2, func() {})
	m.awaitLiveSamples()
	target.change(10, func() {})

	target.change(3, func() { target.busy = false })
	m.importHistory(dualWritingBegan)
	target.change(5, func() {})
	target.change(5, func() { target.worked = 100 })
	end := time.Now()
	m.awaitLiveSamples()
	for name := range m.nodes {
		m.check(name, end)
	}
}

// The export ends where dual writing began, so no period is stored twice.
func TestVictoriaMetricsGuideOmitsOverlap(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	address := freeAddress(t)
	g := newGuide(t, newServer(t, "victoriametrics", "victoria-metrics", address,
		"-httpListenAddr="+address, "-storageDataPath="+t.TempDir(), "-retentionPeriod=100y"), "/health")
	const before, after = "1769860740000", "1769860860000" // A minute from the time in the guide.
	g.post(t, "/api/v1/import/prometheus", `m_total{service_name="cart"} 1 `+before+"\n"+`m_total{service_name="cart"} 2 `+after+"\n")
	await(t, "searchable samples", time.Minute, func() error {
		g.source.mustDo(http.MethodGet, "/internal/force_flush", "", "")
		if text := g.source.mustDo(http.MethodGet, "/api/v1/export?start=0&match[]=m_total", "", ""); !strings.Contains(text, after) {
			return fmt.Errorf("exported %q", text)
		}
		return nil
	})
	g.run(t, "victoriametrics:8428", `m_total{service_name="cart"} 1 1769860740.000`)
	if got := runCommand(t, true, "export", "jsonl", "--match=m_total", "--url="+g.url("")); strings.Contains(got, after) {
		t.Errorf("the overlap was imported: %s", got)
	}
}
