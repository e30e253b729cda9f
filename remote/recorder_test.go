package remote

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/remote/pipeline"
	"herringbone/remote/remotetest"
	"herringbone/storage/series"
)

// now is the handlers' clock in all tests.
var now = time.UnixMilli(1_700_000_000_000).UTC()

// recorder is a Sink that keeps what it was given as text, so that nothing of
// it can change later. It checks labels as the contract asks.
type recorder struct {
	before func(*series.Batch) (*series.Written, error) // Answers instead, if it returns something.

	mu      sync.Mutex
	batches []remotetest.Content
}

func (r *recorder) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	if r.before != nil {
		if w, err := r.before(b); w != nil || err != nil {
			return *w, err
		}
	}
	var w series.Written
	for _, e := range b.Entries {
		n := int(e.Samples + e.Histograms + e.Exemplars)
		if _, err := series.ParseKey(e.Key, new(labels.ScratchBuilder), series.DefaultLimits()); err != nil {
			w.Reject(series.ReasonLabels, n, err.Error)
			continue
		}
		w.Samples += int(e.Samples)
		w.Histograms += int(e.Histograms)
		w.Exemplars += int(e.Exemplars)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.batches = append(r.batches, remotetest.ContentOf(b))
	return w, nil
}

func decodedContent(d *decoder) remotetest.Content {
	c := remotetest.ContentOf(&d.batch)
	for _, r := range d.setAside.Rejected {
		if c.Rejected == nil {
			c.Rejected = map[series.Reason]int{}
		}
		c.Rejected[r.Reason] = r.Count
	}
	return c
}

func newDecoder(size int) *decoder {
	d := new(decoder)
	d.reset(remoteWriteBounds(size), now.UnixMilli(), 10*time.Minute, 32<<20, func(int64) error { return nil })
	return d
}

// version names a protocol in the tables of tests.
type version int

const (
	versionOne version = iota + 1
	versionTwo
	versionOTLP
	versionInflux
)

func (v version) String() string { return [...]string{"", "1.0", "2.0", "otlp", "influx"}[v] }

func testPipeline(s series.Sink) *pipeline.Pipeline {
	return pipeline.New(pipeline.Options{Store: s, Now: func() time.Time { return now }})
}

func testOptions(s series.Sink) Options {
	o := DefaultOptions()
	o.Registerer, o.Now = prometheus.NewRegistry(), func() time.Time { return now }
	o.Pipeline = pipeline.New(pipeline.Options{Store: s, Registerer: o.Registerer, Now: o.Now})
	return o
}

func testHandler(t testing.TB, o Options) *handler {
	t.Helper()
	reg := o.Registerer // It has the metrics of the pipeline, which several handlers can share.
	o.Registerer = nil
	h, err := newHandler(o)
	if err != nil {
		t.Fatal(err)
	}
	h.opts.Registerer = reg
	return h
}

const (
	typeOne = "application/x-protobuf;proto=prometheus.WriteRequest"
	typeTwo = "application/x-protobuf;proto=io.prometheus.write.v2.Request"
)

// post sends body, compressed, straight to the handler.
func post(h http.Handler, contentType string, body []byte) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodPost, "/api/v1/write", bytes.NewReader(snappy.Encode(nil, body)))
	r.Header.Set("Content-Type", contentType)
	r.Header.Set("Content-Encoding", "snappy")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

type marshaler interface{ Marshal() ([]byte, error) }

func encode(t testing.TB, m marshaler) []byte {
	t.Helper()
	b, err := m.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// writtenHeaders returns the three counts as "samples/histograms/exemplars".
func writtenHeaders(h http.Header) string {
	const p = "X-Prometheus-Remote-Write-"
	return h.Get(p+"Samples-Written") + "/" + h.Get(p+"Histograms-Written") + "/" + h.Get(p+"Exemplars-Written")
}

// reconfigured returns h as it is after a reload.
func reconfigured(t *testing.T, h *handler, s Settings) *handler {
	t.Helper()
	var outer Handler
	outer.current.Store(h)
	if err := outer.Configure(s); err != nil {
		t.Fatal(err)
	}
	return outer.current.Load()
}
