package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"herringbone/internal/tier"
)

// pendingChange returns the ID and the state of the only pending change, as herringbone retention status shows them.
func (n *runningNode) pendingChange() (id, state string) {
	n.t.Helper()
	var status struct {
		Pending []struct{ ID, State string } `json:"pending_changes"`
	}
	if err := json.Unmarshal([]byte(runCommand(n.t, true, "retention", "status", "--format=json", "--url="+n.url(""))), &status); err != nil || len(status.Pending) > 1 {
		n.t.Fatalf("pending changes: %+v: %v", status.Pending, err)
	}
	if len(status.Pending) == 0 {
		return "", "none"
	}
	return status.Pending[0].ID, status.Pending[0].State
}

func (n *runningNode) awaitChange(want string) (id string) {
	n.t.Helper()
	await(n.t, "the state "+want, time.Minute, func() error {
		var state string
		if id, state = n.pendingChange(); state != want {
			return fmt.Errorf("the state is %s", state)
		}
		return nil
	})
	return id
}

// Every kind of query follows a waiting change, but compaction and backups do not, so undoing it restores everything.
func TestAWaitingRetentionChangeCanBeUndone(t *testing.T) {
	tier.In(t, tier.Short)
	t.Parallel()
	const day = 24 * time.Hour
	n := newNode(t, "compaction: {settle: 0s, late_age: 0s}\n")
	n.startReady()
	now := hoursAgo(t, 0)
	old := now.Add(-100 * day)
	for range 2 { // So that there is something to merge.
		n.importText(fmt.Sprintf("m{age=\"old\"} 1 %d\nm{age=\"new\"} 1 %d\n", old.UnixMilli(), now.Add(-day).UnixMilli()))
		n.flush()
	}
	exemplar, err := (&prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
		Labels:    []prompb.Label{{Name: "__name__", Value: "m"}, {Name: "age", Value: "old"}},
		Exemplars: []prompb.Exemplar{{Labels: []prompb.Label{{Name: "trace_id", Value: "1"}}, Value: 1, Timestamp: old.UnixMilli()}},
	}}}).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	if status, _, text, err := n.write(protocolOne, snappy.Encode(nil, exemplar)); status != http.StatusNoContent {
		t.Fatalf("status %d, %s: %v", status, text, err)
	}
	n.flush()
	span := url.Values{"start": {seconds(old.Add(-time.Hour))}, "end": {seconds(now)}}.Encode()
	wantOld := func(n *runningNode, want bool) {
		t.Helper()
		for _, path := range []string{
			"/api/v1/query_range?query=m&step=1h&" + span, "/api/v1/series?match[]=m&" + span, "/api/v1/label/age/values?" + span,
			"/api/v1/export?match[]=m", "/api/v1/query_exemplars?query=m&" + span, "/api/v1/sql?query=" + url.QueryEscape("SELECT age FROM m"),
		} {
			if text := n.mustDo(http.MethodGet, path, "", ""); strings.Contains(text, `"old"`) != want {
				t.Errorf("%s: want old samples: %v, got %s", path, want, text)
			}
		}
	}
	set := func(succeeds bool, args ...string) string {
		return runCommand(t, succeeds, append([]string{"tenant", "set", "default", "--url=" + n.url("")}, args...)...)
	}
	wantOld(n, true)
	if out := set(false, "retention=2h"); !strings.Contains(out, "--confirm") {
		t.Error(out)
	}
	set(true, "retention=10d", "--confirm")
	n.awaitChange("waiting")
	wantOld(n, false)
	n.mustDo(http.MethodPost, "/-/compact", "", "")

	location, restored := filepath.Join(t.TempDir(), "backup"), newNode(t, "compaction: {enabled: false}\n")
	runCommand(t, true, "backup", "--url="+n.url(""), "--to="+location)
	runCommand(t, true, "restore", "--from="+location, "--data.dir="+restored.dir)
	restored.startReady()
	wantOld(restored, true)

	set(true, "retention=null")
	n.awaitChange("none")
	wantOld(n, true)

	n.configure(func(text string) string { return text + "storage: {retention: 2h}\n" })
	n.mustDo(http.MethodPost, "/-/reload", "", "")
	id := n.awaitChange("held")
	wantOld(n, true)
	if info := n.mustDo(http.MethodGet, "/api/v1/status/runtimeinfo", "", ""); !strings.Contains(info, `"storageRetention":"unlimited"`) {
		t.Errorf("a held period is shown as in force: %s", info)
	}
	n.importText(fmt.Sprintf("m{age=\"old\"} 2 %d\n", old.UnixMilli())) // The longer period applies to writes.
	n.flush()
	if out := runCommand(t, true, "retention", "status", "--url="+n.url("")); !strings.Contains(out, "herringbone retention confirm "+id) {
		t.Error(out)
	}
	runCommand(t, false, "retention", "confirm", "unknown", "--url="+n.url(""))
	runCommand(t, true, "retention", "confirm", id, "--url="+n.url(""))
	if files, _ := n.liveFiles(); files != 0 {
		t.Errorf("%d files are left after the confirmation", files)
	}
}
