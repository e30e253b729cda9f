package server

import (
	"crypto/x509"
	"encoding/pem"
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
	if required = true; !c.HasUsers() || c.Verify("", "", nil) == nil {
		t.Error("other protocols accept clients without a password")
	}
	if c.Ready() == nil {
		t.Error("the node is ready although it rejects all requests")
	}
}

// The file can change between a client's TLS handshake and its login, or while it is connected.
func TestVerifyChecksTheCertificateAgain(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewTLSServer(nil) // For its self-signed certificate, which has the name example.com.
	s.Close()
	chains, dir := [][]*x509.Certificate{{s.Certificate()}}, t.TempDir()
	write := func(name string, content []byte) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	other := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("other")})
	write("other.crt", other)
	write("both.crt", append(other, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})...))
	c := &Credentials{File: filepath.Join(dir, "web.yml")}
	for settings, accepted := range map[string]bool{
		"client_ca_file: both.crt}": true,
		"client_ca_file: both.crt}\nbasic_auth_users: {a: " + string(hash) + "}": true,
		"client_ca_file: both.crt, client_allowed_sans: [example.com]}":          true,
		"client_ca_file: both.crt, client_allowed_sans: [other]}":                false,
		"client_ca_file: other.crt}":                                             false,
		"client_ca_file: missing.crt}":                                           false,
	} {
		write("web.yml", []byte("tls_server_config: {cert_file: c, key_file: k, client_auth_type: RequireAndVerifyClientCert, "+settings))
		if err := c.Verify("a", "secret", chains); (err == nil) != accepted {
			t.Errorf("%s: error %v", settings, err)
		}
		if c.Verify("a", "secret", nil) == nil {
			t.Errorf("%s: accepted without a certificate", settings)
		}
	}
}
