package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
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

// neighbours are nodes that share a catalog and a bucket, and are no cluster.
func neighbours(t *testing.T, names ...string) (nodes []*runningNode) {
	database, objects := storagetest.Database(t), storagetest.StartS3(t).URL
	for _, name := range names {
		n := newNode(t, "compaction: {interval: 1h}\n"+onPostgres(database, name)+overS3(objects, "shared"))
		n.startReady()
		nodes = append(nodes, n)
	}
	return nodes
}

// warnings are those of an answer of Prometheus' API.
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
	var response *answerError
	if !errors.As(err, &response) || response.status != http.StatusServiceUnavailable {
		return false
	}
	lacks := func(text string) bool { return !strings.Contains(string(response.body), text) }
	return !slices.ContainsFunc([]string{name, "may have unflushed samples", "add a cluster block", "/-/replicas/forget?node="}, lacks)
}

// awaitNeighbours waits until the node knows that its neighbours have flushed. A busy database may hear of it a little later.
func (s *server) awaitNeighbours() {
	s.t.Helper()
	s.retry(http.MethodGet, "/api/v1/labels", "")
}

// neighbourReads returns a request for each read path. Each response has the host of the metric shared at a time.
func neighbourReads(at time.Time) (promQL, sql []string) {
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

// A query node shares the catalog and bucket of a single node. Its reads are complete, or fail.
func TestReadsFailWhileANeighbourHasUnflushedSamples(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	database, bucket := storagetest.Database(t), overS3(storagetest.StartS3(t).URL, "shared")
	writer, reader := newNode(t, onPostgres(database, "writer")+bucket), newNode(t, onPostgres(database, "reader")+bucket+"roles: [query]\n")
	writer.startReady()
	reader.startReady()
	at := time.Now().Add(-2 * time.Minute).Truncate(time.Second)
	promQL, sql := neighbourReads(at)
	all := slices.Concat(promQL, sql)
	write := func(host string) {
		writer.mustSend(protocolOne, []sent{{
			labels: labels.FromStrings("__name__", "shared", "host", host), points: []point{floatPoint(at.UnixMilli(), 1)},
			exemplars: []prompb.Exemplar{{Labels: []prompb.Label{{Name: "trace_id", Value: "abc"}}, Timestamp: at.UnixMilli()}},
		}})
	}
	wantFailures := func() {
		t.Helper()
		await(t, "the writer to report its samples", time.Minute, func() error { // It waits only a second for a busy database.
			if _, err := reader.get("/api/v1/labels"); err == nil {
				return errors.New("the read succeeds")
			}
			return nil
		})
		for _, path := range append(all, sqlPath("SHOW TABLES")) {
			if text, err := reader.get(path); !failsBecauseOf(err, "node writer") {
				t.Errorf("%s returns %q, error %v", path, text, err)
			}
		}
		if _, err := reader.readSamples(at.UnixMilli(), at.UnixMilli(), everything); !failsBecauseOf(err, "node writer") {
			t.Errorf("remote read returns the error %v", err)
		}
	}
	wantSeries := func(s *server, want int) {
		t.Helper()
		if got, err := s.readSamples(at.UnixMilli(), at.UnixMilli(), everything); err != nil || len(got) != want {
			t.Errorf("got %d series, want %d: %v", len(got), want, err)
		}
	}
	wantComplete := func(n *runningNode, series int) {
		t.Helper()
		n.awaitNeighbours()
		wantSeries(n.server, series)
		for _, path := range all {
			text, err := n.get(path)
			hasHost := strings.Contains(string(text), "host") || strings.Contains(string(text), `"x"`)
			if err != nil || !hasHost || strings.Contains(string(text), "unflushed") {
				t.Errorf("%s returns %q, error %v", path, text, err)
			}
		}
	}

	write("x")
	wantFailures()
	wantComplete(writer, 1)
	writer.flush()
	wantComplete(reader, 1)
	wantComplete(reader, 1) // The results cache now has the range query.

	write("y")
	wantFailures()
	wantSeries(reader.acceptingPartial(), 1)
	for _, path := range promQL {
		reader.acceptingPartial().mustDo(http.MethodGet, path, "", "")
	}
	if said := reader.warnings("query?query=shared&partial_response=true"); !strings.Contains(said, "node writer") {
		t.Errorf("a partial result has the warnings %q", said)
	}
	reader.mustDo(http.MethodGet, "/api/v1/tenants/usage", "", "")
	reader.mustDo(http.MethodPost, "/api/v1/admin/tenants", "application/json", `{"name": "new", "settings": {"retention": "90d"}}`)
	reader.mustDo(http.MethodPost, "/api/v1/admin/tenants", "application/json", `{"name": "limited", "settings": {"retention_size": "1GiB"}}`)

	writer.process.kill()
	wantFailures()
	writer.startReady() // It flushes its WAL.
	wantComplete(reader, 2)

	write("z")
	reader.mustDo(http.MethodPost, sqlPath("DELETE FROM shared WHERE host = 'z'"), "", "")
	writer.flush()
	wantComplete(reader, 2)
}

// TestDeletesReachNodesThatShareTheCatalog: what only another node has in memory is deleted, also if
// that node is killed afterwards or has only just been, and what it takes after the delete stays.
func TestDeletesReachNodesThatShareTheCatalog(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	nodes := neighbours(t, "a", "b")
	a, b := nodes[0], nodes[1]
	at := time.Now().Add(-time.Hour).Truncate(time.Minute)
	write := func(n *runningNode, host string, minute int) {
		t.Helper()
		n.mustSend(protocolTwo, []sent{{labels: labels.FromStrings("__name__", "shared", "host", host), points: []point{floatPoint(at.Add(time.Duration(minute)*time.Minute).UnixMilli(), 1)}}})
	}
	check := func(n *runningNode, want ...string) {
		t.Helper()
		got, err := n.acceptingPartial().readSamples(at.UnixMilli(), time.Now().UnixMilli(), everything)
		if err != nil {
			t.Fatal(err)
		}
		var hosts []string
		for name, points := range got {
			for _, p := range points {
				hosts = append(hosts, fmt.Sprint(name[strings.Index(name, "host"):], (p.t-at.UnixMilli())/60_000))
			}
		}
		if slices.Sort(hosts); !slices.Equal(hosts, want) {
			t.Errorf("%q, want %q", hosts, want)
		}
	}
	write(a, "x", 0)
	write(a, "y", 0)
	write(b, "x", 1)
	write(a, "z", 0)
	if err := b.deleteHost("absent", "x", "z"); err != nil {
		t.Fatal(err)
	}
	check(a, `host="y"}0`)
	write(a, "x", 0)
	a.process.kill()
	a.startReady()
	check(a, `host="x"}0`, `host="y"}0`)

	a.process.kill()
	a.start()
	if err := b.deleteHost("x"); err != nil { // It waits for what is in the log.
		t.Fatal(err)
	}
	a.ready()
	a.process.kill()
	a.startReady()
	check(a, `host="y"}0`)
	check(b, `host="y"}0`)
}

// Two nodes are forgotten. One is started again, and one was only suspended. They undo no delete, and their other samples
// come back.
func TestForgottenNodeReturns(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	nodes := neighbours(t, "a", "b", "c")
	a, b, c := nodes[0], nodes[1], nodes[2]
	at := time.Now().Add(-time.Hour).UnixMilli()
	write := func(n *runningNode, host string, value float64) {
		n.mustSend(protocolTwo, []sent{{labels: labels.FromStrings("__name__", "shared", "host", host), points: []point{floatPoint(at, value)}}})
	}
	mustDelete := func(host string) {
		if err := b.deleteHost(host); err != nil {
			t.Fatal(err)
		}
	}
	awaitValues := func(want string) {
		t.Helper()
		await(t, want, time.Minute, func() error {
			all, err := a.acceptingPartial().readSamples(at, at, everything)
			var got []string
			for name, points := range all {
				got = append(got, fmt.Sprint(strings.Split(name, `"`)[3], "=", math.Float64frombits(points[0].bits)))
			}
			if slices.Sort(got); err == nil && strings.Join(got, " ") != want {
				err = fmt.Errorf("got %q", got)
			}
			return err
		})
	}
	write(b, "kept", 1)
	mustDelete("kept")
	for _, host := range []string{"deleted", "kept"} {
		write(a, host, 1)
	}
	write(c, "deleted", 1)
	write(c, "suspended", 1)
	a.process.kill()
	c.process.signal(syscall.SIGSTOP)
	for _, name := range []string{"a", "c"} {
		await(t, "the node to be forgotten", 2*time.Minute, func() error {
			_, err := b.do(http.MethodPost, "/-/replicas/forget?node="+name, "", nil)
			return err
		})
	}
	mustDelete("deleted")
	a.startReady()
	awaitValues("kept=1")
	c.process.signal(syscall.SIGCONT)
	await(t, "the suspended node's recovery", time.Minute, func() error {
		all, err := c.acceptingPartial().readSamples(at, at, labels.MustNewMatcher(labels.MatchEqual, "host", "deleted"))
		if err != nil || len(all) > 0 { // It notices by itself.
			return errors.Join(err, errors.New("it still has deleted samples"))
		}
		c.flush()
		all, err = a.acceptingPartial().readSamples(at, at, everything)
		if err == nil && len(all) < 2 {
			err = errors.New("not yet")
		}
		return err
	})
	awaitValues("kept=1 suspended=1")

	write(a, "deleted", 3) // The new WAL is replayed as usual.
	a.process.kill()
	a.startReady()
	awaitValues("deleted=3 kept=1 suspended=1")
}
