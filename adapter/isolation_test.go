package main

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"herringbone/adapter/server/servertest"
)

const tenantHeader = "X-Scope-OrgID"

func configFile(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "herringbone.yml")
	writeFile(t, file, text)
	return file
}

// exchange is a request, and the status and part of the body that it must get.
type exchange struct {
	route  string   // Such as "GET /metrics". A POST has a line of line protocol.
	header []string // Names and values.
	status int
	body   string
}

func (p *process) wantExchanges(t *testing.T, list ...exchange) {
	t.Helper()
	for _, e := range list {
		method, path, _ := strings.Cut(e.route, " ")
		req, err := http.NewRequestWithContext(t.Context(), method, p.url+path, strings.NewReader("orders value=1"))
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(e.header); i += 2 {
			req.Header.Add(e.header[i], e.header[i+1])
		}
		req.Host = req.Header.Get("Host")
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if status, body := readAnswer(t, res); status != e.status || !strings.Contains(body, e.body) {
			t.Errorf("%s with %q: got %d %.300s, want %d and %q", e.route, e.header, status, body, e.status, e.body)
		}
	}
}

const (
	writeOrders = "POST /write"
	readOrders  = "GET /api/v1/query?query=orders_value"
	noOrders    = `"result":[]`
	someOrders  = `"__name__":"orders_value"`
)

func TestTenantHeaderIsRejectedWithoutTenants(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir())
	team, remedy := []string{tenantHeader, "team-a"}, "set tenants.mode to header"
	p.wantExchanges(t,
		exchange{writeOrders, team, 503, remedy},
		exchange{"POST /api/v3/write_lp?db=prod", team, 503, remedy},
		exchange{"POST /v1/metrics", team, 503, remedy},
		exchange{writeOrders, []string{tenantHeader, "default", tenantHeader, "team-a"}, 503, remedy},
		exchange{writeOrders, []string{tenantHeader, "default|team-a"}, 503, remedy},
		exchange{readOrders, team, 400, remedy},
		exchange{readOrders, nil, 200, noOrders},
		exchange{"GET /api/v1/status/rejected_samples", nil, 200, remedy},
		exchange{writeOrders, []string{tenantHeader, "default"}, 204, ""},
		exchange{readOrders, []string{tenantHeader, "default"}, 200, someOrders},
	)
	p.await(t, "rejected a write because it names a tenant")
	p.stop(t)
}

func TestExplicitOffIgnoresTenantHeader(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir(), "--config.file="+configFile(t, "tenants: {mode: off}"))
	p.wantExchanges(t,
		exchange{writeOrders, []string{tenantHeader, "team-a"}, 204, ""},
		exchange{readOrders, []string{tenantHeader, "team-b"}, 200, someOrders},
	)
	p.stop(t)
}

func TestHeaderModeRequiresHeader(t *testing.T) {
	t.Parallel()
	for config, anonymous := range map[string]int{"tenants: {mode: header}": 401, "tenants: {mode: header, require_header: false}": 200} {
		dir := t.TempDir()
		p := startNode(t, dir, "--config.file="+configFile(t, config), "--web.enable-backup-api")
		token, err := adapterCommand("token", "first", "--data.dir="+dir).Output()
		if err != nil {
			t.Fatal(err)
		}
		operator := []string{"Authorization", "Bearer " + strings.TrimSpace(string(token))}
		for _, path := range []string{"/metrics", "/api/v1/status/rejected_samples", "/api/v1/tenants/usage", "/api/v1/admin/backup/catalog"} {
			p.wantExchanges(t, exchange{"GET " + path, nil, anonymous, ""}, exchange{"GET " + path, operator, 200, ""})
		}
		p.wantExchanges(t, exchange{writeOrders, []string{tenantHeader, "team-a"}, 204, ""})
		p.stop(t)
	}
}

func TestTokensThatProtectNothing(t *testing.T) {
	t.Parallel()
	const tokens, remedy = "tokens: [{name: shop, tenant: default, permissions: [read], file: shop.token}]\n", "set tenants.mode to token"
	dir, file := t.TempDir(), configFile(t, tokens)
	writeFile(t, filepath.Join(filepath.Dir(file), "shop.token"), strings.Repeat("a", 32))
	wantOutput(t, 1, remedy, "check-config", file)
	wantOutput(t, 1, remedy, "--config.file="+file, "--data.dir="+dir, "--web.listen-address=127.0.0.1:0")

	writeFile(t, file, "")
	p := startNode(t, dir, "--config.file="+file, "--web.enable-lifecycle")
	for _, text := range []string{tokens, tokens + "tenants: {mode: token}"} { // The mode needs a restart.
		writeFile(t, file, text)
		wantAnswer(t, p, "/-/reload", http.StatusBadRequest, remedy)
	}
	p.stop(t)

	writeFile(t, file, tokens+"tenants: {mode: off}")
	wantOutput(t, 0, "SUCCESS", "check-config", file)
	p = startNode(t, dir, "--config.file="+file)
	p.wantExchanges(t, exchange{readOrders, nil, 200, ""})
	p.stop(t)

	writeFile(t, file, tokens) // The store's own mode is enough.
	wantOutput(t, 0, "", "tenant", "mode", "token", "--data.dir="+dir)
	p = startNode(t, dir, "--config.file="+file)
	p.wantExchanges(t, exchange{readOrders, nil, 401, ""})
	p.stop(t)
}

// declaring returns the path of a configuration file, and a tokens block for it with one token, which has the given grant.
func declaring(t *testing.T, grant string) (file, tokens string) {
	t.Helper()
	file = configFile(t, "")
	writeFile(t, filepath.Join(filepath.Dir(file), "shop.token"), strings.Repeat("a", 32))
	return file, "tokens: [{name: shop, file: shop.token, permissions: [read], " + grant + "}]\n"
}

func TestMoveFromHeaderModeToDeclaredTokens(t *testing.T) {
	t.Parallel()
	const header, remedy = "tenants: {mode: header}", `token "shop" protects nothing`
	dir := t.TempDir()
	file, tokens := declaring(t, `tenant: default, selectors: ['{namespace="shop"}']`)
	client := []string{tenantHeader, "default", "Authorization", "Bearer " + strings.Repeat("a", 32)}
	writeFile(t, file, header)
	p := startNode(t, dir, "--config.file="+file, "--web.enable-lifecycle")
	p.wantExchanges(t, exchange{writeOrders, client, 204, ""})
	writeFile(t, file, tokens+header)
	operator, err := adapterCommand("token", "first", "--data.dir="+dir).Output()
	if err != nil {
		t.Fatal(err)
	}
	p.wantExchanges(t, exchange{"POST /-/reload", []string{"Authorization", "Bearer " + strings.TrimSpace(string(operator))}, 400, "protects nothing"})
	p.stop(t)
	for _, text := range []string{tokens + header, tokens} {
		writeFile(t, file, text)
		wantOutput(t, 1, remedy, "check-config", file, "--data.dir="+dir)
		wantOutput(t, 1, "protects nothing", "--config.file="+file, "--data.dir="+dir, "--web.listen-address=127.0.0.1:0")
	}

	wantOutput(t, 0, "", "tenant", "mode", "token", "--data.dir="+dir)
	writeFile(t, file, tokens+"tenants: {mode: token}")
	p = startNode(t, dir, "--config.file="+file)
	p.wantExchanges(t, exchange{writeOrders, client, 403, ""}, exchange{readOrders, client, 200, noOrders})
	p.stop(t)

	file, tokens = declaring(t, "operator: true")
	writeFile(t, file, tokens+header)
	wantOutput(t, 0, "SUCCESS", "check-config", file)
	writeFile(t, file, tokens+"tenants: {mode: header, require_header: false}")
	wantOutput(t, 1, remedy, "check-config", file)
}

func TestCheckConfigUsesTheModeOfTheStore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, tokens := declaring(t, "tenant: default")
	check := func(config string, code int, want string, flags ...string) {
		t.Helper()
		writeFile(t, file, config)
		wantOutput(t, code, want, append([]string{"check-config", file, "--data.dir=" + dir}, flags...)...)
	}
	check(tokens+"tenants: {mode: off}", 0, "SUCCESS")
	p := startNode(t, dir, "--config.file="+file)
	check(tokens, 1, "protect nothing")
	check(tokens+"tenants: {mode: token}", 0, "SUCCESS") // No mode is recorded yet.
	wantOutput(t, 0, "", "tenant", "mode", "token", "--data.dir="+dir)
	const conflict = "the tenant mode of this store is token"
	check(tokens+"tenants: {mode: off}", 1, conflict)
	check(tokens, 0, "SUCCESS")
	p.stop(t)
	check("tenants: {mode: header}", 1, conflict)
	check("", 1, "basic_auth_users", "--web.config.file="+servertest.MakeWebFiles(t).Both)
	check(tokens, 0, "SUCCESS")
	startNode(t, dir, "--config.file="+file).stop(t)
}

// rebound are the headers of a web page whose name resolves to the node's address.
var rebound = []string{"Host", "page.example:9201", "Origin", "http://page.example:9201"}

func TestUnknownHostIsRejected(t *testing.T) {
	t.Parallel()
	machine, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	p := startNode(t, t.TempDir())
	const remedy = "--web.external-url"
	withoutOrigin := rebound[:2]
	p.wantExchanges(t,
		exchange{writeOrders, rebound, 503, remedy},
		exchange{"POST /api/v1/push", rebound, 503, remedy},
		exchange{"POST /api/v1/sql", rebound, 400, remedy},
		exchange{readOrders, withoutOrigin, 400, remedy},
		exchange{"GET /", withoutOrigin, 400, remedy},
		exchange{readOrders, []string{"Host", "pagelocalhost"}, 400, remedy},
		exchange{readOrders, []string{"Host", "localhost.page.example"}, 400, remedy},
		exchange{readOrders, []string{"Host", "host.docker.internal.page.example"}, 400, remedy},
		exchange{readOrders, []string{"Host", "127.0.0.1.page.example"}, 400, remedy},
		exchange{readOrders, nil, 200, noOrders},
		exchange{writeOrders, withoutOrigin, 204, ""},
		exchange{"GET /-/ready", withoutOrigin, 200, ""},
		exchange{"GET /ping", withoutOrigin, 204, ""},
	)
	for _, host := range []string{"localhost", "LocalHost.:8080", "app.localhost:9201", "[::1]:9201", "[::1]", "192.0.2.1", machine + ":9201", "host.docker.internal:9201", "host.containers.internal"} {
		p.wantExchanges(t, exchange{readOrders, []string{"Host", host}, 200, someOrders})
	}
	p.stop(t)
}

func TestOtherHostsCanBeAllowed(t *testing.T) {
	t.Parallel()
	// The password is that of servertest.
	users := filepath.Join(t.TempDir(), "web.yml")
	both, err := os.ReadFile(servertest.MakeWebFiles(t).Both)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, users, string(both[strings.Index(string(both), "basic_auth_users"):]))
	login := &http.Request{Header: http.Header{}}
	login.SetBasicAuth(servertest.User, servertest.Password)

	for flag, status := range map[string]int{
		"--web.external-url=https://Page.example/":                  200,
		"--web.external-url=https://other.example/":                 400,
		"--web.insecure-allow-unauthenticated":                      200,
		"--web.config.file=" + users:                                200,
		"--config.file=" + configFile(t, "tenants: {mode: token}"):  401,
		"--config.file=" + configFile(t, "tenants: {mode: header}"): 400,
	} {
		p := startNode(t, t.TempDir(), flag)
		p.wantExchanges(t, exchange{readOrders, []string{"Host", "page.example:9201", tenantHeader, "default", "Authorization", login.Header.Get("Authorization")}, status, ""})
		p.stop(t)
	}
}
