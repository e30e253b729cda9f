package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestRoles: of three nodes over one catalog and one bucket one takes writes, one answers
// after that has stopped, and one compacts beside both. Each refuses the others' work by name.
func TestRoles(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	url, objects := storagetest.Database(t), storagetest.StartS3(t).URL
	with := map[string]*runningNode{}
	for _, role := range []string{"ingest", "query", "compact"} {
		n := newNode(t, "compaction: {level0_files: 2, level0_age: 0s, settle: 0s, lateness: 0s, interval: 1s}\n"+
			onPostgres(url, role)+overS3(objects, "roles"))
		n.args = append(n.args, "--roles="+role)
		with[role] = n
	}
	in, out, compact := with["ingest"], with["query"], with["compact"]
	in.startReady()
	compact.startReady()
	written, from := newModel(), daysAgo(t, 2).UnixMilli()
	for i := range 4 {
		list := []sent{{labels: labels.FromStrings("__name__", "roles"), points: []point{floatPoint(from+int64(i)*60_000, float64(i))}}}
		in.mustSend(protocolTwo, list)
		written.write(list)
		in.flush()
	}
	await(t, "the compactor to merge", time.Minute, func() error {
		text, err := compact.get("/metrics")
		if err == nil && !strings.Contains(string(text), `herringbone_compactor_jobs_total{`) {
			err = errors.New("no job ran")
		}
		return err
	})
	wantRefusals(t, in, "query", "/api/v1/query?query=up", "/api/v1/sql?query=SELECT+1", "/federate?match[]=up", "/api/v1/labels")
	wantRefusals(t, compact, "query", "/api/v1/query?query=up", "/api/v1/sql?query=SELECT+1", "/api/v1/status/tsdb")
	// It cannot count the unflushed series, which the delete would remove too.
	_, err := compact.do(http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]=roles&max_series=1", "", nil)
	if answer, ok := errors.AsType[*answerError](err); !ok || answer.status != http.StatusServiceUnavailable {
		t.Errorf("a delete with max_series on the compactor: %v", err)
	}
	wantRefusals(t, in, "compact", "/api/v1/status/compactor")
	in.process.stop()
	out.startReady()
	got, err := out.readSamples(from, time.Now().UnixMilli(), everything)
	if err == nil {
		err = compare(got, written.answer(from, time.Now().UnixMilli()))
	}
	if err != nil {
		t.Fatal(err)
	}
	wantRefusals(t, out, "compact", "/api/v1/status/compactor")
	for _, path := range []string{"/", "/-/healthy", "/metrics", "/api/v1/status/compactor", "/api/v1/status/config", "/api/v1/status/runtimeinfo"} {
		if _, err := compact.get(path); err != nil {
			t.Errorf("the node that compacts: %s: %v", path, err)
		}
	}
	nodes, err := out.get("/api/v1/status/nodes")
	for role := range with {
		if err != nil || !strings.Contains(string(nodes), fmt.Sprintf(`{"name":%q,"roles":[%q],`, role, role)) {
			t.Errorf("the node %s is not listed: %s %v", role, nodes, err)
		}
	}
	for _, n := range []*runningNode{out, compact} {
		body, err := protocolTwo.encode([]sent{{labels: labels.FromStrings("__name__", "x"), points: []point{floatPoint(from, 1)}}})
		if err != nil {
			t.Fatal(err)
		}
		status, _, text, err := n.write(protocolTwo, body)
		if err != nil || status != http.StatusServiceUnavailable || !strings.Contains(string(text), "does not have the ingest role") {
			t.Errorf("a write: %d, %v, %s", status, err, text)
		}
	}
}

// TestLogOfAnEarlierRole: a node that takes no writes any more flushes what it was killed
// with, and begins no log.
func TestLogOfAnEarlierRole(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, "")
	n.startReady()
	from, written := time.Now().UnixMilli(), newModel()
	list := []sent{{labels: labels.FromStrings("__name__", "left"), points: []point{floatPoint(from, 1)}}}
	n.mustSend(protocolTwo, list)
	written.write(list)
	n.process.kill()
	n.args = append(n.args, "--roles=query")
	n.startReady()
	n.flush()
	got, err := n.readSamples(from, from, everything)
	if err == nil {
		err = compare(got, written.answer(from, from))
	}
	if err != nil {
		t.Error(err)
	}
	if left, err := filepath.Glob(filepath.Join(n.dir, "wal", "*")); err != nil || len(left) > 0 {
		t.Errorf("the log: %v, %v", left, err)
	}
	n.process.stop()
	n.args = n.args[:len(n.args)-1]
	n.startReady()
	n.mustSend(protocolTwo, list)
	n.process.stop()
	n.fsck()
}

func wantRefusals(t *testing.T, n *runningNode, role string, paths ...string) {
	t.Helper()
	for _, path := range paths {
		_, err := n.get(path)
		if answer, ok := errors.AsType[*answerError](err); !ok || answer.status != http.StatusServiceUnavailable || !strings.Contains(string(answer.body), fmt.Sprintf("does not have the %s role", role)) {
			t.Errorf("%s without the role %s: %v", path, role, err)
		}
	}
}
