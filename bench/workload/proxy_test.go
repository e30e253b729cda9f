package workload

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

func TestProxyCountsReadsOfFiles(t *testing.T) {
	t.Parallel()
	const concurrent = 4
	var arrived sync.WaitGroup
	arrived.Add(concurrent)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/concurrent") {
			arrived.Done()
			arrived.Wait()
		}
		io.WriteString(w, "ten bytes.")
	}))
	defer server.Close()
	proxy, err := StartProxy(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	client := NewClient(concurrent, time.Minute)
	defer client.CloseIdleConnections()
	send := func(method, path string) error {
		return Fetch(t.Context(), client, method, proxy.URL+path, nil, io.Discard)
	}

	if err := send(http.MethodGet, "/earlier.parquet"); err != nil {
		t.Fatal(err)
	}
	got, err := proxy.Measure(time.Millisecond, func() error {
		for _, request := range [][2]string{
			{http.MethodHead, "/a.parquet"}, {http.MethodGet, "/a.parquet"}, {http.MethodPut, "/b.parquet"}, {http.MethodGet, "/log/1"},
		} {
			if err := send(request[0], request[1]); err != nil {
				return err
			}
		}
		var g errgroup.Group
		for range concurrent {
			g.Go(func() error { return send(http.MethodGet, "/concurrent.parquet") })
		}
		return g.Wait()
	})
	if want := (Traffic{Requests: 2 + concurrent, Bytes: 10 * (1 + concurrent), Files: 2, RoundTrips: 3}); err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestProxyCountsRepeatedRanges(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	proxy, err := StartProxy(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	client := NewClient(1, time.Minute)
	defer client.CloseIdleConnections()

	for _, c := range []struct {
		name     string
		target   readTarget
		repeated int
	}{
		{"first read", readTarget{"/a.parquet", "bytes=0-9"}, 0},
		{"same range", readTarget{"/a.parquet", "bytes=0-9"}, 1},
		{"other range", readTarget{"/a.parquet", "bytes=10-19"}, 0},
		{"other file", readTarget{"/b.parquet", "bytes=10-19"}, 0},
	} {
		got, err := proxy.Measure(0, func() error {
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, proxy.URL+c.target.path, nil)
			if err != nil {
				return err
			}
			request.Header.Set("Range", c.target.byteRange)
			response, err := client.Do(request)
			if err != nil {
				return err
			}
			return response.Body.Close()
		})
		if err != nil || got.Requests != 1 || got.Repeated != c.repeated {
			t.Errorf("%s: got %+v, %v; want %d repeated", c.name, got, err, c.repeated)
		}
	}
}
