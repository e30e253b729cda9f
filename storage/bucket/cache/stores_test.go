package cache_test

import (
	"crypto/sha256"
	"net/url"
	"strings"
	"testing"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/storagetest"
)

// over returns a bucket over a real server.
func over(t testing.TB, c objectstore.Client, err error) *cache.Bucket {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	o := objectstore.Default()
	o.PartBytes = 5 << 20 // The tests have an object of two parts.
	s, err := objectstore.New(c, o, nil)
	if err != nil {
		t.Fatal(err)
	}
	b, err := cache.Open(s, t.TempDir(), 64<<20, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	return b
}

// testStore tests the objects of a store with copies and without. open returns a client
// for what begins with a prefix.
func testStore(t *testing.T, open func(prefix string) (objectstore.Client, error)) {
	bucketOf := func(t *testing.T) *cache.Bucket {
		c, err := open("tests/" + t.Name())
		return over(t, c, err)
	}
	t.Run("with copies", func(t *testing.T) {
		storagetest.RunBucket(t, func(t *testing.T) bucket.Bucket { return bucketOf(t) })
	})
	t.Run("direct", func(t *testing.T) {
		storagetest.RunBucket(t, func(t *testing.T) bucket.Bucket { return bucketOf(t).Direct() })
	})
}

// testCopies tests that a store copies objects itself, between two places that open leads to through a proxy.
func testCopies(t *testing.T, endpoint *string, open func(prefix string) (objectstore.Client, error)) {
	to, err := url.Parse(*endpoint)
	if err != nil {
		t.Fatal(err)
	}
	proxy := storagetest.NewProxy(t, to.Host)
	*endpoint = strings.Replace(*endpoint, to.Host, proxy.Address, 1)
	bucketAt := func(prefix string) *cache.Bucket {
		c, err := open("copies/" + prefix)
		return over(t, c, err)
	}
	from, copies := bucketAt("from"), bucketAt("to")
	t.Run("copies", func(t *testing.T) {
		for name, size := range map[string]int{"small": 1 << 20, "of parts": 6 << 20} {
			content := strings.Repeat("0123456789abcdef", size/16)
			sum := sha256.Sum256([]byte(content))
			storagetest.Put(t, from, name, content)
			copyAs := func(sum [32]byte) bool {
				t.Helper()
				before := proxy.Bytes()
				copied, err := copies.CopyFrom(t.Context(), from.Direct(), name, int64(size), sum)
				if passed := proxy.Bytes() - before; err != nil || passed > 100_000 {
					t.Errorf("%s: %v, and %d bytes passed", name, err, passed)
				}
				return copied
			}
			if copyAs(sha256.Sum256(nil)) || len(storagetest.List(t, copies, name)) > 0 {
				t.Errorf("%s: there is a copy with another checksum", name)
			}
			if !copyAs(sum) || storagetest.Get(t, copies.Direct(), name) != content {
				t.Errorf("%s: no copy, or another one", name)
			}
		}
		storagetest.Put(t, from, "taken", "from")
		storagetest.Put(t, copies, "taken", "to")
		if copied, err := copies.CopyFrom(t.Context(), from, "taken", 4, sha256.Sum256([]byte("from"))); !copied || err != nil || storagetest.Get(t, copies.Direct(), "taken") != "to" {
			t.Errorf("a copy replaces an object: %v, %v", copied, err)
		}
		if copied, err := copies.CopyFrom(t.Context(), from, "missing", 4, [32]byte{}); copied || err != nil {
			t.Errorf("there is a copy of nothing: %v, %v", copied, err)
		}
	})
}

func TestS3(t *testing.T) {
	o := storagetest.StartS3(t).Options()
	testStore(t, func(prefix string) (objectstore.Client, error) { o.Prefix = prefix; return objectstore.NewS3(o, 32) })
	testCopies(t, &o.Endpoint, func(prefix string) (objectstore.Client, error) { o.Prefix = prefix; return objectstore.NewS3(o, 32) })
}

func TestAzure(t *testing.T) {
	o := storagetest.StartAzure(t)
	testStore(t, func(prefix string) (objectstore.Client, error) { o.Prefix = prefix; return objectstore.NewAzure(o, 32) })
	testCopies(t, &o.Endpoint, func(prefix string) (objectstore.Client, error) { o.Prefix = prefix; return objectstore.NewAzure(o, 32) })
}

func TestGCS(t *testing.T) {
	o := storagetest.StartGCS(t)
	testStore(t, func(prefix string) (objectstore.Client, error) { o.Prefix = prefix; return objectstore.NewGCS(o, 32) })
	testCopies(t, &o.Endpoint, func(prefix string) (objectstore.Client, error) { o.Prefix = prefix; return objectstore.NewGCS(o, 32) })
}
