package node

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/storage/bucket/objectstore"
)

// A secret that was renewed in its file is used as soon as the store refuses the one before.
func TestRenewedSecret(t *testing.T) {
	var requests atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusForbidden)
	}))
	defer s.Close()
	file := filepath.Join(t.TempDir(), "secret")
	write := func(secret string) {
		if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("first")
	c := config.Default()
	c.Bucket.URL, c.Bucket.Endpoint, c.Bucket.Region, c.Bucket.PathStyle = "s3://metrics", s.URL, "eu-west-1", new(true)
	c.Bucket.AccessKey, c.Bucket.SecretKeyFile = "key", file
	store, err := datadir.OpenObjectStore(c, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []int64{1, 2, 1} {
		if i == 1 {
			write("second")
		}
		requests.Store(0)
		if _, err := store.Stat(t.Context(), "a"); !errors.Is(err, objectstore.ErrDenied) || requests.Load() != want {
			t.Errorf("call %d: %v after %d requests, want %d", i, err, requests.Load(), want)
		}
	}
}
