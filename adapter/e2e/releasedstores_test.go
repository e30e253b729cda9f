package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"herringbone/internal/tier"
	"herringbone/storage/iceberg/icebergtest"
)

// releasedStores maps the releases that have tenants and backups to their directories in testdata/released.
var releasedStores = map[string]string{"0.3.0": "fdbc527", "0.4.0": "a7d01331"}

// releasedConfig keeps a node from evaluating rules for the time since the fixture was written.
const releasedConfig = "tenants: {mode: token}\nrules: {max_catch_up: 0s}\n"

// releasedStore is what a release returned before it was killed. Only the tokens and samples are recorded for 0.3.0.
type releasedStore struct {
	OperatorToken string
	RevokedToken  string
	Tenants       map[string]releasedTenant
	Responses     []releasedResponse
}

type releasedTenant struct {
	Token     string
	Samples   json.RawMessage
	Forwarded json.RawMessage // What a receiver had after the release had delivered the queue.
	HasRules  bool
	Tables    map[string]releasedTable
}

// releasedTable is an Iceberg table. Its rows are in the form of tableRows.
type releasedTable struct {
	Location    string   // Of the last snapshot.
	Rows        []string // Of that snapshot.
	FlushedRows []string // After the WAL has been flushed.
}

// releasedResponse is the response to a GET request.
type releasedResponse struct {
	Token, Path string
	Fields      map[string]json.RawMessage // The top-level fields that do not vary between requests.
	Text        string                     // The body, if it is not JSON.
}

func loadReleasedStore(t *testing.T, commit string) releasedStore {
	t.Helper()
	var r releasedStore
	if err := json.Unmarshal(unzip(t, commit+"/expected.json.gz"), &r); err != nil || len(r.Tenants) != 2 {
		t.Fatalf("%d tenants in the fixture, error %v", len(r.Tenants), err)
	}
	return r
}

func loadRelease030(t *testing.T) releasedStore { return loadReleasedStore(t, releasedStores["0.3.0"]) }

func forEachReleasedStore(t *testing.T, test func(t *testing.T, commit string, want releasedStore)) {
	for version, commit := range releasedStores {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			test(t, commit, loadReleasedStore(t, commit))
		})
	}
}

// waysToOpen returns the ways to fill a data directory from a release that has a catalog log.
func waysToOpen(commit string) map[string]func(t *testing.T, dir string) {
	return map[string]func(t *testing.T, dir string){
		"data directory": func(t *testing.T, dir string) {
			unpack(t, commit+"/data.tar.gz", dir)
		},
		"catalog log": func(t *testing.T, dir string) {
			unpack(t, commit+"/data.tar.gz", dir)
			for _, name := range []string{"catalog.db", "catalog.db-wal", "catalog.db-shm"} {
				if err := os.Remove(filepath.Join(dir, name)); err != nil {
					t.Fatal(err)
				}
			}
		},
		"backup": func(t *testing.T, dir string) {
			backup := t.TempDir()
			unpack(t, commit+"/backup.tar.gz", backup)
			runCommand(t, true, "backup", "verify", "--from="+backup)
			runCommand(t, true, "restore", "--from="+backup, "--to="+dir)
		},
	}
}

// TestReleasedStore checks that a release's data directory returns the same results as it is, after a flush and after a
// compaction, and that its forwarding queue is delivered.
func TestReleasedStore(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	forEachReleasedStore(t, func(t *testing.T, commit string, want releasedStore) {
		const noCompaction = "compaction: {enabled: false}\n"
		receiver := newNode(t, "tenants: {mode: header}\n")
		receiver.startReady()
		n := newNode(t, releasedConfig+noCompaction+fmt.Sprintf(
			"forward: {all_tenants: true, remote_write: [{name: old, url: %q}]}\n", receiver.url("/api/v1/write")))
		operator := n.withToken(want.OperatorToken)
		unpack(t, commit+"/data.tar.gz", n.dir)
		n.startReady()
		t.Log("checking the directory as it is")
		want.check(t, n)
		want.checkSnapshots(t, n)
		want.awaitForwarded(t, receiver)

		t.Log("checking it after a flush")
		operator.mustDo(http.MethodPost, "/-/flush", "", "")
		want.check(t, n)
		want.checkTables(t, n)

		t.Log("checking it after a compaction")
		n.process.stop()
		n.configure(func(text string) string { return strings.Replace(text, noCompaction, calmConfig, 1) })
		n.startReady()
		operator.mustDo(http.MethodPost, "/api/v1/admin/tsdb/clean_tombstones", "", "")
		operator.mustDo(http.MethodPost, "/-/compact", "", "")
		want.check(t, n)
		want.checkTables(t, n)
		want.checkSnapshots(t, n)
		n.process.stop()
		n.fsck()
	})
}

// TestReleasedBackup checks that a release's continuous backup verifies and restores.
func TestReleasedBackup(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	forEachReleasedStore(t, func(t *testing.T, commit string, want releasedStore) {
		backup, n := t.TempDir(), newNode(t, releasedConfig)
		unpack(t, commit+"/backup.tar.gz", backup)
		runCommand(t, true, "backup", "verify", "--from="+backup)
		runCommand(t, true, "restore", "--from="+backup, "--to="+n.dir)
		n.startReady()
		want.check(t, n)
		want.checkTables(t, n) // A restore flushes the WAL.
	})
}

// check compares a node's samples, tokens, tenant settings and responses with those of the release.
func (r releasedStore) check(t *testing.T, n *runningNode) {
	t.Helper()
	for name, tenant := range r.Tenants {
		s := n.withToken(tenant.Token)
		if err := hasSamples(s, `{host!=""}`, tenant.Samples); err != nil {
			t.Errorf("tenant %s: %v", name, err)
		}
		if tenant.HasRules { // Until the next evaluation, the API only repeats the saved state of alerts.
			s.awaitEvaluation(time.Now())
		}
	}
	if err := wantStatus(n.withToken(r.RevokedToken), http.MethodGet, "/api/v1/labels", http.StatusUnauthorized); err != nil {
		t.Errorf("revoked token: %v", err)
	}
	settings, err := n.withToken(r.OperatorToken).get("/api/v1/admin/tenants/team-a")
	if err != nil || !strings.Contains(string(settings), `"retention":"200y"`) {
		t.Errorf("settings of team-a: %s, error %v", settings, err)
	}
	for _, want := range r.Responses {
		body, _ := want.request(t, n)
		if want.Path == "/api/v1/alerts" {
			body = strings.ReplaceAll(body, `,"tenant":"team-a"`, "") // The release did not have this field.
		}
		if diff := want.diff(t, body); diff != "" {
			t.Errorf("%s (-released +now):\n%.3000s", want.Path, diff)
		}
	}
}

func (r releasedResponse) diff(t *testing.T, body string) string {
	t.Helper()
	if r.Fields == nil {
		return cmp.Diff(r.Text, body)
	}
	var got map[string]json.RawMessage
	if err := json.Unmarshal([]byte(body), &got); err != nil {
		t.Fatalf("%s: %v", r.Path, err)
	}
	maps.DeleteFunc(got, func(name string, _ json.RawMessage) bool { return r.Fields[name] == nil })
	return cmp.Diff(sortedJSON(t, r.Fields), sortedJSON(t, got))
}

// checkTables reads the current Iceberg snapshots through the REST catalog. The WAL must have been flushed.
func (r releasedStore) checkTables(t *testing.T, n *runningNode) {
	t.Helper()
	for name, tenant := range r.Tenants {
		for table, want := range tenant.Tables {
			loaded := n.withToken(tenant.Token).loadTable(name, table)
			if diff := cmp.Diff(want.FlushedRows, tableRows(loaded.read(t))); diff != "" {
				t.Errorf("table %s (-released +now):\n%.3000s", table, diff)
			}
		}
	}
}

// checkSnapshots reads the snapshots that the release published. A node flushes the replayed WAL by itself, so it may
// have replaced them, but it must serve them for iceberg.hold after that.
func (r releasedStore) checkSnapshots(t *testing.T, n *runningNode) {
	t.Helper()
	for name, tenant := range r.Tenants {
		for table, want := range tenant.Tables {
			loaded := n.withToken(tenant.Token).loadTable(name, table)
			var status int
			if status, loaded.Metadata = loaded.fetch(t, n.client, want.Location); status != http.StatusOK {
				t.Fatalf("%s: status %d: %s", want.Location, status, loaded.Metadata)
			}
			if diff := cmp.Diff(want.Rows, tableRows(loaded.read(t))); diff != "" {
				t.Errorf("%s (-released +now):\n%.3000s", want.Location, diff)
			}
		}
	}
}

// tableRows returns one line for each row, sorted. The lines are quoted, because native histograms are binary.
func tableRows(table icebergtest.Table) []string {
	var rows []string
	for _, row := range table.Rows {
		rows = append(rows, fmt.Sprintf("%+q", fmt.Sprint(row)))
	}
	slices.Sort(rows)
	return rows
}

func (r releasedStore) awaitForwarded(t *testing.T, receiver *runningNode) {
	t.Helper()
	for name, tenant := range r.Tenants {
		selector, want := `{host!=""}`, tenant.Forwarded
		if want == nil {
			want = tenant.Samples
			if name == "team-a" { // Deletes are not forwarded.
				selector = `{host!="",__name__!="deleted"}`
			}
		}
		await(t, "the queued samples of "+name, time.Minute, func() error {
			return hasSamples(receiver.withHeader("X-Scope-OrgID", name), selector, want)
		})
	}
}

func hasSamples(s *server, selector string, result json.RawMessage) error {
	want, err := parseMatrix(json.RawMessage(`{"resultType":"matrix","result":` + string(result) + `}`))
	if err != nil || len(want) == 0 {
		return fmt.Errorf("the fixture has %d series: %w", len(want), err)
	}
	got, err := s.query(selector+"[1d]", time.Unix(1793491200, 0))
	if err != nil {
		return err
	}
	return compareMatrix(got, want, 0)
}

// withHeader returns a client for s that sets a header on every request.
func (s *server) withHeader(name, value string) *server {
	c := *s
	c.client = &http.Client{Timeout: s.client.Timeout, Transport: headerTransport{s.client.Transport, name, value}}
	return &c
}

type headerTransport struct {
	next        http.RoundTripper
	name, value string
}

func (h headerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(h.name, h.value)
	return h.next.RoundTrip(r)
}
