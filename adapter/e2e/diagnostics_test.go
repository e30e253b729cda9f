package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestClusterDiagnostics runs two shards with mutual TLS, and a query node that does not split queries.
func TestClusterDiagnostics(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	c := newShardedCluster(t, storagetest.Database(t), 2, 2)
	first, second, stopped, reader := c.shards[0][0], c.shards[1][0], c.shards[1][1], c.queryNode
	for _, n := range c.nodes() {
		editNodeConfig(n, func(text string) string {
			if n == reader { // As for a pod of a Deployment, the certificate does not cover its address.
				text = strings.Replace(text, c.listen[n], strings.Replace(c.listen[n], "127.0.0.1", "localhost", 1), 1)
			}
			return text + "sql: {enabled: false}\nquery: {split_min_samples: 0}\nremote_write: {ha_tracker: {enabled: true, failover_timeout: 10m}}\n"
		})
	}
	c.start(adapterBinary)
	shows := func(n *runningNode, path, pattern string) (match []string) {
		t.Helper()
		await(t, path+" to match "+pattern, time.Minute, func() error {
			text, err := n.get(path)
			response := fmt.Sprintf("%s %v", text, err)
			if match = regexp.MustCompile(pattern).FindStringSubmatch(response); match == nil {
				return errors.New(response)
			}
			return nil
		})
		return match
	}

	const write, top = "/api/v1/import/prometheus", "/api/v1/status/top_queries?group=source&scope=cluster"
	first.retry(http.MethodPost, "/write", "up,cluster=eu,__replica__=a value=1")
	for _, n := range []*runningNode{first, second} {
		n.retry(http.MethodPost, "/write", "up,cluster=eu,__replica__=b value=1")
		if _, err := n.do(http.MethodPost, write, "", fmt.Appendln(nil, "early 1", time.Now().Add(time.Hour).UnixMilli())); err == nil {
			t.Fatal("a sample in the future was accepted")
		}
	}
	for _, n := range []*runningNode{first, second, reader} {
		n.withHeader("X-Dashboard-Uid", "pods").mustDo(http.MethodGet, "/api/v1/query?query=1", "", "")
	}
	for _, n := range c.nodes() {
		shows(n, top, `{"dashboard":"pods"},"count":3,.*\]}}\n`) // No warnings follow.
		shows(n, "/api/v1/status/ha_tracker?scope=cluster", `"standbys":\[{"replica":"b","dropped_samples":2,`)
		shows(n, "/api/v1/status/rejected_samples?scope=cluster", `"early".*"requests":2,[^}]*"nodes":\["shard-0-replica-0","shard-1-replica-0"\]`)
	}

	ended := make(chan error, 1)
	go func() {
		_, err := reader.call("query_range", url.Values{"query": {"quantile_over_time(0.5, vector(1)[100h:1s])"}, "start": {"0"}, "end": {"10000"}, "step": {"1"}})
		ended <- err
	}()
	cancel := "/api/v1/admin/queries/" + url.QueryEscape(shows(first, "/api/v1/status/active_queries?scope=cluster", `"id":"(\d+@query-node)"`)[1]) + "/cancel"
	second.mustDo(http.MethodPost, cancel, "", "")
	if err := <-ended; !strings.Contains(fmt.Sprint(err), "status 499") {
		t.Errorf("the cancelled query returned %v", err)
	}

	stopped.process.stop()
	shows(reader, top, `"count":3,.*"warnings":\["node shard-1-replica-1 is missing from the result: [^"]*"\]`)
}

func editNodeConfig(n *runningNode, edit func(string) string) {
	text, err := os.ReadFile(n.config)
	if err == nil {
		err = os.WriteFile(n.config, []byte(edit(string(text))), 0o600)
	}
	if err != nil {
		n.t.Fatal(err)
	}
}
