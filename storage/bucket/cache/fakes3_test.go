package cache_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/storagetest"
)

func storeOn(t *testing.T, server *storagetest.FakeS3, prefix string) *objectstore.Store {
	t.Helper()
	o := server.Options()
	o.Prefix = prefix
	c, err := objectstore.NewS3(o, 32)
	if err != nil {
		t.Fatal(err)
	}
	options := objectstore.Default()
	options.PartBytes = 5 << 20
	s, err := objectstore.New(c, options, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func uncachedOn(t *testing.T, server *storagetest.FakeS3, prefix string) bucket.Bucket {
	b, closeBucket := cache.Uncached(storeOn(t, server, prefix), t.TempDir())
	t.Cleanup(func() { closeBucket() })
	return b
}

func TestEveryFormOfS3Response(t *testing.T) {
	t.Parallel()
	server := storagetest.StartFakeS3(t)
	testStore(t, func(prefix string) (objectstore.Client, error) {
		o := server.Options()
		o.Prefix = prefix
		return objectstore.NewS3(o, 32)
	})
	s, large := storeOn(t, server, "more"), strings.Repeat("x", 6<<20)
	for _, want := range []error{nil, bucket.ErrExists} {
		if err := s.Put(t.Context(), "large", strings.NewReader(large), int64(len(large))); !errors.Is(err, want) {
			t.Errorf("multipart upload: got %v, want %v", err, want)
		}
	}
	for range 3 {
		if _, err := s.Get(t.Context(), "missing", make([]byte, 1), 0); !errors.Is(err, bucket.ErrNotFound) {
			t.Errorf("GET of a missing key: %v", err)
		}
	}
	if unused := server.UnusedForms(); len(unused) > 0 {
		t.Errorf("not tested: %q", unused)
	}
}

func TestS3WithoutConditionalWrites(t *testing.T) {
	t.Parallel()
	for _, status := range []int{http.StatusNotImplemented, http.StatusBadRequest} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			t.Parallel()
			server := storagetest.StartFakeS3(t)
			server.NotImplemented = status
			storagetest.RunBucket(t, func(t *testing.T) bucket.Bucket { return uncachedOn(t, server, t.Name()) }, storagetest.RacingWriters)
		})
	}
}

// A call ends in the middle of one of these pages. TestMain reports a goroutine that still holds the rest.
func TestListingInShortPages(t *testing.T) {
	t.Parallel()
	server := storagetest.StartFakeS3(t)
	for i := range 2500 {
		server.Add(fmt.Sprintf("%04d", i), time.Now())
	}
	if got := storagetest.List(t, uncachedOn(t, server, ""), ""); !slices.Equal(got, server.Keys()) {
		t.Errorf("listed %d of 2500 objects, or in another order", len(got))
	}
}

func TestUncachedReadsWithoutDirectory(t *testing.T) {
	t.Parallel()
	server, scratch := storagetest.StartFakeS3(t), filepath.Join(t.TempDir(), "not a directory")
	server.Add("a", time.Now())
	if err := os.WriteFile(scratch, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	b, closeBucket := cache.Uncached(storeOn(t, server, ""), scratch)
	if got := storagetest.Get(t, b, storagetest.List(t, b, "")[0]); got != "a" {
		t.Errorf("read %q", got)
	}
	if err := closeBucket(); err != nil {
		t.Error(err)
	}
}

func TestProbeChangesNothing(t *testing.T) {
	t.Parallel()
	server := storagetest.StartFakeS3(t)
	old := time.Now().Add(-24 * time.Hour)
	server.Add("store/.herringbone-probe-running", time.Now())
	server.Add("store/.other", old)
	server.Add("neighbour/.herringbone-probe-killed", old)
	want := server.Keys()
	server.Add("store/.herringbone-probe-killed", old)
	if got := storagetest.List(t, uncachedOn(t, server, "store"), ""); len(got) > 0 {
		t.Errorf("a node lists %q", got)
	}
	if err := storeOn(t, server, "store").Probe(t.Context()); err != nil {
		t.Error(err)
	}
	if got := server.Keys(); !slices.Equal(got, want) {
		t.Errorf("the bucket has %q, want %q", got, want)
	}
}

func TestProbeNamesTheDeniedStep(t *testing.T) {
	t.Parallel()
	for step, denies := range map[string]func(*http.Request) bool{
		"write":             func(r *http.Request) bool { return r.Method == http.MethodPut },
		"read":              func(r *http.Request) bool { return r.Header.Get("Range") != "" },
		"list":              func(r *http.Request) bool { return r.URL.Query().Has("list-type") },
		"delete":            func(r *http.Request) bool { return r.Method == http.MethodDelete },
		"look up a missing": func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "-missing") },
	} {
		server := storagetest.StartFakeS3(t)
		server.Denies = denies
		if err := storeOn(t, server, "").Probe(t.Context()); !errors.Is(err, objectstore.ErrDenied) || !strings.HasPrefix(err.Error(), step) {
			t.Errorf("%s is denied: %v", step, err)
		}
		if left := server.Keys(); len(left) > 0 && step != "delete" {
			t.Errorf("%s is denied: the probe leaves %q", step, left)
		}
	}
}
