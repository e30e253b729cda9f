package remote

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	promconfig "github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/model/labels"
	"go.yaml.in/yaml/v3"

	"herringbone/internal/seed"
	"herringbone/remote/forward"
	"herringbone/remote/pipeline"
	"herringbone/remote/remotetest"
	"herringbone/storage/series"
)

// forwardTo are options for one receiver, with more keys of its section.
func forwardTo(t *testing.T, url, more string) forward.Options {
	t.Helper()
	text := fmt.Sprintf("[{url: %q, name: other, queue_config: {batch_send_deadline: 1ms, min_backoff: 1ms, max_samples_per_send: 50}%s}]", url+"/api/v1/write", more)
	var list []*promconfig.RemoteWriteConfig
	if err := yaml.Unmarshal([]byte(text), &list); err != nil {
		t.Fatal(err)
	}
	if err := forward.CheckReceivers(list); err != nil {
		t.Fatal(err)
	}
	return forward.Options{Receivers: list, Dir: t.TempDir(), MaxBytes: 1 << 30, TenantHeader: "X-Scope-OrgID", OtherTenants: forward.SendOthers, Logger: slog.New(slog.DiscardHandler)}
}

func mustForward(t *testing.T, o forward.Options) *forward.Forwarder {
	t.Helper()
	f, err := forward.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// runUntil lets f send until done says that all has come.
func runUntil(t *testing.T, f *forward.Forwarder, done func() bool) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- f.Run(ctx) }()
	for end := time.Now().Add(30 * time.Second); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Error("not all has come after 30 s")
			break
		}
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

var itemStart = regexp.MustCompile(` (sample|histogram|exemplar)\(t=`)

// acceptedItems returns a line for each sample, histogram and exemplar of the series that the recorder has accepted.
func acceptedItems(c remotetest.Content) (lines []string) {
	for _, line := range c.Series {
		if parts := itemStart.Split(line, -1); parts[0] != "bad labels" {
			for _, item := range parts[1:] {
				lines = append(lines, parts[0]+" "+item)
			}
		}
	}
	return lines
}

// TestForward checks that after crashes and retryable errors, the receiver has what the store has.
func TestForward(t *testing.T) {
	rng := seed.Rand(t)
	there, here := &recorder{}, &recorder{}
	receiver := testHandler(t, testOptions(there))
	trouble := []int{503, 401, 429, 404, 500}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("X-Scope-OrgID"); got != string(series.DefaultTenant) {
			t.Errorf("tenant %q", got)
		}
		if len(trouble) > 0 {
			w.WriteHeader(trouble[0])
			trouble = trouble[1:]
			return
		}
		receiver.ServeHTTP(w, r)
	}))
	defer server.Close()
	o := forwardTo(t, server.URL, ", send_exemplars: true, send_native_histograms: true")
	var want, got remotetest.Content
	for range 3 { // The first two end as by kill -9: without a word.
		options := testOptions(nil)
		f := mustForward(t, o)
		options.Pipeline = pipeline.New(pipeline.Options{Store: here, Forward: func(tenant series.Tenant, b *series.Batch) {
			want.Series = append(want.Series, acceptedItems(remotetest.ContentOf(b))...)
			f.Forward(tenant, b)
		}})
		sender := testHandler(t, options)
		for range 20 {
			post(sender, typeOne, encode(t, randomOne(rng)))
		}
	}
	var stored []string
	for _, b := range here.batches {
		stored = append(stored, acceptedItems(b)...)
	}
	if diff := cmp.Diff(slices.Sorted(slices.Values(stored)), slices.Sorted(slices.Values(want.Series))); diff != "" {
		t.Errorf("(-stored +queued):\n%s", diff)
	}
	runUntil(t, mustForward(t, o), func() bool {
		there.mu.Lock()
		defer there.mu.Unlock()
		got = remotetest.Content{}
		for _, b := range there.batches {
			got.Series, got.Metadata = append(got.Series, acceptedItems(b)...), append(got.Metadata, b.Metadata...)
		}
		return len(got.Series) >= len(want.Series)
	})
	if diff := cmp.Diff(slices.Sorted(slices.Values(want.Series)), slices.Sorted(slices.Values(got.Series))); diff != "" || len(got.Metadata) == 0 || len(there.batches) > len(here.batches) {
		t.Errorf("%d of %d requests, metadata %v, series (-here +there):\n%s", len(there.batches), len(here.batches), got.Metadata, diff)
	}
}

// Samples that arrive newest first are forwarded oldest first, and a redirect to a login page is not an acknowledgement.
func TestForwardOrderAndRedirects(t *testing.T) {
	there := &sampleLog{}
	receiver := testHandler(t, testOptions(there))
	var received atomic.Bool
	redirects := []int{301, 302, 303}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/login":
		case len(redirects) > 0:
			status := redirects[0]
			redirects = redirects[1:]
			http.Redirect(w, r, "/login", status)
		default:
			receiver.ServeHTTP(w, r)
			received.Store(true)
		}
	}))
	defer server.Close()
	f := mustForward(t, forwardTo(t, server.URL, ""))
	a, b, at := series.AppendKeyLabel(nil, metricName, "a"), series.AppendKeyLabel(nil, metricName, "b"), now.UnixMilli()
	f.Forward(series.DefaultTenant, &series.Batch{
		Entries: []series.Entry{{Key: a, Samples: 2}, {Key: b, Samples: 1}, {Key: a, Samples: 1}},
		Samples: []series.Sample{{T: at + 3, V: 3}, {T: at + 1, V: 1}, {T: at, V: 9}, {T: at + 2, V: 2}},
	})
	runUntil(t, f, received.Load)
	wantLines(t, there.lines, `{__name__="a"} 1 1`, `{__name__="a"} 2 2`, `{__name__="a"} 3 3`, `{__name__="b"} 0 9`)
}

// The forwarder recognises the response to a partial write, and does not search for the rejected series.
func TestForwardPartialWrite(t *testing.T) {
	there := &recorder{before: func(b *series.Batch) (*series.Written, error) {
		return &series.Written{Samples: len(b.Samples) - 1, Rejected: []series.Rejection{{Reason: series.ReasonLimit, Count: 1}}}, nil
	}}
	receiver := testHandler(t, testOptions(there))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response := httptest.NewRecorder()
		receiver.ServeHTTP(response, r)
		maps.Copy(w.Header(), response.Header())
		w.WriteHeader(response.Code) // The message does not matter.
	}))
	defer server.Close()
	o, reg := forwardTo(t, server.URL, ""), prometheus.NewRegistry()
	o.Registerer, o.Receivers[0].QueueConfig.MaxSamplesPerSend = reg, 2000
	var sets []labels.Labels
	for i := range 2000 {
		sets = append(sets, labels.FromStrings(metricName, fmt.Sprint("m", i)))
	}
	f := mustForward(t, o)
	f.Forward("a", batchOf(sets...))
	var sent, rejected float64
	runUntil(t, f, func() bool {
		sent, rejected = counter(t, reg, "herringbone_forward_sent_samples_total", ""), counter(t, reg, "herringbone_forward_refused_samples_total", "")
		return sent+rejected == 2000
	})
	if rejected != 1 {
		t.Errorf("%v samples sent, %v rejected", sent, rejected)
	}
}
