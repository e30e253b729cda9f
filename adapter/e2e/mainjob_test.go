package e2e

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

// TestMainJob runs an ordinary installation: an HA pair of Prometheus servers writes to a node with default settings,
// over each version of remote write. Once the data is compacted, every way to read it agrees with the elected replica.
func TestMainJob(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	for name, v := range map[string]protocol{"1.0": protocolOne, "2.0": protocolTwo} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runMainJob(t, v)
		})
	}
}

func runMainJob(t *testing.T, v protocol) {
	n := newNode(t, "remote_write: {ha_tracker: {enabled: true}}\n")
	n.args = slices.DeleteFunc(n.args, func(arg string) bool { return arg == "--self-monitoring=false" })
	n.startReady()
	job := &mainJob{t: t, node: n, from: time.Now().Truncate(time.Second), pair: map[string]*pairMember{}}
	target := newExporter(t).address
	for _, replica := range []string{"a", "b"} {
		job.pair[replica] = startPairMember(t, replica, target, n, v)
	}
	job.record(job.awaitElection())
	await(t, "the elected replica's data", time.Minute, func() error { return errors.Join(job.checkPromQL(n.server), job.checkExemplars()) })
	job.awaitCompaction()

	for what, err := range map[string]error{
		"PromQL": job.checkPromQL(n.server), "SQL": job.checkSQL(), "lookups": job.checkLookups(), "exemplars": job.checkExemplars(),
	} {
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	for _, member := range job.pair {
		member.restartAsReader(n)
		if err := errors.Join(job.checkPromQL(member.server), job.checkSeries(member.server)); err != nil {
			t.Errorf("remote read by %s: %v", member.name, err)
		}
		member.process.stop()
	}
	n.process.stop()
	n.fsck()
}

// pairMember is one Prometheus server of an HA pair.
type pairMember struct {
	*server
	file, config string
}

// startPairMember follows the README and docs/sending/ha-deduplication.md, but with short intervals.
func startPairMember(t *testing.T, replica, target string, n *runningNode, v protocol) *pairMember {
	m := &pairMember{config: fmt.Sprintf(`
global:
  external_labels: {cluster: europe, __replica__: %s}
  scrape_interval: 1s
  scrape_native_histograms: true
scrape_configs: [{job_name: demo, static_configs: [{targets: [%q]}]}]
remote_write: [{url: %q, protobuf_message: %s, send_exemplars: true, send_native_histograms: true, queue_config: {batch_send_deadline: 200ms}}]
`, replica, target, n.url("/api/v1/write"), v.message)}
	m.server, m.file = newPrometheus(t, "prometheus "+replica, m.config, "--enable-feature=exemplar-storage")
	m.startReady()
	return m
}

// restartAsReader enables remote read. It deletes the local data, which would otherwise be part of the results.
func (m *pairMember) restartAsReader(n *runningNode) {
	m.t.Helper()
	m.process.stop()
	config := m.config + fmt.Sprintf("remote_read: [{url: %q}]\n", n.url("/api/v1/read"))
	if err := errors.Join(os.RemoveAll(filepath.Join(filepath.Dir(m.file), "data")), os.WriteFile(m.file, []byte(config), 0o600)); err != nil {
		m.t.Fatal(err)
	}
	m.startReady()
}

// mainJob compares a time range that has ended, while the pair goes on writing.
type mainJob struct {
	t        *testing.T
	node     *runningNode
	pair     map[string]*pairMember
	from, to time.Time

	// What the elected replica returned.
	raw       matrix
	ranges    map[string]matrix
	tables    map[string]answer
	lookups   map[string][]string
	exemplars []string
}

const demoSelector = `{job="demo"}`

var (
	mainJobQueries = []string{
		`sum by (code) (rate(demo_requests_total[1m]))`,
		`histogram_quantile(0.9, sum(rate(demo_native_seconds[1m])))`,
		`histogram_quantile(0.9, sum by (le) (rate(demo_classic_seconds_bucket[1m])))`,
		`demo_transient`,
		`count(` + demoSelector + `)`,
	}
	mainJobTables  = []string{"demo_requests_total", "demo_native_seconds", "demo_transient"}
	mainJobLookups = []string{"series", "labels", "label/__name__/values", "label/code/values"}
)

// awaitElection returns the elected replica, once the node has dropped samples of the other.
func (j *mainJob) awaitElection() (elected *server) {
	await(j.t, "a standby", time.Minute, func() error {
		if dropped, err := j.node.metricValue("herringbone_remote_write_deduplicated_samples_total"); err != nil || dropped == 0 {
			return errors.Join(errors.New("no samples were dropped"), err)
		}
		status, err := j.node.get("/api/v1/status/ha_tracker")
		for replica, member := range j.pair {
			if strings.Contains(string(status), fmt.Sprintf(`"cluster":"europe","elected":%q`, replica)) {
				elected = member.server
				return nil
			}
		}
		return errors.Join(fmt.Errorf("no election in %s", status), err)
	})
	return elected
}

// record ends the time range once it has every series of the target, and stores what the elected replica returns for it.
func (j *mainJob) record(elected *server) {
	await(j.t, "all series of the target", 2*time.Minute, func() error {
		j.to = time.Now()
		found, err := elected.query("demo_transient[1h]", j.to)
		if err == nil && len(found) < 3 {
			err = fmt.Errorf("%d transient series", len(found))
		}
		return err
	})
	await(j.t, "a later scrape", time.Minute, func() error {
		if elected.newest("up") <= float64(j.to.UnixMilli())/1000 {
			return errors.New("a scrape in the time range may still be running")
		}
		return nil
	})
	nonEmpty := func(what string, size int, err error) {
		if err != nil || size == 0 {
			j.t.Fatalf("the elected replica has %d results for %s, error %v", size, what, err)
		}
	}
	var err error
	j.raw, err = elected.query(demoSelector+"[1h]", j.to)
	nonEmpty("raw samples", len(j.raw), err)
	j.exemplars, err = elected.exemplars(j.from, j.to)
	nonEmpty("exemplars", len(j.exemplars), err)
	j.ranges, j.tables, j.lookups = map[string]matrix{}, map[string]answer{}, map[string][]string{}
	for _, expr := range mainJobQueries {
		j.ranges[expr], err = elected.queryRange(expr, j.from, j.to)
		nonEmpty(expr, len(j.ranges[expr]), err)
	}
	for _, metric := range mainJobTables {
		j.tables[metric], err = elected.readSamples(j.from.UnixMilli(), j.to.UnixMilli(), labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, metric))
		nonEmpty(metric, len(j.tables[metric]), err)
	}
	for _, path := range mainJobLookups {
		j.lookups[path], err = j.lookUp(elected, path)
		nonEmpty(path, len(j.lookups[path]), err)
	}
}

// awaitCompaction flushes until there are enough files for the default settings, and the time range is in compacted ones.
func (j *mainJob) awaitCompaction() {
	await(j.t, "compaction", 3*time.Minute, func() error {
		j.node.flush()
		if err := j.node.compactAll(); err != nil {
			j.t.Fatal(err)
		}
		kinds := j.node.mustSQL("SELECT DISTINCT kind FROM system.files WHERE level > 0 AND kind IN ('samples', 'exemplars')").Rows
		if len(kinds) < 2 {
			return fmt.Errorf("only %v are compacted", kinds)
		}
		return nil
	})
}

// The node stores the cluster label, and Prometheus adds both external labels when it serves remote read. Its queries return neither.
var (
	clusterLabel   = regexp.MustCompile(`cluster="europe", `)
	externalLabels = regexp.MustCompile(`(cluster="europe"|__replica__="[ab]"), `)
)

func withoutLabels[M ~map[string]V, V any](bySeries M, pattern *regexp.Regexp) M {
	out := M{}
	for key, v := range bySeries {
		out[pattern.ReplaceAllString(key, "")] = v
	}
	return out
}

func (j *mainJob) checkPromQL(s *server) error {
	raw, err := s.query(demoSelector+"[1h]", j.to)
	errs := []error{err, compareMatrix(withoutLabels(raw, clusterLabel), j.raw, 0)}
	for expr, want := range j.ranges {
		got, err := s.queryRange(expr, j.from, j.to)
		if err := errors.Join(err, compareMatrix(withoutLabels(got, clusterLabel), want, 1e-12)); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", expr, err))
		}
	}
	return errors.Join(errs...)
}

func (j *mainJob) checkSQL() error {
	inRange := fmt.Sprintf(" WHERE time <= '%s'", j.to.UTC().Format("2006-01-02T15:04:05.000Z"))
	var errs []error
	for metric, want := range j.tables {
		got, err := j.node.sqlSeries(metric+inRange, metric, nil)
		errs = append(errs, err, compare(withoutLabels(got, clusterLabel), withoutLabels(want.shown(), externalLabels)))
	}
	if got := j.node.count("exemplars" + inRange); got != fmt.Sprint(len(j.exemplars)) {
		errs = append(errs, fmt.Errorf("%s exemplars, want %d", got, len(j.exemplars)))
	}
	return errors.Join(errs...)
}

func (j *mainJob) checkExemplars() error {
	got, err := asGrafana(j.node.server).exemplars(j.from, j.to)
	return errors.Join(err, compareLines(got, j.exemplars))
}

func (j *mainJob) checkLookups() error {
	var errs []error
	for path, want := range j.lookups {
		if path == "labels" {
			want = append([]string{"cluster"}, want...)
		}
		got, err := j.lookUp(asGrafana(j.node.server), path)
		errs = append(errs, err, compareLines(got, want))
	}
	return errors.Join(errs...)
}

func (j *mainJob) checkSeries(s *server) error {
	got, err := j.lookUp(s, "series")
	return errors.Join(err, compareLines(got, j.lookups["series"]))
}

// lookUp returns one line for each series, label name or label value.
func (j *mainJob) lookUp(s *server, path string) (lines []string, err error) {
	data, err := s.call(path, url.Values{"match[]": {demoSelector}, "start": {seconds(j.from)}, "end": {seconds(j.to)}})
	if err != nil {
		return nil, err
	}
	if path != "series" {
		err = json.Unmarshal(data, &lines)
		return lines, err
	}
	var found []labels.Labels
	err = json.Unmarshal(data, &found)
	for _, ls := range found {
		lines = append(lines, ls.String())
	}
	return lines, err
}

// compareLines ignores the order, and the cluster label in got.
func compareLines(got, want []string) error {
	for i := range got {
		got[i] = clusterLabel.ReplaceAllString(got[i], "")
	}
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(got))); diff != "" {
		return fmt.Errorf("(-want +got):\n%.3000s", diff)
	}
	return nil
}

// asGrafana returns a client that passes on a browser's headers, but cannot decode zstd.
func asGrafana(s *server) *server {
	c := s.withHeader("Accept", "application/json, text/plain, */*").withHeader("Accept-Encoding", "gzip, deflate, br, zstd")
	c.client.Transport = gunzipTransport{c.client.Transport}
	return c
}

type gunzipTransport struct{ next http.RoundTripper }

func (g gunzipTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := g.next.RoundTrip(r)
	if err != nil || res.Header.Get("Content-Encoding") == "" {
		return res, err
	}
	z, err := gzip.NewReader(res.Body)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("decode %s as gzip: %w", res.Header.Get("Content-Encoding"), err), res.Body.Close())
	}
	res.Body = struct {
		io.Reader
		io.Closer
	}{z, res.Body}
	return res, nil
}
