package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// wantStatus returns an error unless a request without a body gets the status. 200 stands for any success.
func wantStatus(s *server, method, path string, want int) error {
	_, err := s.do(method, path, "", nil)
	if rejected, ok := errors.AsType[*answerError](err); err == nil && want == http.StatusOK || ok && rejected.status == want {
		return nil
	}
	return errors.Join(fmt.Errorf("%s %s: want status %d", method, path, want), err)
}

// TestTenantMode follows a node without tenants.mode through changes of the store's mode and a catalog outage.
func TestTenantMode(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	postgres := storagetest.StartPostgres(t)
	catalog, objects := postgres.Database(), storagetest.StartS3(t).URL
	node := func(name, config string) *runningNode {
		return newNode(t, config+onPostgres(catalog, name)+overS3(objects, "shared"))
	}
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	const labels, write = "/api/v1/labels", "/api/v1/import/prometheus"
	plain, configured := node("plain", ""), node("configured", "tenants: {mode: token}\nroles: [compact]\n")
	plain.args = append(plain.args[:3:3], "--self-monitoring=false") // Without the admin API.
	command := func(args ...string) string {
		return strings.TrimSpace(runCommand(t, true, append(args, "--config.file="+plain.config)...))
	}
	plain.startReady()
	check(wantStatus(plain.server, http.MethodGet, labels, http.StatusOK))

	configured.startReady()
	await(t, "the running node to require tokens", time.Minute, func() error { return wantStatus(plain.server, http.MethodGet, labels, http.StatusUnauthorized) })
	operator := plain.withHeader("Authorization", "Bearer "+command("token", "first"))
	check(wantStatus(operator, http.MethodGet, "/api/v1/admin/tenants", http.StatusOK))
	await(t, "the admin API", time.Minute, func() error {
		return wantStatus(operator, http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]=none", http.StatusOK)
	})
	configured.process.stop()

	for _, mode := range []string{"header", "off"} {
		conflicting := node(mode, "tenants: {mode: "+mode+"}\n")
		if out := runCommand(t, false, conflicting.args...); !strings.Contains(out, "the tenant mode of this store is token") {
			t.Errorf("node in mode %s: %s", mode, out)
		}
		if out := runCommand(t, false, "check-config", conflicting.config, "--data.dir="+plain.dir); !strings.Contains(out, "the tenant mode of this store is token") {
			t.Errorf("check-config in mode %s: %s", mode, out)
		}
	}

	plain.process.stop()
	postgres.Stop()
	if out := command("check-config", "--data.dir="+plain.dir); !strings.Contains(out, "assuming token") {
		t.Errorf("check-config without the catalog: %s", out)
	}
	plain.startReady()
	check(
		wantStatus(plain.server, http.MethodPost, write, http.StatusUnauthorized),
		wantStatus(operator, http.MethodPost, write, http.StatusServiceUnavailable),
		wantStatus(plain.server, http.MethodGet, "/-/ready?for=writes", http.StatusServiceUnavailable),
	)
	postgres.Restart()
	await(t, "the token to work again", time.Minute, func() error { return wantStatus(operator, http.MethodGet, labels, http.StatusOK) })

	command("tenant", "mode", "off")
	if got := command("tenant", "mode"); got != "off" {
		t.Errorf("mode: %s", got)
	}
	await(t, "tenants to be off", time.Minute, func() error { return wantStatus(plain.server, http.MethodGet, labels, http.StatusOK) })
	check(
		wantStatus(operator, http.MethodGet, "/api/v1/admin/tenants", http.StatusForbidden),
		wantStatus(operator, http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]=none", http.StatusForbidden),
	)
}

// TestTenantsOffDuringOutage restarts two nodes without their catalog, so that they cannot confirm the mode.
func TestTenantsOffDuringOutage(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	postgres := storagetest.StartPostgres(t)
	nodes := map[int]*runningNode{
		http.StatusOK:                 newNode(t, "tenants: {mode: off}\n"+onPostgres(postgres.Database(), "explicit")),
		http.StatusServiceUnavailable: newNode(t, onPostgres(postgres.Database(), "unset")),
	}
	for _, n := range nodes {
		n.startReady()
		n.process.stop()
	}
	postgres.Stop()
	for want, n := range nodes {
		n.start()
		await(t, "writes to be accepted", time.Minute, func() error { return wantStatus(n.server, http.MethodGet, "/-/ready?for=writes", http.StatusOK) })
		if err := wantStatus(n.withHeader("X-Scope-OrgID", "anonymous"), http.MethodPost, "/api/v1/import/prometheus", want); err != nil {
			t.Error(err)
		}
	}
}
