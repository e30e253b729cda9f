package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// release030 describes the fixtures written by version 0.3.0 (fdbc527).
type release030 struct {
	OperatorToken string
	RevokedToken  string
	Tenants       map[string]struct {
		Token   string
		Samples json.RawMessage
	}
}

func loadRelease030(t *testing.T) release030 {
	t.Helper()
	var r release030
	if err := json.Unmarshal(unzip(t, "fdbc527/expected.json.gz"), &r); err != nil || len(r.Tenants) != 2 {
		t.Fatalf("%d tenants in the fixture, error %v", len(r.Tenants), err)
	}
	return r
}

// TestRelease030DataDirectory checks that tenants, tokens, the WAL and the forwarding queue of 0.3.0 survive an upgrade.
func TestRelease030DataDirectory(t *testing.T) {
	t.Parallel()
	want := loadRelease030(t)
	receiver := newNode(t, "tenants: {mode: header}\n")
	receiver.startReady()
	n := newNode(t, fmt.Sprintf("tenants: {mode: token}\nforward: {remote_write: [{name: old, url: %q}]}\n", receiver.url("/api/v1/write")))
	unpack(t, "fdbc527/data.tar.gz", n.dir)
	n.startReady()
	want.check(t, n)
	if _, err := n.withHeader("Authorization", "Bearer "+want.OperatorToken).do(http.MethodPost, "/-/flush", "", nil); err != nil {
		t.Fatal(err)
	}
	want.check(t, n)

	for name, tenant := range want.Tenants {
		selector := `{host!=""}`
		if name == "team-a" { // Deletes are not forwarded.
			selector = `{host!="",__name__!="deleted"}`
		}
		await(t, "the queued samples of "+name, time.Minute, func() error {
			return hasSamples(receiver.withHeader("X-Scope-OrgID", name), selector, tenant.Samples)
		})
	}
	n.process.stop()
	n.fsck()
}

// TestRelease030Backup checks that a continuous backup written by 0.3.0 verifies and restores.
func TestRelease030Backup(t *testing.T) {
	t.Parallel()
	backup, n := t.TempDir(), newNode(t, "tenants: {mode: token}\n")
	unpack(t, "fdbc527/backup.tar.gz", backup)
	for _, args := range [][]string{{"backup", "verify", "--from=" + backup}, {"restore", "--from=" + backup, "--to=" + n.dir}} {
		if out, err := exec.CommandContext(t.Context(), adapterBinary, args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	n.startReady()
	loadRelease030(t).check(t, n)
}

// check compares a node's samples, tokens and tenant settings with what 0.3.0 had.
func (r release030) check(t *testing.T, n *runningNode) {
	t.Helper()
	for name, tenant := range r.Tenants {
		if err := hasSamples(n.withHeader("Authorization", "Bearer "+tenant.Token), `{host!=""}`, tenant.Samples); err != nil {
			t.Errorf("tenant %s: %v", name, err)
		}
	}
	var rejected *answerError
	_, err := n.withHeader("Authorization", "Bearer "+r.RevokedToken).get("/api/v1/labels")
	if !errors.As(err, &rejected) || rejected.status != http.StatusUnauthorized {
		t.Errorf("revoked token: want 401, got %v", err)
	}
	settings, err := n.withHeader("Authorization", "Bearer "+r.OperatorToken).get("/api/v1/admin/tenants/team-a")
	if err != nil || !strings.Contains(string(settings), `"retention":"200y"`) {
		t.Errorf("settings of team-a: %s, error %v", settings, err)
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
