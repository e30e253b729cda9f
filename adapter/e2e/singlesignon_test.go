package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

const singleSignOnConfig = `
tenants: {mode: token}
oidc:
  - issuer: %s
    audience: herringbone
    sign_in: {client_id: herringbone, name: Keycloak}
    rules:
      - claims: {groups: '/team-([^/]+)'}
        tenant: default
        permissions: [read]
        selectors: ['{namespace="$1"}']
      - claims: {groups: /sre}
        operator: true
        permissions: [read, admin]
      - claims: {azp: prometheus}
        tenant: default
        permissions: [write]
`

// TestSingleSignOn uses a real Keycloak for the web UI, a writer and Grafana. Then it rotates Keycloak's keys and stops it.
func TestSingleSignOn(t *testing.T) {
	tier.In(t, tier.SSO)
	t.Parallel()
	pageDependencies(t)
	browser, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatal(err)
	}
	provider := newServer(t, "keycloak", "java", freeAddress(t))
	n := newNode(t, fmt.Sprintf(singleSignOnConfig, provider.url("/realms/company")))
	n.address += "/metrics-store"
	n.args = append(n.args, "--web.external-url="+n.url(""))
	k := startKeycloak(t, provider, n.url("/"))
	n.startReady()
	printed, err := exec.CommandContext(t.Context(), adapterBinary, "token", "first", "--config.file="+n.config, "--data.dir="+n.dir).Output()
	if err != nil {
		t.Fatal(err)
	}
	operator := n.withToken(string(bytes.TrimSpace(printed)))

	t.Log("A service account writes, and cannot read.")
	writer := n.withToken(k.serviceAccountToken())
	wantResult(t, "a write", writeOrders(writer), http.StatusOK)
	wantResult(t, "a query of the writer", seesOrders(writer, 5), http.StatusForbidden)

	t.Log("Grafana forwards the access token of its own client.")
	alice := n.withToken(k.userToken("grafana", "alice"))
	wantResult(t, "a query of alice", seesOrders(alice, 2), http.StatusOK)
	wantResult(t, "a write of alice", writeOrders(alice), http.StatusForbidden)
	wantResult(t, "a user without a rule", seesOrders(n.withToken(k.userToken("grafana", "carol")), 0), http.StatusForbidden)
	wantResult(t, "a client without the audience", seesOrders(n.withToken(k.userToken("wiki", "alice")), 0), http.StatusUnauthorized)

	t.Log("Users sign in to the web UI.")
	pageTool(t, []string{"PAGE_URL=" + n.url("/"), "PAGE_KEYCLOAK=" + k.url(""), "PAGE_BROWSER=" + browser}, "node", "--test", "test/sso.js")

	t.Log("The provider replaces its signing key.")
	withOldKey := n.withToken(k.userToken("grafana", "alice"))
	k.replaceSigningKey()
	bob := n.withToken(k.userToken("grafana", "bob"))
	wantResult(t, "a token with the new key", seesOrders(bob, 3), http.StatusOK)
	wantResult(t, "a token with the withdrawn key", seesOrders(withOldKey, 2), http.StatusUnauthorized)
	wantResult(t, "a write with the withdrawn key", writeOrders(writer), http.StatusServiceUnavailable)

	t.Log("The provider stops.")
	writer = n.withToken(k.serviceAccountToken()) // The node has not seen this token, but knows its key.
	k.process.kill()
	wantResult(t, "a write with a known key", writeOrders(writer), http.StatusOK)
	wantResult(t, "a query with a known key", seesOrders(bob, 3), http.StatusOK)
	await(t, "one of our tokens to work", time.Minute, func() error { return seesOrders(operator, 5) })

	t.Log("The node restarts without the provider.")
	n.process.stop()
	n.startReady()
	wantResult(t, "one of our tokens", seesOrders(operator, 5), http.StatusOK)
	wantResult(t, "a write without known keys", writeOrders(writer), http.StatusServiceUnavailable)
}

// wantResult checks the result of a request. 200 stands for any success.
func wantResult(t *testing.T, what string, err error, want int) {
	t.Helper()
	got := http.StatusOK
	if failure, ok := errors.AsType[*answerError](err); ok {
		got = failure.status
	} else if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	if got != want {
		t.Fatalf("%s: status %d, want %d: %v", what, got, want, err)
	}
}

// writeOrders writes two series of the team shop and three of the team search.
func writeOrders(s *server) error {
	var lines bytes.Buffer
	for i, team := range []string{"shop", "shop", "search", "search", "search"} {
		fmt.Fprintf(&lines, "orders{namespace=%q,pod=\"%d\"} 1 %d\n", team, i, time.Now().Add(-time.Minute).UnixMilli())
	}
	_, err := s.do(http.MethodPost, "/api/v1/import/prometheus", "text/plain", lines.Bytes())
	return err
}

func seesOrders(s *server, want int) error {
	body, err := s.get("/api/v1/query?query=last_over_time(orders[1h])")
	if err != nil {
		return err
	}
	if got := bytes.Count(body, []byte(`"metric"`)); got != want {
		return fmt.Errorf("%d series, want %d: %s", got, want, body)
	}
	return nil
}

// keycloak is a running Keycloak with the realm in testdata/keycloak.
type keycloak struct{ *server }

// startKeycloak starts s. It listens only on loopback, and its data is in memory and in a temporary directory.
func startKeycloak(t *testing.T, s *server, redirectURI string) keycloak {
	t.Helper()
	installed := os.Getenv("HERRINGBONE_KEYCLOAK")
	if installed == "" {
		t.Fatal("HERRINGBONE_KEYCLOAK is not set; run make long-sso")
	}
	realm, err := os.ReadFile("testdata/keycloak/company-realm.json")
	if err != nil {
		t.Fatal(err)
	}
	host, port, err := net.SplitHostPort(s.address)
	if err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	for _, name := range []string{"conf", "lib", "providers", "themes"} {
		if err := os.Symlink(filepath.Join(installed, name), filepath.Join(home, name)); err != nil {
			t.Fatal(err)
		}
	}
	// bin/kc.sh would run Java as a child process, which would outlive a killed test.
	s.args = []string{
		"-Xmx512m", "-XX:TieredStopAtLevel=1", "-Dkc.home.dir=" + home, "-Djava.util.logging.manager=org.jboss.logmanager.LogManager",
		"-Djava.util.concurrent.ForkJoinPool.common.threadFactory=io.quarkus.bootstrap.forkjoin.QuarkusForkJoinWorkerThreadFactory",
		"--add-opens=java.base/java.util=ALL-UNNAMED", "--add-opens=java.base/java.util.concurrent=ALL-UNNAMED",
		"--add-opens=java.base/java.security=ALL-UNNAMED", "--add-opens=java.base/java.lang=ALL-UNNAMED",
		"-jar", filepath.Join(installed, "lib", "quarkus-run.jar"), "start", "--optimized", "--cache=local",
		"--http-enabled=true", "--http-host=" + host, "--http-port=" + port, "--hostname=" + s.url(""),
		"--db-url=jdbc:h2:mem:keycloak;NON_KEYWORDS=VALUE;DB_CLOSE_DELAY=-1", "--bootstrap-admin-username=admin", "--bootstrap-admin-password=admin",
	}
	s.start()
	await(t, "Keycloak to start", 10*time.Minute, func() error {
		if s.process.ended() {
			t.Fatalf("Keycloak ended: %v", s.process.err)
		}
		_, err := s.do(http.MethodPost, tokenPath("master"), formContentType, []byte(keycloakAdmin))
		return err
	})
	k := keycloak{s}
	k.admin(http.MethodPost, "", strings.ReplaceAll(string(realm), "${HERRINGBONE_URL}", redirectURI), nil)
	return k
}

const (
	formContentType = "application/x-www-form-urlencoded"
	keycloakAdmin   = "grant_type=password&client_id=admin-cli&username=admin&password=admin"
)

func tokenPath(realm string) string { return "/realms/" + realm + "/protocol/openid-connect/token" }

func (k keycloak) accessToken(realm, form string) string {
	k.t.Helper()
	var response struct {
		AccessToken string `json:"access_token"`
	}
	body, err := k.do(http.MethodPost, tokenPath(realm), formContentType, []byte(form))
	if err == nil {
		err = json.Unmarshal(body, &response)
	}
	if err != nil {
		k.t.Fatalf("get a token for %s: %v", form, err)
	}
	return response.AccessToken
}

func (k keycloak) serviceAccountToken() string {
	k.t.Helper()
	return k.accessToken("company", "grant_type=client_credentials&client_id=prometheus&client_secret=prometheus-secret")
}

// userToken returns the access token that a client gets when a user signs in to it.
func (k keycloak) userToken(client, user string) string {
	k.t.Helper()
	form := url.Values{
		"grant_type": {"password"}, "scope": {"openid"}, "client_id": {client}, "client_secret": {client + "-secret"}, "username": {user}, "password": {user},
	}
	return k.accessToken("company", form.Encode())
}

// admin calls the admin API below /admin/realms, and decodes the response into result unless that is nil.
func (k keycloak) admin(method, path, request string, result any) {
	k.t.Helper()
	body, err := k.withToken(k.accessToken("master", keycloakAdmin)).do(method, "/admin/realms"+path, "application/json", []byte(request))
	if err == nil && result != nil {
		err = json.Unmarshal(body, result)
	}
	if err != nil {
		k.t.Fatalf("%s %s: %v", method, path, err)
	}
}

// replaceSigningKey adds an RSA key with a higher priority, and deletes the old one.
func (k keycloak) replaceSigningKey() {
	k.t.Helper()
	var old []struct{ ID string }
	k.admin(http.MethodGet, "/company/components?name=rsa-generated", "", &old)
	if len(old) != 1 {
		k.t.Fatalf("%d signing keys, want 1", len(old))
	}
	const key = `{"name": "rotated", "providerId": "rsa-generated", "providerType": "org.keycloak.keys.KeyProvider", "config": {"priority": ["200"]}}`
	k.admin(http.MethodPost, "/company/components", key, nil)
	k.admin(http.MethodDelete, "/company/components/"+old[0].ID, "", nil)
}
