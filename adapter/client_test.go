package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"herringbone/adapter/server/servertest"
)

// runWithEnv is runAdapter with additional environment variables.
func runWithEnv(env []string, args ...string) (output string, code int) {
	cmd := adapterCommand(args...)
	cmd.Env = append(cmd.Env, env...)
	out, _ := cmd.CombinedOutput()
	return string(out), cmd.ProcessState.ExitCode()
}

func TestClientCommandsUseMutualTLS(t *testing.T) {
	f, dir := servertest.MakeWebFiles(t), t.TempDir()
	cert, key := filepath.Join(filepath.Dir(f.TLS), "cert.pem"), filepath.Join(filepath.Dir(f.TLS), "key.pem")
	n := startNode(t, t.TempDir(), "--web.config.file="+f.ClientCerts, "--web.enable-admin-api")
	env := []string{"HERRINGBONE_URL=https://" + n.address, "HERRINGBONE_CA_FILE=" + cert, "HERRINGBONE_CERT_FILE=" + cert, "HERRINGBONE_KEY_FILE=" + key}
	writeFile(t, dir+"/in.txt", "up 1 1700000000\n# EOF\n")
	for _, args := range [][]string{
		{"check-health", "--ready=writes"},
		{"sql", "SELECT 1"},
		{"import", "openmetrics", dir + "/in.txt"},
		{"export", "tsdb", dir + "/blocks"},
		{"backup", "--to=" + dir + "/backup"},
		{"tenant", "list"},
	} {
		if out, code := runWithEnv(env, args...); code != 0 {
			t.Errorf("%v: exit code %d: %s", args, code, out)
		}
	}
	url := "--url=https://" + n.address
	testCommand(t, "check-health", map[string]commandTest{
		"flags":          {[]string{url, "--ca-file=" + cert, "--cert-file=" + cert, "--key-file=" + key}, 0, "healthy"},
		"no scheme":      {[]string{"--url=" + n.address, "--ca-file=" + cert, "--cert-file=" + cert, "--key-file=" + key}, 0, "healthy"},
		"unknown CA":     {[]string{url}, 1, "use --ca-file"},
		"no certificate": {[]string{url, "--ca-file=" + cert}, 1, n.address},
		"no key":         {[]string{url, "--cert-file=" + cert}, 1, "must be used together"},
		"not a CA file":  {[]string{url, "--ca-file=" + key}, 1, "contains no PEM certificate"},
	})
}

func TestHealthCheckOfSecuredNode(t *testing.T) {
	f := servertest.MakeWebFiles(t)
	n := startNode(t, t.TempDir(), "--web.config.file="+f.Both, "--web.route-prefix=/store")
	env := []string{"HERRINGBONE_WEB_LISTEN_ADDRESS=" + n.address, "HERRINGBONE_WEB_ROUTE_PREFIX=/store"}
	for _, env := range [][]string{env, append(env, "HERRINGBONE_WEB_CONFIG_FILE="+f.Both)} {
		if out, code := runWithEnv(env, "check-health"); code != 0 {
			t.Errorf("%v: exit code %d: %s", env, code, out)
		}
	}
	c := connection{url: "https://" + n.address, caFile: filepath.Join(filepath.Dir(f.Both), "cert.pem")}
	for path, want := range map[string]int{
		"/store/-/healthy": 200, "/store/-/ready?for=queries": 200, "/store/ready": 200,
		"/-/healthy": 401, "/store/-%2Fhealthy": 401, "/store/api/v1/label/-/healthy": 401, "/store/-/healthy/../../metrics": 401, "/store/metrics": 401,
	} {
		if got, err := c.probe(t.Context(), path); got != want {
			t.Errorf("%s without credentials: status %d, want %d: %v", path, got, want, err)
		}
	}
}

func TestClientCredentials(t *testing.T) {
	t.Setenv(tokenVariable, "from-env")
	file := filepath.Join(t.TempDir(), "secret")
	writeFile(t, file, "pw\n")
	received := make(chan http.Header, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/elsewhere" {
			http.Redirect(w, r, "http://"+strings.Replace(r.Host, "127.0.0.1", "localhost", 1), http.StatusFound)
			return
		}
		received <- r.Header
	}))
	defer server.Close()
	for name, tt := range map[string]struct {
		connection
		path, header, want string
	}{
		"environment":           {connection{}, "/", "Authorization", "Bearer from-env"},
		"token file":            {connection{tokenFile: file}, "/", "Authorization", "Bearer pw"},
		"password":              {connection{username: "ann", passwordFile: file}, "/", "Authorization", "Basic YW5uOnB3"},
		"authorization header":  {connection{headers: []string{"authorization: Other x"}}, "/", "Authorization", "Other x"},
		"tenant header":         {connection{headers: []string{"X-Scope-OrgID: a"}}, "/", "X-Scope-OrgID", "a"},
		"unverified server":     {connection{skipVerify: true}, "/", "Authorization", ""},
		"redirect to elsewhere": {connection{tokenFile: file}, "/elsewhere", "Authorization", ""},
	} {
		tt.url = server.URL
		if _, err := tt.probe(t.Context(), tt.path); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := (<-received).Get(tt.header); got != tt.want {
			t.Errorf("%s: %s is %q, want %q", name, tt.header, got, tt.want)
		}
	}
}

func TestSecretFilesFromWindows(t *testing.T) {
	for _, text := range []string{"\ufeffab\r\n", "\xff\xfea\x00b\x00\r\x00\n\x00"} {
		file := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := secret(file); got != "ab" || err != nil {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}

func TestURLWithoutScheme(t *testing.T) {
	t.Setenv(tokenVariable, "secret")
	for _, tt := range []struct {
		connection
		want  string
		warns bool
	}{
		{connection{url: "127.0.0.1:1"}, "http://127.0.0.1:1", false},
		{connection{url: "node:1"}, "http://node:1", true},
		{connection{url: "http://node:1", caFile: "ca"}, "http://node:1", false},
		{connection{url: "node:1", caFile: "ca"}, "https://node:1", false},
		{connection{url: "node:1", certFile: "cert"}, "https://node:1", false},
	} {
		var stderr strings.Builder
		if tt.addScheme(&stderr); tt.url != tt.want || (stderr.Len() > 0) != tt.warns {
			t.Errorf("got %s and warning %q, want %s and a warning: %v", tt.url, &stderr, tt.want, tt.warns)
		}
	}
}

func TestRedirectKeepsMethod(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/new":
			_, _ = io.WriteString(w, `{"status":"success","data":{}}`)
		case strings.HasPrefix(r.URL.Path, "/308/"):
			http.Redirect(w, r, "/new", http.StatusPermanentRedirect)
		default:
			http.Redirect(w, r, "/new", http.StatusMovedPermanently)
		}
	}))
	defer server.Close()
	wantOutput(t, 1, "redirected to "+server.URL+"/new", "tenant", "delete", "acme", "--yes", "--url="+server.Listener.Addr().String())
	wantOutput(t, 0, "Deleted", "tenant", "delete", "acme", "--yes", "--url="+server.URL+"/308")
}

func TestErrorsHideURLPassword(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	for _, password := range []string{"hunter2", "hunter2%"} { // The second makes the URL invalid.
		env := []string{"HERRINGBONE_URL=http://admin:" + password + "@" + server.Listener.Addr().String()}
		for _, args := range [][]string{{"tenant", "list"}, {"token", "list"}, {"check-health"}} {
			if out, code := runWithEnv(env, args...); code == 0 || strings.Contains(out, "hunter2") || !strings.Contains(out, server.Listener.Addr().String()) {
				t.Errorf("%v: exit code %d, output %q", args, code, out)
			}
		}
	}
}

func TestDefaultURLFollowsTLSFlags(t *testing.T) {
	for flag, scheme := range map[string]string{"--username=a": "http", "--ca-file=a": "https", "--cert-file=a": "https"} {
		for command, url := range map[string]func(*commandLine) string{
			"sql":        func(c *commandLine) string { return c.shell.connection.url },
			"backup":     func(c *commandLine) string { return c.backup.node.url },
			"token list": func(c *commandLine) string { return c.tenants.connection.url },
		} {
			cli := newCommandLine()
			if _, err := cli.app.Parse(append(strings.Fields(command), flag)); err != nil || url(cli) != scheme+"://127.0.0.1:9201" {
				t.Errorf("%s %s: URL %q, error %v", command, flag, url(cli), err)
			}
		}
	}
}

func TestURLParametersAreKeptOrRejected(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := startNode(t, t.TempDir(), "--self-monitoring=false", "--web.enable-admin-api")
	defer n.stop(t)
	writeFile(t, dir+"/in.csv", "time,team,up\n2026-01-31T12:00:00Z,shop,1\n2026-01-31T12:00:00Z,billing,1\n")
	wantOutput(t, 0, "2 samples", "import", "csv", dir+"/in.csv", "--url="+n.url)

	restricted := "--url=" + n.url + "/?extra_label=team=shop"
	for _, args := range [][]string{
		{"sql", "SELECT team FROM up", restricted},
		{"export", "csv", restricted},
		{"export", "jsonl", restricted + "&orgId=1"},
		{"export", "openmetrics", "--url=" + n.url + `?extra_filters[]={team="shop", job=""}`},
	} {
		if out, code := runAdapter(args...); code != 0 || !strings.Contains(out, "shop") || strings.Contains(out, "billing") {
			t.Errorf("%v: exit code %d: %s", args, code, out)
		}
	}
	wantOutput(t, 0, "1 sample", "export", "tsdb", dir+"/blocks", restricted)
	wantOutput(t, 1, "cannot be restricted", "backup", "--to="+dir+"/backup", restricted)

	for _, args := range [][]string{{"import", "csv", dir + "/in.csv"}, {"import", "tsdb", dir + "/blocks"}, {"tenant", "list"}, {"check-health"}} {
		wantOutput(t, 1, `does not support the parameter "extra_label"`, append(args, restricted)...)
		out, code := runAdapter(append(args, "--url="+n.url+"/?orgId=1")...)
		if code != 0 || strings.Count(out, `Warning: ignoring the parameter "orgId"`) != 1 {
			t.Errorf("%v with a harmless parameter: exit code %d: %s", args, code, out)
		}
	}
	wantOutput(t, 1, `does not restrict a DELETE`, "sql", "DELETE FROM up WHERE true", "--url="+n.url+`?match[]={team="shop"}`)
	for suffix, want := range map[string]string{
		"?match[]=up":                       `does not support the parameter "match[]"`,
		"?db=prod":                          `does not support the parameter "db"`,
		"?orgId=1&start=5":                  `does not support the parameter "start"`,
		"?extra_label=team=a;b":             "invalid parameters",
		"?extra_label=a=#1&extra_label=b=c": "would not be sent",
	} {
		wantOutput(t, 1, want, "export", "csv", "--url="+n.url+suffix)
	}
}

func TestTokenFileDuringRotation(t *testing.T) {
	c := connection{tokenFile: filepath.Join(t.TempDir(), "token")}
	writeFile(t, c.tokenFile, "\r\nold\r\nnew\r\n")
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	if err := c.authorize(r); err != nil || r.Header.Get("Authorization") != "Bearer old" {
		t.Errorf("%q, %v", r.Header.Get("Authorization"), err)
	}
}

func TestClientUserAgent(t *testing.T) {
	t.Parallel()
	var agent atomic.Value
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { agent.Store(r.UserAgent()) }))
	defer s.Close()
	for header, want := range map[string]string{"X-Other: 1": "herringbone/", "User-Agent: report": "report"} {
		out, _ := runAdapter("sql", "--url="+s.URL, "--header="+header, "SELECT 1")
		if got, _ := agent.Load().(string); !strings.HasPrefix(got, want) {
			t.Errorf("with %q, the user agent is %q: %s", header, got, out)
		}
	}
}
