package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// singleNodes prepares nodes that have the same catalog and bucket, and are no cluster.
func singleNodes(t *testing.T, database string) func(name string) *runningNode {
	objects := storagetest.StartS3(t).URL
	return func(name string) *runningNode {
		return newNode(t, "compaction: {interval: 1h}\n"+onPostgres(database, name)+overS3(objects, "shared"))
	}
}

// warnings returns the warnings in a response of the Prometheus API.
func (n *runningNode) warnings(call string) string {
	n.t.Helper()
	text, err := n.get("/api/v1/" + call)
	if err != nil {
		n.t.Fatal(err)
	}
	var got struct {
		Warnings []string `json:"warnings"`
	}
	if err := json.Unmarshal(text, &got); err != nil {
		n.t.Fatal(err)
	}
	return strings.Join(got.Warnings, "; ")
}

// deleteHost deletes all samples of the metric shared that are of some hosts, in one request.
func (n *runningNode) deleteHost(hosts ...string) error {
	form := url.Values{}
	for _, host := range hosts {
		form.Add("match[]", fmt.Sprintf("shared{host=%q}", host))
	}
	_, err := n.do(http.MethodPost, "/api/v1/admin/tsdb/delete_series?"+form.Encode(), "", nil)
	return err
}

// partialTransport sets partial_response=true in all requests.
type partialTransport struct{ next http.RoundTripper }

func (p partialTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.RawQuery += "&partial_response=true"
	return p.next.RoundTrip(r)
}

// acceptingPartial returns a client that reads what the node has, even if a neighbour has more.
func (s *server) acceptingPartial() *server {
	c := *s
	c.client = &http.Client{Transport: partialTransport{s.client.Transport}, Timeout: s.client.Timeout}
	return &c
}

// failsBecauseOf reports whether err is the 503 that names a neighbour with unflushed samples, and the remedies.
func failsBecauseOf(err error, name string) bool {
	response, ok := errors.AsType[*answerError](err)
	if !ok || response.status != http.StatusServiceUnavailable {
		return false
	}
	lacks := func(text string) bool { return !strings.Contains(string(response.body), text) }
	return !slices.ContainsFunc([]string{name, "may have unflushed samples", "cluster.replicas above 1", "/-/replicas/forget?node="}, lacks)
}

// sharedReads returns a request for each read path. Each response has the host of the metric shared at a time.
func sharedReads(at time.Time) (promQL, sql []string) {
	times := fmt.Sprintf("&start=%d&end=%d&time=%[1]d&step=1", at.Unix(), at.Unix()+60)
	for _, path := range []string{
		"query?query=shared", "query_range?query=shared", "query_exemplars?query=shared", "series?match[]=shared",
		"labels?match[]=shared", "label/host/values?match[]=shared",
	} {
		promQL = append(promQL, "/api/v1/"+path+times)
	}
	promQL = append(promQL, "/federate?match[]=shared", "/api/v1/export?match[]=shared", "/api/v1/cardinality/label_names", "/api/v1/status/tsdb")
	for _, statement := range []string{"SELECT * FROM shared", "SELECT * FROM samples", "DESCRIBE shared"} {
		sql = append(sql, sqlPath(statement))
	}
	return promQL, sql
}

// writeHost sends a sample of the metric shared, with an exemplar.
func (n *runningNode) writeHost(host string, at time.Time) {
	n.t.Helper()
	n.mustSend(protocolOne, []sent{{
		labels: labels.FromStrings("__name__", "shared", "host", host), points: []point{floatPoint(at.UnixMilli(), 1)},
		exemplars: []prompb.Exemplar{{Labels: []prompb.Label{{Name: "trace_id", Value: "abc"}}, Timestamp: at.UnixMilli()}},
	}})
}

// checkHosts returns an error unless exactly these hosts have a sample at a time.
func (s *server) checkHosts(at time.Time, want ...string) error {
	all, err := s.readSamples(at.UnixMilli(), at.UnixMilli(), everything)
	var got []string
	for name := range all {
		got = append(got, strings.Split(name, `"`)[3])
	}
	if slices.Sort(got); err == nil && !slices.Equal(got, want) {
		err = fmt.Errorf("got the hosts %q, want %q", got, want)
	}
	return err
}

func (s *server) wantHosts(at time.Time, want ...string) {
	s.t.Helper()
	if err := s.checkHosts(at, want...); err != nil {
		s.t.Fatal(err)
	}
}

// awaitExit waits until the node has stopped by itself, for a reason.
func (n *runningNode) awaitExit(says string) {
	n.t.Helper()
	await(n.t, "the node to exit", 2*time.Minute, func() error {
		if log := n.process.tail(50); !n.process.ended() || !strings.Contains(log, says) {
			return errors.New(log)
		}
		return nil
	})
}

// A second node is refused, also after the first was killed and restarted. It takes over once the first has stopped.
func TestSecondNodeIsRefused(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	node, at := singleNodes(t, storagetest.Database(t)), time.Now().Add(-time.Minute)
	first, second := node("first"), node("second")
	first.startReady()
	first.writeHost("x", at)
	first.process.kill()
	first.startReady()
	second.refused("node first already serves this store")
	first.writeHost("y", at)
	first.wantHosts(at, "x", "y")
	first.process.stop()
	second.startReady()
	second.wantHosts(at, "x", "y")
}

// A killed node is replaced. Reads fail until it is forgotten. It then returns as a compactor, and undoes no delete.
func TestReplacedNodeReturns(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	node, at := singleNodes(t, storagetest.Database(t)), time.Now().Add(-2*time.Minute).Truncate(time.Second)
	old, successor := node("old"), node("successor")
	old.startReady()
	old.writeHost("flushed", at)
	old.flush()
	old.writeHost("kept", at)
	old.writeHost("deleted", at)
	old.process.kill()
	successor.start()
	await(t, "the takeover", 2*time.Minute, func() error { _, err := successor.get("/-/ready"); return err })

	promQL, sql := sharedReads(at)
	for _, path := range slices.Concat(promQL, sql, []string{sqlPath("SHOW TABLES")}) {
		if text, err := successor.get(path); !failsBecauseOf(err, "node old") {
			t.Errorf("%s returns %q, error %v", path, text, err)
		}
	}
	if err := successor.checkHosts(at); !failsBecauseOf(err, "node old") {
		t.Errorf("remote read returns the error %v", err)
	}
	if err := successor.deleteHost("deleted"); err == nil || !strings.Contains(err.Error(), "node old") {
		t.Errorf("a delete returns the error %v", err)
	}
	successor.acceptingPartial().wantHosts(at, "flushed")
	for _, path := range promQL {
		successor.acceptingPartial().mustDo(http.MethodGet, path, "", "")
	}
	if said := successor.warnings("query?query=shared&partial_response=true"); !strings.Contains(said, "node old") {
		t.Errorf("a partial result has the warnings %q", said)
	}

	successor.mustDo(http.MethodPost, "/-/replicas/forget?node=old", "", "")
	successor.mustDo(http.MethodPost, sqlPath("DELETE FROM shared WHERE host = 'deleted'"), "", "")
	successor.wantHosts(at, "flushed")
	old.args = append(old.args, "--roles=compact")
	old.startReady()
	old.process.stop()
	successor.wantHosts(at, "flushed", "kept")
	for _, path := range slices.Concat(promQL, sql) {
		successor.mustDo(http.MethodGet, path, "", "")
	}
}

// A suspended node is replaced. When it continues, it flushes and exits, which ends the failures of its successor's reads.
func TestDisplacedNodeStops(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	node, at := singleNodes(t, storagetest.Database(t)), time.Now().Add(-time.Minute)
	old, successor := node("old"), node("successor")
	old.startReady()
	await(t, "the new store's schema migration, whose lock a suspended node would keep", time.Minute, func() error {
		if format := old.mustMetric("herringbone_catalog_format_version"); format < 2 {
			return fmt.Errorf("format version %v", format)
		}
		return nil
	})
	old.flush()
	old.writeHost("x", at)
	old.process.signal(syscall.SIGSTOP)
	successor.start()
	await(t, "the takeover", 2*time.Minute, func() error { _, err := successor.get("/-/ready"); return err })
	successor.writeHost("y", at)
	if err := successor.checkHosts(at); !failsBecauseOf(err, "node old") {
		t.Errorf("a read returns the error %v", err)
	}
	old.process.signal(syscall.SIGCONT)
	old.awaitExit("another node has taken over this store")
	successor.wantHosts(at, "x", "y")
}

// A node that starts without the database accepts writes. If another one serves the store, it later flushes them and exits.
func TestUnverifiedNodeStops(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	database := storagetest.Database(t)
	node, at := singleNodes(t, database), time.Now().Add(-time.Minute)
	old, successor := node("old"), node("successor")
	old.startReady()
	old.writeHost("x", at)
	old.process.stop()
	successor.startReady()

	address, err := url.Parse(database)
	if err != nil {
		t.Fatal(err)
	}
	slow := storagetest.NewProxy(t, address.Host)
	slow.Delay(10 * time.Second)
	old.configure(func(text string) string { return strings.Replace(text, address.Host, slow.Address, 1) })
	old.start()
	old.awaitStatus("/-/ready?for=writes", http.StatusOK)
	old.writeHost("y", at)
	slow.Delay(0)
	old.awaitExit("node successor already serves this store")
	successor.wantHosts(at, "x", "y")
}
