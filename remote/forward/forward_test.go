package forward

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	promconfig "github.com/prometheus/prometheus/config"
	"go.yaml.in/yaml/v3"

	"herringbone/remote/pipeline"
	"herringbone/storage/series"
)

// forwardTo are options for one receiver, with more keys of its section.
func forwardTo(t *testing.T, url, more string) Options {
	t.Helper()
	text := fmt.Sprintf("[{url: %q, name: other, queue_config: {batch_send_deadline: 1ms, min_backoff: 1ms, max_samples_per_send: 50}%s}]", url+"/api/v1/write", more)
	var list []*promconfig.RemoteWriteConfig
	if err := yaml.Unmarshal([]byte(text), &list); err != nil {
		t.Fatal(err)
	}
	if err := CheckReceivers(list); err != nil {
		t.Fatal(err)
	}
	return Options{Receivers: list, Dir: t.TempDir(), MaxBytes: 1 << 30, TenantHeader: "X-Scope-OrgID", OtherTenants: SendOthers, Logger: slog.New(slog.DiscardHandler)}
}

func mustForward(t *testing.T, o Options) *Forwarder {
	t.Helper()
	f, err := Open(o)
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

// TestFullQueue: a receiver that is away for long loses the oldest samples, and the disk is not filled.
func TestFullQueue(t *testing.T) {
	var up atomic.Bool
	there := &fakeReceiver{status: func(string, int64) int {
		if !up.Load() {
			return http.StatusServiceUnavailable
		}
		return 0
	}}
	o := forwardTo(t, noAddress, ", write_relabel_configs: [{action: labeldrop, regex: secret}]")
	reg, log := prometheus.NewRegistry(), &bytes.Buffer{}
	o.MaxBytes, o.Registerer, o.Logger = 1<<20, reg, slog.New(slog.NewTextHandler(log, nil))
	f := mustForward(t, o)
	f.queues[0].client.Client.Transport.(*transport).next = there
	rng := rand.New(rand.NewPCG(1, 1))
	runUntil(t, f, func() bool {
		for i := range 30 {
			random := make([]byte, 50_000)
			for j := range random {
				random[j] = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ+-"[rng.IntN(64)]
			}
			key := series.AppendKeyLabel(series.AppendKeyLabel(series.AppendKeyLabel(nil, "__name__", fmt.Sprintf("m%02d", i)), "a", string(random)), "secret", "x")
			f.Forward(series.DefaultTenant, &series.Batch{Entries: []series.Entry{{Key: key, Samples: 1}}, Samples: []series.Sample{{T: 1, V: 1}}})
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
		if n := len(there.lines); n > 0 {
			last = there.lines[n-1]
		}
		return strings.HasPrefix(last, "default __name__=m29")
	})
	if first := there.lines[0]; strings.HasPrefix(first, "default __name__=m00") || strings.Contains(last, "secret") {
		t.Errorf("the oldest samples were not dropped, or rules not applied: %.30s", first)
	}
	if dropped := testutil.ToFloat64(f.queues[0].dropped); dropped < 500_000 || strings.Count(log.String(), "were dropped") != 1 {
		t.Errorf("%v bytes were dropped, log:\n%s", dropped, log)
	}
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
	p := pipeline.New(pipeline.Options{Store: decliningMetadata{}, Forward: func(_ series.Tenant, b *series.Batch) {
		samples, metadata = len(b.Samples), len(b.Metadata)
	}})
	b := agedBatch(0, "m")
	b.Metadata = []series.Metadata{{Metric: "m", Type: "gauge"}}
	if _, err := p.Append(t.Context(), "a", b); err != nil || samples != 1 || metadata != 0 || len(b.Metadata) != 1 {
		t.Errorf("forwarded %d samples and %d of %d metadata entries: %v", samples, metadata, len(b.Metadata), err)
	}
}
