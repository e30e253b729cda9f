package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/tsdbutil"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

const topologySeries = 600

// topology is a store that holds the test series, and three scrapes of its nodes' metrics.
// The exported fields are for adapter/page/test/topologies.js.
type topology struct {
	Name      string
	URL       string
	Nodes     int
	Unflushed time.Time // The scrape after the first samples, before any flush.
	Latest    time.Time // The scrape a minute after the flush, with one more sample per series.
	FileBytes int

	nodes  []*runningNode
	shards [][]*runningNode // The nodes that hold samples.
	files  int
	rows   int // In those files.
}

// The same data gives the same totals in the dashboards and the web UI, and no alert, however many nodes hold it.
func TestTotalsInEveryTopology(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	pageDependencies(t)
	awaitRoomFor(t, 11)
	single := newNode(t, "")
	single.startReady()

	// The only node of a second shard is a spare.
	replicated := newShardedCluster(t, storagetest.Database(t), 2, 3)
	spare := replicated.shards[1][0]
	replicated.shards = replicated.shards[:1]
	replicated.start(adapterBinary)
	spare.startReady()

	sharded := newShardedCluster(t, storagetest.Database(t), 2, 2)
	sharded.start(adapterBinary)

	all := []*topology{
		{Name: "one node", nodes: []*runningNode{single}, shards: [][]*runningNode{{single}}},
		{Name: "three replicas", nodes: append(replicated.nodes(), spare), shards: replicated.shards},
		{Name: "two shards", nodes: sharded.nodes(), shards: sharded.shards},
	}
	for _, store := range all {
		store.fill()
		store.checkDashboards(t)
		store.checkAlerts(t)
	}
	description, err := json.Marshal(all)
	if err != nil {
		t.Fatal(err)
	}
	browser, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatal(err)
	}
	pageTool(t, []string{"PAGE_BROWSER=" + browser, "PAGE_TOPOLOGIES=" + string(description)}, "node", "--test", "test/topologies.js")
}

// fill stores the scrapes last, so that their own series, whose number depends on the topology, are not in the totals.
func (s *topology) fill() {
	first := s.nodes[0]
	s.URL, s.Nodes = first.url("/"), len(s.nodes)
	s.Latest = time.Now().Truncate(5 * time.Minute) // The step of the cardinality graph.
	s.Unflushed = s.Latest.Add(-10 * time.Minute)
	flushed := s.Latest.Add(-time.Minute)

	scrapes := map[string]string{} // By the path that imports them.
	scrape := func(at time.Time) {
		for _, n := range s.nodes {
			path := fmt.Sprintf("/api/v1/import/prometheus?timestamp=%d&extra_label=job=herringbone&extra_label=instance=%s", at.UnixMilli(), n.name)
			scrapes[path] = n.mustDo(http.MethodGet, "/metrics", "", "")
		}
	}
	writeTopologySeries(first, flushed)
	scrape(s.Unflushed)
	for _, shard := range s.shards {
		shard[0].flush()
	}
	s.rows = s.awaitFlushedRows()
	s.checkFlushedRows()
	s.files, s.FileBytes = first.liveFiles()
	// Any replica may receive the last write, and rate() is exact only for a counter that did not start at zero.
	for i, n := range slices.Concat(s.shards...) {
		writeTopologySeries(n, flushed.Add(time.Duration(i+1)*time.Second))
	}
	scrape(flushed)
	writeTopologySeries(first, s.Latest)
	scrape(s.Latest)
	for _, n := range s.nodes { // The source of the Explore and Cardinality pages.
		if status := string(n.retry(http.MethodGet, "/api/v1/status/tsdb", "")); !strings.Contains(status, fmt.Sprintf(`"numSeries":%d,`, topologySeries)) {
			n.t.Errorf("%s: %s does not count %d series: %s", s.Name, n.name, topologySeries, status)
		}
	}
	for path, text := range scrapes {
		first.mustDo(http.MethodPost, path, "text/plain", text)
	}
}

// awaitFlushedRows returns the number of rows in files once all nodes list the files of all shards. A node learns of the files of other
// nodes when it next reads the catalog.
func (s *topology) awaitFlushedRows() (rows int) {
	await(s.nodes[0].t, "all nodes to list the same files", time.Minute, func() (err error) {
		var listed []string
		for _, n := range s.nodes {
			listed = append(listed, fmt.Sprint(n.mustSQL("SELECT coalesce(sum(rows), 0)::BIGINT FROM system.files").Rows[0][0]))
		}
		rows, err = strconv.Atoi(listed[0])
		allAgree := !slices.ContainsFunc(listed, func(other string) bool { return other != listed[0] })
		if err == nil && (!allAgree || rows < topologySeries) {
			err = fmt.Errorf("they list %v rows", listed)
		}
		return err
	})
	return rows
}

// checkFlushedRows compares the rows in files, and the samples that queries find, with the one sample of each series.
//
// Only a cluster can have more rows than samples. Replicas that lose contact, as they may during a slow start, end their generation.
// A write that finds this out is repeated in the next one, and is in the files of both until they are merged.
func (s *topology) checkFlushedRows() {
	t, maxRows := s.nodes[0].t, topologySeries
	if len(s.nodes) > 1 {
		maxRows = 2 * topologySeries
	}
	if s.rows < topologySeries || s.rows > maxRows {
		t.Errorf("%s: the files have %d rows, want %d to %d", s.Name, s.rows, topologySeries, maxRows)
	}
	for _, n := range s.nodes {
		const count = "SELECT ((SELECT count(*) FROM load) + (SELECT count(*) FROM latency))::BIGINT"
		if got := fmt.Sprint(n.mustSQL(count).Rows[0][0]); got != strconv.Itoa(topologySeries) {
			t.Errorf("%s: %s counts %s samples, want %d", s.Name, n.name, got, topologySeries)
		}
	}
}

// writeTopologySeries sends one sample of each series. Every tenth is a native histogram.
func writeTopologySeries(n *runningNode, at time.Time) {
	var batch []sent
	for i := range topologySeries {
		name, p := "load", floatPoint(at.UnixMilli(), float64(i))
		if i%10 == 0 {
			name, p = "latency", point{t: at.UnixMilli(), h: tsdbutil.GenerateTestHistogram(1)}
		}
		batch = append(batch, sent{labels: labels.FromStrings("__name__", name, "pod", strconv.Itoa(i)), points: []point{p}})
	}
	n.mustSend(protocolTwo, batch)
}

// evaluate returns the result of a panel or rule at the latest scrape, by labels.
func (s *topology) evaluate(t *testing.T, expr string) map[string]float64 {
	t.Helper()
	result, err := s.nodes[0].queryRange(grafana.Replace(strings.ReplaceAll(expr, "$__rate_interval", "2m")), s.Latest, s.Latest)
	if err != nil {
		t.Fatalf("%s: %s: %v", s.Name, expr, err)
	}
	values := map[string]float64{}
	for name, samples := range result {
		if values[name], err = strconv.ParseFloat(samples[0][1], 64); err != nil {
			t.Fatal(err)
		}
	}
	return values
}

// checkDashboards runs every query, and adds up the lines of the panels that show a total.
func (s *topology) checkDashboards(t *testing.T) {
	const samplesPerSecond = topologySeries / 60
	totals := map[string]float64{}
	for file, d := range dashboards(t) {
		for _, panel := range d.Panels {
			for _, target := range panel.Targets {
				for _, value := range s.evaluate(t, target.Expr) {
					totals[file+": "+panel.Title] += value
				}
			}
		}
	}
	for panel, want := range map[string]int{
		"cluster.json: Samples ingested per second":  samplesPerSecond,
		"overview.json: Samples ingested per second": samplesPerSecond,
		"writes.json: Samples ingested per second":   samplesPerSecond,
		"tenants.json: Samples ingested per second":  samplesPerSecond,
		"tenants.json: Active series":                topologySeries,
		"tenants.json: Stored rows":                  s.rows,
		"tenants.json: Storage size":                 s.FileBytes,
		"tenants.json: Files":                        s.files,
		"storage.json: Files and tombstones":         s.files,
	} {
		if got := totals[panel]; math.Round(got) != float64(want) {
			t.Errorf("%s: %s shows %v, want %d", s.Name, panel, got, want)
		}
	}
}

func (s *topology) checkAlerts(t *testing.T) {
	for _, rule := range alertRules(t) {
		// These depend on the machine's disk, and on the test's short-lived certificate.
		if rule.Alert == "" || strings.HasPrefix(rule.Alert, "HerringboneDisk") || rule.Alert == "HerringboneCertificateEnds" {
			continue
		}
		if active := s.evaluate(t, rule.Expr); len(active) > 0 {
			t.Errorf("%s: %s is active for %v", s.Name, rule.Alert, active)
		}
	}
}
