package remote

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	promconfig "github.com/prometheus/prometheus/config"
	"go.yaml.in/yaml/v3"

	"herringbone/storage/seed"
	"herringbone/storage/series"
)

// forwardTo are options for one receiver, with more keys of its section.
func forwardTo(t *testing.T, url, more string) ForwardOptions {
	t.Helper()
	text := fmt.Sprintf("[{url: %q, name: other, queue_config: {batch_send_deadline: 1ms, min_backoff: 1ms, max_samples_per_send: 50}%s}]", url+"/api/v1/write", more)
	var list []*promconfig.RemoteWriteConfig
	if err := yaml.Unmarshal([]byte(text), &list); err != nil {
		t.Fatal(err)
	}
	if err := CheckReceivers(list); err != nil {
		t.Fatal(err)
	}
	return ForwardOptions{Receivers: list, Dir: t.TempDir(), MaxBytes: 1 << 30, TenantHeader: "X-Scope-OrgID", Logger: slog.New(slog.DiscardHandler)}
}

func mustForward(t *testing.T, o ForwardOptions) *Forwarder {
	t.Helper()
	f, err := OpenForwarder(o)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// runUntil lets f send until done says that all has come.
func runUntil(t *testing.T, f *Forwarder, done func() bool) {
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
func acceptedItems(c content) (lines []string) {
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
	var want, got content
	for range 3 { // The first two end as by kill -9: without a word.
		options := testOptions(nil)
		f := mustForward(t, o)
		options.Pipeline = NewPipeline(PipelineOptions{Store: here, Forward: func(tenant series.Tenant, b *series.Batch) {
			want.Series = append(want.Series, acceptedItems(contentOf(b))...)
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
		got = content{}
		for _, b := range there.batches {
			got.Series, got.Metadata = append(got.Series, acceptedItems(b)...), append(got.Metadata, b.Metadata...)
		}
		return len(got.Series) >= len(want.Series)
	})
	if diff := cmp.Diff(slices.Sorted(slices.Values(want.Series)), slices.Sorted(slices.Values(got.Series))); diff != "" || len(got.Metadata) == 0 || len(there.batches) > len(here.batches) {
		t.Errorf("%d of %d requests, metadata %v, series (-here +there):\n%s", len(there.batches), len(here.batches), got.Metadata, diff)
	}
}

// TestFullQueue: a receiver that is away for long loses the oldest samples, and the disk is not filled.
func TestFullQueue(t *testing.T) {
	var up atomic.Bool
	there := &recorder{}
	receiver := testHandler(t, testOptions(there))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !up.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		receiver.ServeHTTP(w, r)
	}))
	defer server.Close()
	o := forwardTo(t, server.URL, ", write_relabel_configs: [{action: labeldrop, regex: secret}]")
	reg, log := prometheus.NewRegistry(), &bytes.Buffer{}
	o.MaxBytes, o.Registerer, o.Logger = 1<<20, reg, slog.New(slog.NewTextHandler(log, nil))
	f := mustForward(t, o)
	sink := NewPipeline(PipelineOptions{Store: &recorder{}, Forward: f.Forward})
	rng := rand.New(rand.NewPCG(1, 1))
	runUntil(t, f, func() bool {
		for i := range 30 {
			random := make([]byte, 50_000)
			for j := range random {
				random[j] = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ+-"[rng.IntN(64)]
			}
			key := series.AppendKeyLabel(series.AppendKeyLabel(series.AppendKeyLabel(nil, "__name__", fmt.Sprintf("m%02d", i)), "a", string(random)), "secret", "x")
			if _, err := sink.Append(t.Context(), series.DefaultTenant, &series.Batch{Entries: []series.Entry{{Key: key, Samples: 1}}, Samples: []series.Sample{{T: 1, V: 1}}}); err != nil {
				t.Error(err)
			}
			if size := f.queues[0].bytes.Load(); size > o.MaxBytes+60_000 {
				t.Errorf("%d bytes wait", size)
			}
		}
		return true
	})
	up.Store(true)
	last := ""
	runUntil(t, f, func() bool {
		there.mu.Lock()
		defer there.mu.Unlock()
		if n := len(there.batches); n > 0 {
			all := there.batches[n-1].Series
			last = all[len(all)-1]
		}
		return strings.HasPrefix(last, `{__name__="m29"`)
	})
	if first := there.batches[0].Series[0]; strings.HasPrefix(first, `{__name__="m00"`) || strings.Contains(last, "secret") {
		t.Errorf("the oldest samples were not dropped, or rules not applied: %.30s", first)
	}
	if dropped := testutil.ToFloat64(f.queues[0].dropped); dropped < 500_000 || strings.Count(log.String(), "were dropped") != 1 {
		t.Errorf("%v bytes were dropped, log:\n%s", dropped, log)
	}
}

// Samples that arrive newest first are forwarded oldest first, and a redirect to a login page is not an acknowledgement.
func TestForwardOrderAndRedirects(t *testing.T) {
	there := &sampleLog{}
	receiver := testHandler(t, testOptions(there))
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
		}
	}))
	defer server.Close()
	f := mustForward(t, forwardTo(t, server.URL, ""))
	a, b, at := series.AppendKeyLabel(nil, metricName, "a"), series.AppendKeyLabel(nil, metricName, "b"), now.UnixMilli()
	f.Forward(series.DefaultTenant, &series.Batch{
		Entries: []series.Entry{{Key: a, Samples: 2}, {Key: b, Samples: 1}, {Key: a, Samples: 1}},
		Samples: []series.Sample{{T: at + 3, V: 3}, {T: at + 1, V: 1}, {T: at, V: 9}, {T: at + 2, V: 2}},
	})
	runUntil(t, f, func() bool { return testutil.ToFloat64(f.queues[0].sent) == 4 })
	wantLines(t, there.lines, `{__name__="a"} 1 1`, `{__name__="a"} 2 2`, `{__name__="a"} 3 3`, `{__name__="b"} 0 9`)
}

func TestSentMetadataIsBounded(t *testing.T) {
	var m sentMetadata
	list := make([]series.Metadata, maxSentMetadata+10)
	for i := range list {
		list[i].Metric = fmt.Sprint("m", i)
	}
	first := m.changed("a", list, time.Hour)
	list[0].Help = "changed"
	if again := m.changed("a", list, time.Hour); len(first) != len(list) || len(again) != 11 || len(m.known) != maxSentMetadata {
		t.Errorf("sent %d and then %d, remembered %d", len(first), len(again), len(m.known))
	}
}

type decliningMetadata struct{}

func (decliningMetadata) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	return series.Written{Samples: len(b.Samples), MetadataDeclined: true}, nil
}

func TestDeclinedMetadataIsNotForwarded(t *testing.T) {
	var samples, metadata int
	p := NewPipeline(PipelineOptions{Store: decliningMetadata{}, Forward: func(_ series.Tenant, b *series.Batch) {
		samples, metadata = len(b.Samples), len(b.Metadata)
	}})
	b := agedBatch(0, "m")
	b.Metadata = []series.Metadata{{Metric: "m", Type: "gauge"}}
	if _, err := p.Append(t.Context(), "a", b); err != nil || samples != 1 || metadata != 0 || len(b.Metadata) != 1 {
		t.Errorf("forwarded %d samples and %d of %d metadata entries: %v", samples, metadata, len(b.Metadata), err)
	}
}
