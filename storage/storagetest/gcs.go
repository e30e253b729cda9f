package storagetest

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"

	"herringbone/internal/integrationtest"
	"herringbone/storage/bucket/objectstore"
)

// This file runs a server of Google Cloud Storage's interface for tests,
// fake-gcs-server, and one that gives out access tokens.

// gcsVersion is the version of fake-gcs-server; the Makefile names it as well.
const gcsVersion = "v1.56.1"

var findGCS = sync.OnceValues(func() (string, error) {
	return find("HERRINGBONE_FAKE_GCS", "fake-gcs-server-"+gcsVersion, goInstall("github.com/fsouza/fake-gcs-server", gcsVersion))
})

// gcsBucket of every server, which exists from the start.
const gcsBucket = "metrics"

// StartGCS starts a server that ends with the test, and returns options that lead to its
// bucket. The server takes any token; Credentials tells of checks.
func StartGCS(t testing.TB) objectstore.GCSOptions {
	t.Helper()
	integrationtest.Needs(t, "a Google Cloud Storage server")
	binary, err := findGCS()
	if err != nil {
		t.Fatal(err)
	}
	address := FreeAddress(t)
	to := url.URL{Host: address}
	o := objectstore.GCSOptions{Bucket: gcsBucket, Endpoint: "http://" + address, Credentials: Credentials(t, Tokens(t, http.StatusOK))}
	start(t, o.Endpoint+"/storage/v1/b", binary, "-backend=memory", "-scheme=http", "-host="+to.Hostname(), "-port="+to.Port(),
		"-external-url="+o.Endpoint, "-public-host="+address, "-log-level=error")
	answer, err := http.Post(o.Endpoint+"/storage/v1/b?project=test", "application/json", strings.NewReader(`{"name": "`+gcsBucket+`"}`))
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(answer.Body)
		t.Fatalf("make the bucket: %s %s", answer.Status, text)
	}
	return o
}

// Token is what Tokens gives out.
const Token = "canary-token"

// Tokens returns the URL of a server that gives out a token, or an error with status.
func Tokens(t testing.TB, status int) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		if status != http.StatusOK {
			return
		}
		_, _ = io.WriteString(w, `{"access_token": "`+Token+`", "token_type": "Bearer", "expires_in": 3600}`)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

var key = sync.OnceValues(func() (string, error) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return "", err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})), err
})

// Credentials returns the key of a service account that gets its tokens from a URL.
func Credentials(t testing.TB, tokens string) string {
	t.Helper()
	private, err := key()
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(map[string]string{
		"type": "service_account", "client_email": "node@test.iam.gserviceaccount.com", "private_key": private, "token_uri": tokens,
	})
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
