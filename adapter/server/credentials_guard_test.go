package server

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/crypto/bcrypt"
)

// Removing the users from the file does not open a node that relies on them.
func TestRequiredAuthenticationCannotBeRemoved(t *testing.T) {
	if !NeedProtection(t.Context(), false, "127.0.0.1:1", ":1") || NeedProtection(t.Context(), false, "127.0.0.1:1") || NeedProtection(t.Context(), true, ":1") {
		t.Error("only a non-loopback address without the insecure flag needs protection")
	}
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	required := true
	c := &Credentials{File: filepath.Join(t.TempDir(), "web.yml"), Required: func() bool { return required }}
	h := c.Guard(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), slog.New(slog.DiscardHandler))
	const certificates = "tls_server_config: {cert_file: c, key_file: k, client_auth_type: RequireAndVerifyClientCert}"
	for _, step := range []struct {
		file, path string
		required   bool
		want       int
	}{
		{"basic_auth_users: {a: " + string(hash) + "}", "/", true, http.StatusOK},
		{"basic_auth_users: {b: " + string(hash) + "}", "/", true, http.StatusServiceUnavailable}, // web.Serve has missed the users.
		{"{}", "/", true, http.StatusServiceUnavailable},
		{"{}", "/-/healthy", true, http.StatusOK},
		{certificates, "/", true, http.StatusServiceUnavailable}, // The connection has no certificate.
		{"{}", "/", false, http.StatusOK},                        // The node has switched to tokens.
	} {
		if err := os.WriteFile(c.File, []byte(step.file), 0o600); err != nil {
			t.Fatal(err)
		}
		required = step.required
		w := httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodGet, step.path, nil)
		r.SetBasicAuth("a", "secret")
		if h.ServeHTTP(w, r); w.Code != step.want {
			t.Errorf("%+v: status %d", step, w.Code)
		}
	}
	if required = true; !c.HasUsers() || c.Verify("", "", false) == nil {
		t.Error("other protocols accept clients without a password")
	}
	if c.Ready() == nil {
		t.Error("the node is ready although it rejects all requests")
	}
}

// The file can start to require certificates between a client's TLS handshake and its login, or while it is connected.
func TestVerifyRequiresTheCertificate(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	const certificates = "tls_server_config: {cert_file: c, key_file: k, client_auth_type: RequireAndVerifyClientCert}\n"
	for _, file := range []string{certificates, certificates + "basic_auth_users: {a: " + string(hash) + "}"} {
		c := &Credentials{File: filepath.Join(t.TempDir(), "web.yml")}
		if err := os.WriteFile(c.File, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, certified := range []bool{false, true} {
			if err := c.Verify("a", "secret", certified); (err == nil) != certified {
				t.Errorf("%s, certificate %t: error %v", file, certified, err)
			}
		}
	}
}
