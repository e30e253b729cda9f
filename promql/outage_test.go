package promql

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"herringbone/internal/work"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// stalledSource fails every read after a minute, or when the caller's deadline ends.
type stalledSource struct {
	series.Source
	series.Changes
}

const stalledPeer = "replica n2 did not respond"

func (stalledSource) wait(ctx context.Context) error {
	_ = work.Sleep(ctx, time.Minute) // The error is the same for both deadlines.
	return series.Errorf(series.ErrOverload, "%s: %w", stalledPeer, context.DeadlineExceeded)
}

func (s stalledSource) Select(ctx context.Context, _ series.Tenant, _ series.Query) (series.Set, error) {
	return nil, s.wait(ctx)
}

func (s stalledSource) LabelNames(ctx context.Context, _ series.Tenant, _ series.Query) ([]string, error) {
	return nil, s.wait(ctx)
}

func (s stalledSource) LabelValues(ctx context.Context, _ series.Tenant, _ string, _ series.Query) ([]string, error) {
	return nil, s.wait(ctx)
}

func (s stalledSource) SelectExemplars(ctx context.Context, _ series.Tenant, _, _ int64, _ ...[]*labels.Matcher) ([]series.ExemplarSeries, error) {
	return nil, s.wait(ctx)
}

func (s stalledSource) Metadata(ctx context.Context, _ series.Tenant, _ string, _ int) ([]series.Metadata, error) {
	return nil, s.wait(ctx)
}

func (s stalledSource) VersionOf(ctx context.Context, _ series.Tenant) (series.Version, error) {
	return series.Version{}, s.wait(ctx)
}

func TestOutageIsNamedOnEveryReadPath(t *testing.T) {
	deadlines := map[string]func(*Options){
		"internal deadline": func(*Options) {},
		"query timeout":     func(o *Options) { o.Timeout = time.Second },
		"tenant limit": func(o *Options) {
			o.Limits = limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &limits.Limits{TimePerQuery: time.Second} }})
		},
	}
	reads := map[string]func(http.Handler) *httptest.ResponseRecorder{}
	for _, kind := range []prompb.ReadRequest_ResponseType{prompb.ReadRequest_SAMPLES, prompb.ReadRequest_STREAMED_XOR_CHUNKS} {
		reads[kind.String()] = func(h http.Handler) *httptest.ResponseRecorder { return readRequest(t, h, kind) }
	}
	for _, target := range []string{
		"/api/v1/query?query=up", "/api/v1/query?query=sum(rate(a[5m]))/on(job)b", "/api/v1/query?query=up&stats=all",
		"/api/v1/query_range?query=up&start=0&end=600&step=15", "/api/v1/query_exemplars?query=up",
		"/api/v1/series?match[]=up", "/api/v1/labels", "/api/v1/label/job/values", "/api/v1/metadata",
		"/api/v1/export?match[]=up", "/api/v1/status/tsdb", "/api/v1/cardinality/label_names", "/federate?match[]=up",
	} {
		reads[target] = func(h http.Handler) *httptest.ResponseRecorder { return get(h, target) }
	}
	synctest.Test(t, func(t *testing.T) {
		for deadline, configure := range deadlines {
			var log strings.Builder
			h := testAPI(t, stalledSource{}, func(o *Options) {
				o.Changes, o.Tracker = stalledSource{}, queries.NewTracker()
				o.Tracker.Log = queries.NewLog(slog.New(slog.NewTextHandler(&log, nil)))
				o.Tracker.Log.SetThreshold(time.Millisecond)
				configure(o)
			}).Handler()
			for name, read := range reads {
				log.Reset()
				time.Sleep(10 * time.Second) // The log is rate-limited.
				w := read(h)
				if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), stalledPeer) {
					t.Errorf("%s, %s: %d %s", deadline, name, w.Code, w.Body)
				}
				if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "dependency is unavailable") {
					t.Errorf("%s, %s: the server log has %q", deadline, name, text)
				}
			}
		}
	})
}

// waitingSource waits for a healthy dependency until the caller's deadline ends.
type waitingSource struct{ stalledSource }

func (waitingSource) Select(ctx context.Context, _ series.Tenant, _ series.Query) (series.Set, error) {
	<-ctx.Done()
	return nil, status.WaitEnded(ctx, "replica n2")
}

func TestOwnTimeoutNamesTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := testAPI(t, waitingSource{}, func(o *Options) {
			o.Limits = limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &limits.Limits{TimePerQuery: 2 * time.Second} }})
		}).Handler()
		for timeout, want := range map[string]string{"1s": `"errorType":"timeout"`, "3s": "time_per_query"} {
			body := get(h, "/api/v1/query?query=up&timeout="+timeout).Body.String()
			if !strings.Contains(body, want) || !strings.Contains(body, "waiting for replica n2") {
				t.Errorf("timeout=%s: got %s, want %s and the replica's name", timeout, body, want)
			}
		}
	})
}
