package objectstore_test

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/storagetest"
)

func stat(t *testing.T, o objectstore.S3Options) error {
	t.Helper()
	c, err := objectstore.NewS3(o, 4)
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = c.Stat(t.Context(), "no/such")
	return err
}

// TestTrust: a server with a certificate of its own is trusted by ca_file only.
func TestTrust(t *testing.T) {
	server := storagetest.StartS3(t)
	to, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	secure := httptest.NewTLSServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(to)
		r.Out.Host = r.In.Host // It is signed.
	}})
	defer secure.Close()
	o := server.Options()
	o.Endpoint = secure.URL
	if err := stat(t, o); err == nil || errors.Is(err, bucket.ErrNotFound) {
		t.Errorf("a stranger is trusted: %v", err)
	}
	o.CAFile = filepath.Join(t.TempDir(), "ca.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})
	if err := os.WriteFile(o.CAFile, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := stat(t, o); !errors.Is(err, bucket.ErrNotFound) {
		t.Errorf("with its certificate: %v", err)
	}
}

// TestRefusedCredentials: the error says what is wrong, is final, and holds no secret.
func TestRefusedCredentials(t *testing.T) {
	o := storagetest.StartS3(t).Options()
	o.SecretKey = "canary-of-the-test"
	c, err := objectstore.NewS3(o, 4)
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = c.List(t.Context(), "", "")
	if !errors.Is(err, objectstore.ErrDenied) || strings.Contains(err.Error(), o.SecretKey) {
		t.Errorf("wrong secret: %v", err)
	}
	o.Bucket = "no-such-bucket"
	o.SecretKey = storagetest.SecretKey
	if err := stat(t, o); errors.Is(err, bucket.ErrExists) {
		t.Errorf("no such bucket: %v", err)
	}
	if c, err = objectstore.NewS3(o, 4); err != nil {
		t.Fatal(err)
	}
	if _, _, err := c.List(t.Context(), "", ""); !errors.Is(err, objectstore.ErrDenied) {
		t.Errorf("no such bucket: %v", err)
	}
}

// TestS3Throttled: a busy store is told from one that is not there, by requests whose answers
// have a body and by those that have none.
func TestS3Throttled(t *testing.T) {
	for _, tt := range []struct {
		status    int
		code, id  string
		throttled bool
	}{
		{http.StatusServiceUnavailable, "SlowDown", "1", true}, {http.StatusTooManyRequests, "TooManyRequests", "", true},
		{http.StatusServiceUnavailable, "", "", false}, {http.StatusInternalServerError, "InternalError", "1", false},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if tt.id != "" {
				w.Header().Set("X-Amz-Request-Id", tt.id)
			}
			w.WriteHeader(tt.status)
			if tt.code != "" {
				fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", tt.code)
			}
		}))
		defer server.Close()
		c, err := objectstore.NewS3(objectstore.S3Options{Bucket: "metrics", Endpoint: server.URL, Region: "us-east-1", AccessKey: "a", SecretKey: "b"}, 4)
		if err != nil {
			t.Fatal(err)
		}
		_, _, headErr := c.Stat(t.Context(), "x")
		_, getErr := c.Get(t.Context(), "x", make([]byte, 1), 0)
		for call, err := range map[string]error{"HEAD": headErr, "GET": getErr} {
			if err == nil || errors.Is(err, objectstore.ErrThrottled) != tt.throttled {
				t.Errorf("%s, %d %s: %v", call, tt.status, tt.code, err)
			}
		}
	}
}

// behind returns a store over a real server, whose requests refuse may answer instead.
func behind(t *testing.T, refuse func(*http.Request) (status int)) *objectstore.Store {
	t.Helper()
	server := storagetest.StartS3(t)
	to, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(to)
		r.Out.Host = r.In.Host // It is signed.
	}}
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status := refuse(r); status != 0 {
			w.WriteHeader(status)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	o := server.Options()
	o.Endpoint = front.URL
	c, err := objectstore.NewS3(o, 4)
	if err != nil {
		t.Fatal(err)
	}
	s, err := objectstore.New(c, objectstore.Default(), nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestNoConditions: objects are made, and none is replaced, on a server that does not know
// If-None-Match.
func TestNoConditions(t *testing.T) {
	s := behind(t, func(r *http.Request) int {
		if r.Header.Get("If-None-Match") != "" {
			return http.StatusNotImplemented
		}
		return 0
	})
	for name, content := range map[string]string{"small": "content", "large": strings.Repeat("0123456789abcdef", 1_100_000)} {
		if err := s.Put(t.Context(), name, strings.NewReader(content), int64(len(content))); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if err := s.Put(t.Context(), name, strings.NewReader("another"), 7); !errors.Is(err, bucket.ErrFoundByLookup) {
			t.Errorf("second object %s: %v", name, err)
		}
		if i, err := s.Stat(t.Context(), name); err != nil || i.Size != int64(len(content)) {
			t.Errorf("%s: %+v, %v", name, i, err)
		}
	}
}

// TestObjectLock: a bucket with a default retention requires a checksum header on every upload. The server verifies it.
func TestObjectLock(t *testing.T) {
	s := behind(t, func(r *http.Request) int {
		if r.Method == http.MethodPut && r.Header.Get("Content-MD5") == "" {
			return http.StatusForbidden
		}
		return 0
	})
	for name, content := range map[string]string{"small": "content", "large": strings.Repeat("0123456789abcdef", 1_100_000)} {
		if err := s.Put(t.Context(), name, strings.NewReader(content), int64(len(content))); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestConflict: an upload whose completion met a conflict is not completed again.
func TestConflict(t *testing.T) {
	var completions atomic.Int64
	s := behind(t, func(r *http.Request) int {
		if r.Method == http.MethodPost && r.URL.Query().Has("uploadId") {
			completions.Add(1)
			return http.StatusConflict
		}
		return 0
	})
	content := strings.Repeat("0123456789abcdef", 1_100_000)
	err := s.Put(t.Context(), "x", strings.NewReader(content), int64(len(content)))
	if !errors.Is(err, objectstore.ErrUnavailable) || completions.Load() != 1 {
		t.Errorf("completed %d times: %v", completions.Load(), err)
	}
}
