package server

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

// Removing the users from the file does not open a node that relies on them.
func TestRequiredAuthenticationCannotBeRemoved(t *testing.T) {
	e := Exposure{tls: true, auth: true, users: true}
	if !e.ReliesOnFile(t.Context(), false, "127.0.0.1:1", ":1") || e.ReliesOnFile(t.Context(), false, "127.0.0.1:1") || e.ReliesOnFile(t.Context(), true, ":1") {
		t.Error("only a non-loopback address without the insecure flag relies on the file")
	}
	c := &Credentials{File: filepath.Join(t.TempDir(), "web.yml"), Required: true}
	h := c.Guard(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for text, want := range map[string]int{"basic_auth_users: {a: hash}": http.StatusOK, "{}": http.StatusServiceUnavailable} {
		if err := os.WriteFile(c.File, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
		if w.Code != want || !c.HasUsers() || c.Verify("", "") == nil {
			t.Errorf("%s: status %d, want %d; a password must be required", text, w.Code, want)
		}
	}
}
