package ring

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"

	"herringbone/internal/tier"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// scrapeOf returns a batch with one sample for each of n series.
func scrapeOf(metric string, n int) *series.Batch {
	b := &series.Batch{Samples: make([]series.Sample, n), Metadata: []series.Metadata{{Metric: metric}}}
	for i := range n {
		id := fmt.Sprint(strings.Repeat("x", 100), i)
		b.Entries = append(b.Entries, series.Entry{Key: key([2]string{"__name__", metric}, [2]string{"id", id}), Samples: 1})
	}
	return b
}

// routerOfTwoShards returns the router of shard 0. Both shards only count samples.
// received is called with each request to shard 1, and can change it.
func routerOfTwoShards(t *testing.T, received func(*http.Request)) *router {
	t.Helper()
	layout := manifest.Shards{From: 2, Count: 2}.Layout
	receiver := ringOf(t, Node{ID: "b", Size: 1, Shard: 1})
	receiver.shardMap = layout
	receiver.calls.Store(&calls{append: newRouter(receiver, countingSink{}).take})
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		received(req)
		if err := receiver.serveBatch(nil, w, req); err != nil {
			http.Error(w, err.Error(), refusalStatus(err))
		}
	}))
	t.Cleanup(s.Close)
	other := at("b", s)
	other.Shard = 1
	sender := ringOf(t, Node{ID: "a", Size: 1}, other)
	sender.shardMap = layout
	return newRouter(sender, countingSink{})
}

func TestForwardingReusesItsBuffers(t *testing.T) {
	tier.WithoutRace(t, "sync.Pool drops items at random")
	t.Parallel()
	if !inChild(t) { // Allocations are counted for the whole process.
		return
	}
	r := routerOfTwoShards(t, func(*http.Request) {})
	b := scrapeOf("m", 8000)
	write := func() {
		if w, err := r.Append(t.Context(), "t", b); err != nil || w.Samples != len(b.Samples) {
			t.Fatalf("stored %d samples: %v", w.Samples, err)
		}
	}
	write()
	const writes = 50
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range writes {
		write()
	}
	runtime.ReadMemStats(&after)
	if perSample := int(after.TotalAlloc-before.TotalAlloc) / writes / len(b.Samples); perSample > 25 {
		t.Errorf("allocated %d bytes per sample", perSample)
	}
	if b.Metadata[0].Metric != "m" {
		t.Error("the caller's metadata was cleared")
	}
}

// An HTTP transport may read a request's body after it has returned an error.
func TestMessageOfFailedAttemptIsNotReused(t *testing.T) {
	t.Parallel()
	node := ringOf(t, Node{ID: "a", Size: 2}, Node{ID: "b", Shard: 1}, Node{ID: "c", Shard: 1})
	var abandoned io.Reader
	node.asker.do = func(req *http.Request) (*http.Response, error) {
		if abandoned == nil {
			abandoned = req.Body
			return nil, errCut
		}
		var body bytes.Buffer
		out := bufio.NewWriter(&body)
		err := errors.Join(writeFrame(out, 0, []byte(`{}`)), out.Flush())
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(&body)}, err
	}
	r := newRouter(node, nil)
	for _, metric := range []string{"first", "later"} {
		if _, err := r.forward(t.Context(), 1, 1, "t", scrapeOf(metric, 1)); err != nil {
			t.Fatal(err)
		}
	}
	if message, err := io.ReadAll(s2.NewReader(abandoned)); err != nil || !bytes.Contains(message, []byte("first")) {
		t.Errorf("the message has become %q: %v", message, err)
	}
}
