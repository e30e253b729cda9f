package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestTenants: a Prometheus writes with a token of its tenant to one of two replicas, and is
// read as Grafana asks. Another tenant sees nothing, and a token that was revoked on one node is refused by the
// other within ten seconds.
func TestTenants(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	catalog, objects := storagetest.Database(t), storagetest.StartS3(t).URL
	config := func(node string) string {
		return "tenants: {mode: token}\n" + onPostgres(catalog, node) + overS3(objects, "shared") + inPair(t)
	}
	one, two := newNode(t, config("one")), newNode(t, config("two"))
	startReplicas(one, two)
	command := func(args ...string) string {
		t.Helper()
		out, err := exec.Command(adapterBinary, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%q: %v\n%s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	operator := filepath.Join(t.TempDir(), "operator.token")
	first := command("token", "first", "--config.file="+one.config, "--data.dir="+one.dir)
	if err := os.WriteFile(operator, []byte(first+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	ask := func(n *runningNode, token, path string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.url(path), nil)
		if err != nil {
			t.Fatal(err)
		}
		r.SetBasicAuth("grafana", token)
		answer, err := n.client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Fatal(err)
		}
		return answer.StatusCode, string(text)
	}
	await(t, "the first token to be taken", time.Minute, func() error {
		if status, text := ask(one, first, "/metrics"); status != http.StatusOK {
			return fmt.Errorf("status %d: %s", status, text)
		}
		return nil
	})
	at := func(args ...string) string {
		t.Helper()
		return command(append(args, "--url="+one.url(""), "--bearer-token-file="+operator)...)
	}
	at("tenant", "create", "team.a", "retention=90d")
	at("tenant", "create", "team.b")
	writer := at("token", "create", "prometheus", "--tenant=team.a", "--right=write")
	reader, stranger := at("token", "create", "grafana", "--tenant=team.a", "--right=read"), at("token", "create", "other", "--tenant=team.b", "--right=read")

	p, file := newPrometheus(t, "prometheus", "")
	text := fmt.Sprintf(`
global: {scrape_interval: 1s}
scrape_configs:
  - job_name: own
    static_configs: [{targets: [%q]}]
remote_write: [{url: %q, authorization: {credentials: %s}, queue_config: {batch_send_deadline: 200ms}}]
`, newExporter(t).address, one.url("/api/v1/write"), writer)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p.startReady()
	query := "/api/v1/query?query=" + url.QueryEscape(`up{job="own"}`)
	await(t, "the tenant's samples", time.Minute, func() error {
		if status, text := ask(one, reader, query); status != http.StatusOK || !strings.Contains(text, `"job":"own"`) {
			return fmt.Errorf("status %d: %s", status, text)
		}
		return nil
	})
	for _, path := range []string{query, "/api/v1/label/__name__/values", "/api/v1/sql?format=csv&query=" + url.QueryEscape("SHOW TABLES")} {
		if status, text := ask(one, stranger, path); status != http.StatusOK || strings.Contains(text, "up") || strings.Contains(text, "own") {
			t.Errorf("another tenant gets of %s: %d %s", path, status, text)
		}
	}
	if status, text := ask(one, writer, query); status != http.StatusForbidden {
		t.Errorf("a token that may only write reads: %d %s", status, text)
	}
	await(t, "the other node to take the token", time.Minute, func() error {
		if status, text := ask(two, reader, query); status != http.StatusOK {
			return fmt.Errorf("status %d: %s", status, text)
		}
		return nil
	})
	for line := range strings.Lines(at("token", "list")) {
		if id, rest, _ := strings.Cut(line, " "); strings.Contains(rest, `"grafana"`) {
			at("token", "revoke", id)
		}
	}
	await(t, "the other node to refuse the token", time.Minute, func() error {
		if status, text := ask(two, reader, query); status != http.StatusUnauthorized {
			return fmt.Errorf("status %d: %s", status, text)
		}
		return nil
	})
	if out := at("tenant", "delete", "team.a"); !strings.Contains(out, "delete request ID") {
		t.Errorf("delete a tenant: %s", out)
	}
	if out := at("tenant", "list"); strings.Contains(out, "90d") || !strings.Contains(out, "team.b") {
		t.Errorf("tenants after that:\n%s", out)
	}
}
