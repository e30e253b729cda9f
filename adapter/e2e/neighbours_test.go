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

// deleteHost deletes all samples of the metric shared that are of a host.
func (n *runningNode) deleteHost(host string) error {
	_, err := n.do(http.MethodPost, "/api/v1/admin/tsdb/delete_series?"+url.Values{"match[]": {fmt.Sprintf("shared{host=%q}", host)}}.Encode(), "", nil)
	return err
}

// TestAnswersNameNodesWithUnflushedSamples: what only another node has in memory is missing in an
// answer, which says so, also one that is put together from earlier ones. When that node has flushed,
// the answer is whole.
func TestAnswersNameNodesWithUnflushedSamples(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	nodes := neighbours(t, "a", "b")
	a, b := nodes[0], nodes[1]
	from := time.Now().Add(-time.Hour).Truncate(time.Minute)
	write := func(host string) {
		t.Helper()
		a.mustSend(protocolTwo, []sent{{labels: labels.FromStrings("__name__", "shared", "host", host), points: []point{floatPoint(from.UnixMilli(), 1)}}})
	}
	times := url.Values{"start": {fmt.Sprint(from.Unix())}, "end": {fmt.Sprint(from.Add(30 * time.Minute).Unix())}, "step": {"60"}}
	check := func(n *runningNode, series int, lacks string) {
		t.Helper()
		for _, path := range []string{"query_range?query=shared", "query_range?query=rate(shared[5m])%2Bsum(shared)", "query?query=shared&time=" + times.Get("start"), "series?match[]=shared", "labels?match[]=shared", "label/host/values?match[]=shared"} {
			if said := n.warnings(path + "&" + times.Encode()); (said == "") != (lacks == "") || !strings.Contains(said, lacks) {
				t.Errorf("%s warns %q, want %q", path, said, lacks)
			}
		}
		answer, err := n.client.Get(n.url("/api/v1/sql?query=SELECT+*+FROM+shared"))
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if series > 0 { // Else there is no such table, which is an error.
			if said := answer.Header.Get("Warning"); answer.StatusCode != http.StatusOK || (said == "") != (lacks == "") || !strings.Contains(said, lacks) {
				t.Errorf("SQL answers %s and warns %q, want %q", answer.Status, said, lacks)
			}
		}
		if got, err := n.queryRange("shared", from, from); err != nil || len(got) != series {
			t.Errorf("%d series, want %d: %v", len(got), series, err)
		}
	}
	check(b, 0, "")
	write("x")
	for range 2 {
		check(b, 0, "on node a are")
		check(a, 1, "")
	}
	// A busy database may hear of it a little later.
	flushed := func() {
		t.Helper()
		await(t, "node a to say that all is in files", time.Minute, func() error {
			if said := b.warnings("query?query=shared"); said != "" {
				return errors.New(said)
			}
			return nil
		})
	}
	a.flush()
	flushed()
	check(b, 1, "")
	write("y")
	a.process.kill()
	check(b, 1, "on node a are")
	a.startReady() // It flushes what was in its log.
	flushed()
	check(b, 2, "")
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
		got, err := n.readSamples(at.UnixMilli(), time.Now().UnixMilli(), everything)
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
	if err := b.deleteHost("x"); err != nil {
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
			all, err := a.readSamples(at, at, everything)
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
		all, err := c.readSamples(at, at, labels.MustNewMatcher(labels.MatchEqual, "host", "deleted"))
		if err != nil || len(all) > 0 { // It notices by itself.
			return errors.Join(err, errors.New("it still has deleted samples"))
		}
		c.flush()
		all, err = a.readSamples(at, at, everything)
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
