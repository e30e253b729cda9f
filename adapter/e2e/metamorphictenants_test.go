package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// This file has the tenants of TestMetamorphic. Each owner of a tenant name puts its own marker into everything that it
// sends, and no response to one owner may contain the marker of another, including a previous owner of the same name.

var (
	modelTenants  = []string{"team-a", "team-b"}
	markerPattern = regexp.MustCompile(`marker\d+x`)
)

// tenantModel is the expected state of the tenants on some nodes that share a catalog.
type tenantModel struct {
	t        testing.TB
	rng      *rand.Rand
	note     func(format string, args ...any)
	nodes    []*runningNode
	operator string                  // A token.
	owners   map[string]*tenantOwner // By tenant name.
	created  int
	revoked  []string          // Tokens of deleted tenants.
	clock    int64             // Timestamp of the last sample.
	stored   func(samples int) // Told of each write.
}

// tenantOwner is a tenant from its creation to its deletion.
type tenantOwner struct {
	name, marker, token string
	samples             int // Of each of its two series.
}

// newTenantModel creates the first token.
func newTenantModel(rng *rand.Rand, note func(string, ...any), nodes ...*runningNode) *tenantModel {
	n := nodes[0]
	token := strings.TrimSpace(runCommand(n.t, true, "token", "first", "--config.file="+n.config, "--data.dir="+n.dir))
	return &tenantModel{
		t: n.t, rng: rng, note: note, nodes: nodes, operator: token, owners: map[string]*tenantOwner{},
		clock: time.Now().Add(-time.Minute).UnixMilli(), stored: func(int) {},
	}
}

// enableTenants switches a history to token mode. Its own samples stay in the default tenant.
func (h *history) enableTenants() {
	h.tenants = newTenantModel(h.rng, h.note, h.runningNode)
	h.tenants.stored = func(samples int) { h.outcomes["stored"] += samples }
	runCommand(h.t, true, "tenant", "mode", "token", "--config.file="+h.config, "--data.dir="+h.dir)
	h.client = h.withToken(h.tenants.operator).client
	h.killAndStart()
}

// withToken returns a client for s that authenticates with a token, even if s has another one.
func (s *server) withToken(token string) *server {
	c := s.withHeader("Authorization", "Bearer "+token)
	if h, ok := s.client.Transport.(headerTransport); ok && h.name == "Authorization" {
		c.client.Transport = headerTransport{h.next, h.name, "Bearer " + token}
	}
	return c
}

// as returns a client for a random node.
func (m *tenantModel) as(token string) *server {
	return m.nodes[m.rng.IntN(len(m.nodes))].withToken(token)
}

// request checks the markers in a response, which must be a success. o is nil for the administrator.
func (m *tenantModel) request(s *server, o *tenantOwner, method, path, contentType, body string) string {
	m.t.Helper()
	text, err := patient(func() ([]byte, error) { return s.do(method, path, contentType, []byte(body)) })
	if err != nil {
		m.t.Fatalf("%s %s: %v", method, path, err)
	}
	for _, found := range markerPattern.FindAllString(string(text), -1) {
		if o != nil && found != o.marker {
			m.t.Fatalf("%s returns %s to the owner of %s: %s", path, found, o.marker, text)
		}
	}
	return string(text)
}

func (m *tenantModel) administer(method, path, body string) string {
	m.t.Helper()
	return m.request(m.as(m.operator), nil, method, "/api/v1/admin/"+path, "application/json", body)
}

// step does one random thing with one tenant.
func (m *tenantModel) step() {
	name := modelTenants[m.rng.IntN(len(modelTenants))]
	switch o, n := m.owners[name], m.rng.IntN(5); {
	case o == nil:
		m.use(m.create(name))
	case n == 0:
		m.change(o)
	case n <= 2:
		m.use(o)
	default:
		m.remove(o)
		m.check(m.create(name))
	}
}

func (m *tenantModel) create(name string) *tenantOwner {
	m.created++
	o := &tenantOwner{name: name, marker: fmt.Sprintf("marker%dx", m.created)}
	m.note("create %s as %s", name, o.marker)
	// The limit has no room for a previous owner's series.
	m.administer(http.MethodPost, "tenants", fmt.Sprintf(`{"name": %q, "settings": {"limits": {"active_series": 2}, "iceberg": %v}}`, name, m.created%2 == 1))
	var response struct{ Data struct{ Token string } }
	text := m.administer(http.MethodPost, "tokens", fmt.Sprintf(`{"name": %q, "tenants": [%q], "rights": ["read", "write", "delete", "admin"]}`, o.marker, name))
	if err := json.Unmarshal([]byte(text), &response); err != nil {
		m.t.Fatal(err)
	}
	o.token, m.owners[name] = response.Data.Token, o
	return o
}

func (m *tenantModel) change(o *tenantOwner) {
	m.note("change %s", o.name)
	m.administer(http.MethodPatch, "tenants/"+o.name,
		fmt.Sprintf(`{"settings": {"retention": "%dd", "retention_rules": [{"match": %q, "keep": "9d"}]}}`, 10+m.rng.IntN(90), o.marker))
}

func (m *tenantModel) remove(o *tenantOwner) {
	m.note("delete %s", o.name)
	m.administer(http.MethodDelete, "tenants/"+o.name, "")
	delete(m.owners, o.name)
	m.revoked = append(m.revoked, o.token)
}

// use writes, queries and deletes with the owner's marker on every node. All owners also write the metric common.
func (m *tenantModel) use(o *tenantOwner) {
	m.note("use %s", o.name)
	for _, n := range m.nodes {
		m.clock++
		var req prompb.WriteRequest
		for metric, help := range map[string]string{o.marker: o.marker, "common": "the same for all"} {
			req.Metadata = append(req.Metadata, prompb.MetricMetadata{MetricFamilyName: metric, Type: prompb.MetricMetadata_GAUGE, Help: help})
			req.Timeseries = append(req.Timeseries, prompb.TimeSeries{
				Labels:    []prompb.Label{{Name: "__name__", Value: metric}, {Name: o.marker, Value: o.marker}},
				Samples:   []prompb.Sample{{Timestamp: m.clock, Value: 1}},
				Exemplars: []prompb.Exemplar{{Labels: []prompb.Label{{Name: "trace", Value: o.marker}}, Timestamp: m.clock}},
			})
		}
		body, err := req.Marshal()
		if err != nil {
			m.t.Fatal(err)
		}
		s := n.withToken(o.token)
		m.request(s.withHeader("Content-Encoding", "snappy"), o, http.MethodPost, "/api/v1/write", "application/x-protobuf", string(snappy.Encode(nil, body)))
		m.request(s, o, http.MethodGet, "/api/v1/query?query="+o.marker, "", "")
		m.request(s, o, http.MethodGet, sqlPath("SELECT * FROM "+o.marker), "", "")
		o.samples++
		m.stored(2 * len(req.Timeseries)) // A sample and an exemplar each.
	}
	if m.rng.IntN(2) == 0 {
		m.request(m.as(o.token), o, http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]=no_"+o.marker, "", "")
	}
}

func sqlPath(statement string) string { return "/api/v1/sql?query=" + url.QueryEscape(statement) }

// tenantReads returns requests for everything that a tenant can see.
func (m *tenantModel) tenantReads() []string {
	all := url.QueryEscape(`{__name__=~".+"}`)
	from := time.UnixMilli(m.clock).Truncate(time.Hour).Unix() // Aligned, so that the results cache is used.
	paths := []string{
		"/federate?match[]=" + all,
		sqlPath("SHOW TABLES"), sqlPath("DESCRIBE samples"),
	}
	for _, table := range []string{"metrics", "files", "queries", "usage"} {
		paths = append(paths, sqlPath("SELECT * FROM system."+table))
	}
	for _, path := range []string{
		"query?query=" + all, fmt.Sprintf("query_range?query=common&step=60&start=%d&end=%d", from-3600, from+3600), "query_exemplars?query=" + all,
		"series?match[]=" + all, "labels", "label/__name__/values", "metadata", "cardinality/label_names",
		"status/tsdb", "status/tsdb/blocks", "status/top_queries", "status/top_queries?group=panel", "status/rejected_samples", "status/active_queries", "status/metric_names_stats?days=2",
		"tenants/usage?by=metric", "admin/deletes", "admin/tenants", "admin/tokens",
	} {
		paths = append(paths, "/api/v1/"+path)
	}
	return paths
}

// check reads everything that an owner can see, on every node.
func (m *tenantModel) check(o *tenantOwner) {
	m.t.Helper()
	for _, n := range m.nodes {
		get := func(path string) string { return m.request(n.withToken(o.token), o, http.MethodGet, path, "", "") }
		for _, path := range m.tenantReads() {
			get(path)
		}
		if text := get("/api/v1/export?match[]=common"); (text == "") != (o.samples == 0) {
			m.t.Fatalf("%s wrote %d samples, and exports %s", o.marker, o.samples, text)
		}
		if o.samples == 0 {
			continue
		}
		if text := get("/api/v1/sql?format=csv&query=" + url.QueryEscape("SELECT count(*) AS n FROM common")); strings.Fields(text)[1] != fmt.Sprint(o.samples) {
			m.t.Fatalf("%s wrote %d samples, and counts %s", o.marker, o.samples, text)
		}
		if text := get("/api/v1/metadata"); !strings.Contains(text, "the same for all") {
			m.t.Fatalf("%s has lost its metadata: %s", o.marker, text)
		}
	}
}

// checkAll checks all owners, the default tenant and the tokens of deleted tenants.
func (m *tenantModel) checkAll() {
	m.t.Helper()
	for _, name := range modelTenants {
		if o := m.owners[name]; o != nil {
			m.check(o)
		}
	}
	m.request(m.as(m.operator), &tenantOwner{marker: "the default tenant"}, http.MethodGet, "/api/v1/labels", "", "")
	var errs []error
	for _, token := range m.revoked {
		errs = append(errs, wantStatus(m.as(token), http.MethodGet, "/api/v1/labels", http.StatusUnauthorized))
	}
	if err := errors.Join(errs...); err != nil {
		m.t.Fatal(err)
	}
}

// TestMetamorphicTenantsOnTwoNodes runs the tenant model on two replicas. It deletes only once, because a
// deletion waits 10 seconds for the other node.
func TestMetamorphicTenantsOnTwoNodes(t *testing.T) {
	tier.In(t, tier.Model)
	t.Parallel()
	catalog, objects := storagetest.Database(t), storagetest.StartS3(t).URL
	var nodes []*runningNode
	for _, name := range []string{"one", "two"} {
		nodes = append(nodes, newNode(t, "tenants: {mode: token}\n"+onPostgres(catalog, name)+overS3(objects, "shared")+inPair(t)))
	}
	startReplicas(nodes...)
	m := newTenantModel(seed.Rand(t), t.Logf, nodes...)
	for _, name := range modelTenants {
		m.use(m.create(name))
	}
	m.checkAll()
	first := m.owners[modelTenants[0]]
	m.change(first)
	m.use(first)
	m.remove(first)
	next := m.create(first.name)
	m.checkAll()
	m.use(next)
	m.checkAll()
	for _, n := range nodes {
		n.process.stop() // Saves the usage counters.
		n.startReady()
	}
	m.checkAll()
}
