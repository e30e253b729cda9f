package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

// upgradeWithTokens upgrades a cluster in token mode node by node, and removes tenants.mode from all but the first node.
// Tokens of the old release keep working, and no node ever serves a request without one.
func upgradeWithTokens(t *testing.T) {
	const mode = "tenants: {mode: token}\n"
	r, old := prepareReplicas(t, 3, 3), findReleased(t)
	edit := func(n *runningNode, change func(string) string) {
		text, err := os.ReadFile(n.config)
		if err == nil {
			err = os.WriteFile(n.config, []byte(change(string(text))), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	for _, n := range r.nodes {
		edit(n, func(text string) string { return text + mode })
		n.binary = old
		anonymous := *n.server
		probes.Go(func() { probeWithoutToken(ctx, t, &anonymous) })
	}
	r.startAll()
	first := r.nodes[0]
	token, err := exec.CommandContext(ctx, old, "token", "first", "--config.file="+first.config, "--data.dir="+first.dir).Output()
	if err != nil {
		t.Fatal(err)
	}
	operator := first.withToken(strings.TrimSpace(string(token)))
	retry := func(what string, s *server, method, path, body string) (text []byte) {
		t.Helper()
		await(t, what, time.Minute, func() (err error) { // 0.3.0 rejects new tokens for some seconds.
			text, err = s.do(method, path, "text/plain", []byte(body))
			return err
		})
		return text
	}
	tokens := map[string]string{}
	for _, name := range []string{"stays", "deleted"} {
		retry("a tenant", operator, http.MethodPost, "/api/v1/admin/tenants", fmt.Sprintf(`{"name": %q}`, name))
		var created struct{ Data struct{ Token string } }
		text := retry("a token", operator, http.MethodPost, "/api/v1/admin/tokens", fmt.Sprintf(`{"name": "t", "tenants": [%q], "rights": ["read", "write"]}`, name))
		if err := json.Unmarshal(text, &created); err != nil {
			t.Fatal(err)
		}
		tokens[name] = created.Data.Token
		retry("a write", first.withToken(tokens[name]), http.MethodPost, "/write", "of_"+name+" value=1")
	}
	written := 0
	writeAndCount := func() {
		t.Helper()
		for _, n := range r.nodes {
			written++
			retry("a write", n.withToken(tokens["stays"]), http.MethodPost, "/write?precision=ms", fmt.Sprintf("m,n=%d value=1 %d", written, r.began.UnixMilli()))
		}
		for i, n := range r.nodes {
			text := retry("a query", n.withToken(tokens["stays"]), http.MethodGet, "/api/v1/series?match[]=m_value&match[]=m", "")
			if got := strings.Count(string(text), `"n":`); got != written {
				t.Fatalf("node %d returns %d of %d series", i, got, written)
			}
		}
	}
	writeAndCount()
	for i, n := range r.nodes {
		n.process.stop()
		if n.binary = adapterBinary; i > 0 {
			edit(n, func(text string) string { return strings.Replace(text, mode, "", 1) })
		}
		n.startReady()
		writeAndCount()
		if i == 0 { // The old nodes must cope with the rows that this removes from the catalog.
			retry("the deletion", operator, http.MethodDelete, "/api/v1/admin/tenants/deleted", "")
			writeAndCount()
			if err := operator.setIceberg("stays", true); err == nil || !strings.Contains(err.Error(), "status 409") {
				t.Fatalf("enabling Iceberg while old nodes are running: %v", err)
			}
		}
	}
	if err := operator.setIceberg("stays", true); err != nil {
		t.Fatal(err)
	}
	for _, n := range r.nodes {
		if err := wantStatus(n.withToken(tokens["deleted"]), http.MethodGet, "/api/v1/labels", http.StatusUnauthorized); err != nil {
			t.Error(err)
		}
	}
}

// probeWithoutToken fails the test if a read or write without a token succeeds before ctx ends.
func probeWithoutToken(ctx context.Context, t *testing.T, s *server) {
	for ctx.Err() == nil {
		_, readErr := s.get("/api/v1/labels")
		_, writeErr := s.do(http.MethodPost, "/write", "text/plain", []byte("anonymous value=1"))
		if readErr == nil || writeErr == nil {
			t.Errorf("%s served a request without a token: read error %v, write error %v", s.address, readErr, writeErr)
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}
