package forward

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang/snappy"
	"github.com/oklog/ulid/v2"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/prompb"

	"herringbone/internal/fsys"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// fakeReceiver lists the samples that it accepts as "tenant label=value ...". Like Prometheus, it stores all of a
// request or nothing.
type fakeReceiver struct {
	// status returns the status for a sample, or 0 to accept it. It is called with mu held.
	status     func(line string, t int64) int
	retryAfter string
	latency    time.Duration

	mu       sync.Mutex
	lines    []string
	requests int
}

func (f *fakeReceiver) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err == nil {
		body, err = snappy.Decode(nil, body)
	}
	var request prompb.WriteRequest
	if err == nil {
		err = request.Unmarshal(body)
	}
	if err != nil {
		return nil, err
	}
	time.Sleep(f.latency)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests++
	w := httptest.NewRecorder()
	var lines []string
	for _, ts := range request.Timeseries {
		line := r.Header.Get("X-Scope-OrgID")
		for _, l := range ts.Labels {
			line += " " + l.Name + "=" + l.Value
		}
		for _, s := range ts.Samples {
			if lines = append(lines, line); f.status != nil && f.status(line, s.Timestamp) != 0 {
				w.Header().Set("Retry-After", f.retryAfter)
				w.WriteHeader(f.status(line, s.Timestamp))
				return w.Result(), nil
			}
		}
	}
	f.lines = append(f.lines, lines...)
	return w.Result(), nil
}

// after lets the fake clock advance, and returns the accepted samples and the number of requests.
func (f *fakeReceiver) after(d time.Duration) ([]string, int) {
	time.Sleep(d)
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.lines), f.requests
}

// startForwarder runs a forwarder until the test ends. It must be called in a synctest bubble.
func startForwarder(t *testing.T, o Options, to *fakeReceiver) *Forwarder {
	t.Helper()
	o.Receivers[0].QueueConfig.BatchSendDeadline = model.Duration(time.Second)
	f := mustForward(t, o)
	f.queues[0].client.Client.Transport.(*transport).next = to
	done := make(chan error)
	go func() { done <- f.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return f
}

const noAddress = "http://127.0.0.1:0" // fakeReceiver replaces the network.

// agedBatch has one sample of this age for each metric.
func agedBatch(age time.Duration, metrics ...string) *series.Batch {
	b := &series.Batch{}
	for _, name := range metrics {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKeyLabel(nil, metricName, name), Samples: 1})
		b.Samples = append(b.Samples, series.Sample{T: time.Now().Add(-age).UnixMilli(), V: 1})
	}
	return b
}

func metricNames(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint(prefix, i))
	}
	return names
}

func TestForwardSortsLabelsAndExcludesImports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to, o := &fakeReceiver{}, forwardTo(t, noAddress, "")
		o.ExcludeImports = true
		f := startForwarder(t, o, to)
		live, imported := agedBatch(0, "m"), agedBatch(0, "imported")
		live.Entries[0].Key = series.AppendKeyLabel(series.AppendKeyLabel(live.Entries[0].Key, "host", "a"), "db", "x")
		imported.Origin = series.OriginImport
		f.Forward("a", imported)
		f.Forward("a", live)
		got, _ := to.after(3 * time.Second)
		wantLines(t, got, "a __name__=m db=x host=a")
	})
}

func TestForwardIsolatesRejectedSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &fakeReceiver{status: func(line string, at int64) int {
			if strings.Contains(line, "bad") || time.Since(time.UnixMilli(at)) > time.Hour {
				return http.StatusBadRequest
			}
			return 0
		}}
		o := forwardTo(t, noAddress, "")
		o.Receivers[0].QueueConfig.MaxSamplesPerSend = 2000
		f := startForwarder(t, o, to)
		f.Forward("a", agedBatch(0, metricNames("first", 10)...))
		f.Forward("a", agedBatch(24*time.Hour, "late"))
		mixed := agedBatch(0, metricNames("mixed", 30)...)
		mixed.Samples[7].T, mixed.Entries[20] = 0, agedBatch(0, "bad").Entries[0]
		f.Forward("a", mixed)
		got, _ := to.after(3 * time.Second)
		q := f.queues[0]
		if sent, rejected := testutil.ToFloat64(q.sent), testutil.ToFloat64(q.rejected); len(got) != 38 || sent != 38 || rejected != 3 {
			t.Errorf("%v sent, %v rejected, received %v", sent, rejected, got)
		}

		// A write that is rejected entirely must not cost a request per sample.
		f.Forward("a", agedBatch(0, metricNames("bad", 5000)...))
		f.Forward("a", agedBatch(0, "last"))
		if got, requests := to.after(3 * time.Second); len(got) != 39 || requests > 1000 || testutil.ToFloat64(q.rejected) != 5003 {
			t.Errorf("%d samples received in %d requests, %v rejected", len(got), requests, testutil.ToFloat64(q.rejected))
		}

		// However many rejected samples are scattered through a write, the others arrive.
		names := metricNames("scattered", 2000)
		for i := 0; i < len(names); i += 20 {
			names[i] += "bad"
		}
		f.Forward("a", agedBatch(0, names...))
		if got, _ := to.after(3 * time.Second); len(got) != 39+1900 {
			t.Errorf("%d of 1900 valid samples arrived", len(got)-39)
		}
	})
}

func TestForwardThrottledTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		until := time.Now().Add(10 * time.Second)
		to := &fakeReceiver{retryAfter: "30", status: func(line string, _ int64) int {
			if strings.HasPrefix(line, "a ") && time.Now().Before(until) {
				return http.StatusTooManyRequests
			}
			return 0
		}}
		f := startForwarder(t, forwardTo(t, noAddress, ""), to)
		f.Forward("a", agedBatch(0, "m"))
		to.after(3 * time.Second)
		f.Forward("b", agedBatch(0, "m"))
		got, requests := to.after(25 * time.Second)
		if wantLines(t, got, "b __name__=m"); requests != 2 {
			t.Errorf("%d requests before Retry-After has passed", requests)
		}
		got, _ = to.after(5 * time.Second)
		wantLines(t, got, "b __name__=m", "a __name__=m")
	})
}

func TestConfiguredTenantHeaderDoesNotMergeTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &fakeReceiver{}
		f := startForwarder(t, forwardTo(t, noAddress, ", headers: {x-scope-orgid: copied}"), to)
		f.Forward(series.DefaultTenant, agedBatch(0, "m"))
		to.after(time.Second)
		f.Forward("a", agedBatch(0, "m"))
		got, _ := to.after(time.Second)
		wantLines(t, got, "copied __name__=m", "a __name__=m")
	})
}

func TestParseRetryAfter(t *testing.T) {
	now := time.Unix(1_700_000_000, 0).UTC()
	for header, want := range map[string]time.Duration{
		"": 0, "soon": 0, "-1": 0, "7": 7 * time.Second, "999999": maxRetryAfter,
		now.Add(time.Minute).Format(http.TimeFormat): time.Minute, now.Add(-time.Minute).Format(http.TimeFormat): 0,
	} {
		if got := parseRetryAfter(header, now); got != want {
			t.Errorf("%q: %v, want %v", header, got, want)
		}
	}
}

func TestFullQueueDropsLargestTenant(t *testing.T) {
	o := forwardTo(t, noAddress, "")
	o.MaxBytes = 20_000
	f := mustForward(t, o)
	f.Forward("small", agedBatch(0, "m"))
	q := f.queues[0]
	small := q.bytes.Load()
	for range 10 {
		f.Forward("large", agedBatch(0, metricNames("m", 1000)...))
	}
	if q.laneOf("small").bytes.Load() != small || q.bytes.Load() > o.MaxBytes || testutil.ToFloat64(q.dropped) == 0 {
		t.Errorf("%d of %d bytes belong to the small tenant, which had %d", q.laneOf("small").bytes.Load(), q.bytes.Load(), small)
	}
}

func TestForwardSampleAgeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		until := time.Now().Add(2 * time.Minute)
		to := &fakeReceiver{status: func(string, int64) int {
			if time.Now().Before(until) {
				return http.StatusServiceUnavailable
			}
			return 0
		}}
		o := forwardTo(t, noAddress, "")
		o.Receivers[0].QueueConfig.SampleAgeLimit = model.Duration(time.Hour)
		f := startForwarder(t, o, to)
		b := agedBatch(0, "too_old", "expires_in_queue", "fresh")
		b.Samples[0].T, b.Samples[1].T = 0, time.Now().Add(-59*time.Minute).UnixMilli()
		f.Forward("a", b)
		got, _ := to.after(3 * time.Minute)
		if wantLines(t, got, "a __name__=fresh"); testutil.ToFloat64(f.queues[0].expired) != 2 {
			t.Errorf("%v samples expired", testutil.ToFloat64(f.queues[0].expired))
		}
	})
}

// writeVersion1Queue writes one segment as release 0.3.0 did, with a record for each "tenant/metric", and returns its path.
func writeVersion1Queue(t *testing.T, o Options, writes ...string) string {
	t.Helper()
	dir := filepath.Join(o.Dir, "other.queue")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	s, err := wal.Create(fsys.OS, dir, 7)
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range writes {
		record := []byte("not a record")
		if tenant, name, ok := strings.Cut(w, "/"); ok {
			ts := prompb.TimeSeries{Labels: []prompb.Label{{Name: metricName, Value: name}}, Samples: []prompb.Sample{{Timestamp: 1}}}
			record = slices.Concat([]byte{byte(len(tenant))}, []byte(tenant), []byte{1}, snappy.Encode(nil, appendMessage(nil, 1, &ts)))
		}
		if _, err := s.Enqueue(record); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, wal.Name(7))
}

func TestForwardVersion1Queue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := forwardTo(t, noAddress, "")
		writeVersion1Queue(t, o, "throttled/m", "b/first", "b/second")
		to := &fakeReceiver{retryAfter: "60", status: func(line string, _ int64) int {
			if strings.HasPrefix(line, "throttled") {
				return http.StatusTooManyRequests
			}
			return 0
		}}
		startForwarder(t, o, to).Forward("b", agedBatch(0, "new"))
		got, _ := to.after(3 * time.Second)
		wantLines(t, got, "b __name__=first", "b __name__=second", "b __name__=new")
	})
}

// Multi-tenancy can be enabled while the forwarder runs.
func TestSingleTenantForwarderKeepsLaterTenantsApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to, o := &fakeReceiver{}, forwardTo(t, noAddress, "")
		o.SingleTenant = true
		f := startForwarder(t, o, to)
		f.Forward("default", agedBatch(0, "first"))
		got, _ := to.after(10 * time.Second)
		wantLines(t, got, " __name__=first")
		f.Forward("b", agedBatch(0, "second"))
		if got, _ = to.after(10 * time.Second); len(got) == 0 || got[len(got)-1] != "b __name__=second" {
			t.Errorf("received %q", got)
		}
	})
}

func TestForwardCountsCorruptRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to, o := &fakeReceiver{}, forwardTo(t, noAddress, "")
		o.TenantHeader = ""
		name := writeVersion1Queue(t, o, "default/first", "garbage", "default/flipped", "default/last")
		content, err := os.ReadFile(name)
		if err == nil {
			err = os.WriteFile(name, bytes.Replace(content, []byte("flipped"), []byte("FLIPPED"), 1), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		q := startForwarder(t, o, to).queues[0]
		got, _ := to.after(3 * time.Second)
		wantLines(t, got, " __name__=first", " __name__=last")
		if dropped := testutil.ToFloat64(q.dropped); dropped <= float64(len("not a record")) || q.bytes.Load() != 0 {
			t.Errorf("%v bytes dropped, %d left", dropped, q.bytes.Load())
		}
	})
}

func TestForwardUnknownQueueVersion(t *testing.T) {
	o := forwardTo(t, noAddress, "")
	q := mustForward(t, o).queues[0]
	if err := os.WriteFile(filepath.Join(q.dir, queueVersionFile), []byte("3\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(o); err == nil || !strings.Contains(err.Error(), `format version "3"`) {
		t.Errorf("error: %v", err)
	}
}

func TestForwardWarnings(t *testing.T) {
	for settings, want := range map[string]string{
		"":                              "",
		", headers: {x-scope-orgid: a}": "applies only to the default tenant",
		", failed_request_logging: true, metadata_config: {max_samples_per_send: 5}": "failed_request_logging, metadata_config.max_samples_per_send",
	} {
		var log bytes.Buffer
		o := forwardTo(t, noAddress, settings)
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		if mustForward(t, o); !strings.Contains(log.String(), want) || want == "" && log.Len() > 0 {
			t.Errorf("%q: logged %q", settings, log.String())
		}
	}
}

func TestForwardSplitsUntilSmallEnough(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to, request, samples := &fakeReceiver{}, 0, 0
		to.status = func(line string, _ int64) int {
			if request != to.requests {
				request, samples = to.requests, 0
			}
			if samples++; samples > 10 || strings.Contains(line, "huge") {
				return http.StatusRequestEntityTooLarge
			}
			return 0
		}
		o := forwardTo(t, noAddress, "")
		o.Receivers[0].QueueConfig.MaxSamplesPerSend = 2000
		f := startForwarder(t, o, to)
		f.Forward("a", agedBatch(0, append(metricNames("huge", 100), metricNames("m", 1900)...)...))
		if got, _ := to.after(3 * time.Second); len(got) != 1900 || testutil.ToFloat64(f.queues[0].rejected) != 100 {
			t.Errorf("%d of 1900 samples arrived, %v rejected", len(got), testutil.ToFloat64(f.queues[0].rejected))
		}
	})
}

func TestForwardRetriesProxyErrorsAndRedirects(t *testing.T) {
	for _, status := range []int{300, 304, 305, 307, 308, 407} { // Without a Location header.
		synctest.Test(t, func(t *testing.T) {
			to := &fakeReceiver{}
			to.status = func(string, int64) int {
				if to.requests < 3 {
					return status
				}
				return 0
			}
			startForwarder(t, forwardTo(t, noAddress, ""), to).Forward("a", agedBatch(0, "m"))
			if got, _ := to.after(3 * time.Second); len(got) != 1 {
				t.Errorf("status %d: received %v", status, got)
			}
		})
	}
}

func TestForwardRelabelHugeLabel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &fakeReceiver{}
		f := startForwarder(t, forwardTo(t, noAddress, ", write_relabel_configs: "+joinRule), to)
		b := agedBatch(0, "huge", "ok")
		b.Entries[0].Key = series.AppendKeyLabel(b.Entries[0].Key, "a", strings.Repeat("x", 1<<20))
		f.Forward("a", b)
		got, _ := to.after(3 * time.Second)
		if wantLines(t, got, "a __name__=ok"); testutil.ToFloat64(f.queues[0].rejected) != 1 {
			t.Error("the sample was not counted as rejected")
		}
	})
}

func TestSplitMetadataAndExemplars(t *testing.T) {
	var metadata, manySeries prompb.WriteRequest
	one := prompb.TimeSeries{Labels: []prompb.Label{{Name: "__name__", Value: "m"}}}
	for i := range 7 {
		name, x := fmt.Sprint("m", i), prompb.Exemplar{Value: 1, Timestamp: int64(i)}
		metadata.Metadata = append(metadata.Metadata, prompb.MetricMetadata{MetricFamilyName: name})
		manySeries.Timeseries = append(manySeries.Timeseries, prompb.TimeSeries{
			Labels: []prompb.Label{{Name: "__name__", Value: name}}, Exemplars: []prompb.Exemplar{x},
		})
		one.Exemplars = append(one.Exemplars, x)
	}
	withSample := one
	withSample.Samples, withSample.Exemplars = []prompb.Sample{{Value: 1}}, one.Exemplars[1:]
	for name, r := range map[string]prompb.WriteRequest{
		"metadata":                 metadata,
		"exemplars of many series": manySeries,
		"exemplars of one series":  {Timeseries: []prompb.TimeSeries{one}},
		"exemplars and a sample":   {Timeseries: []prompb.TimeSeries{withSample}},
	} {
		body, err := r.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		parts := map[string]int{}
		for queue := []payload{{body: body}}; len(queue) > 0; queue = queue[1:] {
			if halves := queue[0].split(); halves != nil {
				queue = append(queue, halves...)
			} else {
				parts[string(queue[0].body)]++
			}
		}
		if len(parts) != 7 || parts[""] > 0 {
			t.Errorf("%s: split into %d distinct parts (%d empty), want 7", name, len(parts), parts[""])
		}
	}
}

func TestDeletedTenantIsNotForwarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &fakeReceiver{status: func(string, int64) int { return http.StatusServiceUnavailable }}
		f := startForwarder(t, forwardTo(t, noAddress, ""), to)
		f.Forward("a", agedBatch(0, "being_sent"))
		f.Forward("b", agedBatch(0, "other"))
		to.after(5 * time.Second)
		f.Forward("a", agedBatch(0, "waiting"))
		if err := errors.Join(f.Discard("a"), f.Discard("unknown")); err != nil {
			t.Fatal(err)
		}
		f.Forward("a", agedBatch(0, "new_owner"))
		to.mu.Lock()
		to.status = nil
		to.mu.Unlock()
		lines, _ := to.after(time.Minute)
		slices.Sort(lines)
		if got := strings.Join(lines, ", "); got != "a __name__=new_owner, b __name__=other" || f.queues[0].bytes.Load() != 0 {
			t.Errorf("delivered %s; %d bytes are queued", got, f.queues[0].bytes.Load())
		}
	})
}

// A node that has missed a deletion keeps the segments that it has opened since, and counts a mixed one as lost.
func TestMissedDeletionSparesTheNextOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &fakeReceiver{status: func(string, int64) int { return http.StatusServiceUnavailable }}
		f := startForwarder(t, forwardTo(t, noAddress, ""), to)
		f.Forward("a", agedBatch(0, "old_owner"))
		f.Forward("mixed", agedBatch(0, "old_owner"))
		to.after(time.Minute)
		f.Forward("mixed", agedBatch(0, "old_owner"))
		id := ulid.Make().String()
		to.after(time.Second)
		f.Forward("a", agedBatch(0, "new_owner"))
		f.Forward("mixed", agedBatch(0, "new_owner"))
		for _, deletions := range []series.Deletions{{"a": id}, {"a": id, "mixed": id}} {
			if err := f.DiscardDeleted(deletions); err != nil {
				t.Fatal(err)
			}
			if lost := testutil.ToFloat64(f.queues[0].dropped); lost > 0 != (len(deletions) == 2) {
				t.Errorf("%v: %v bytes count as lost", deletions, lost)
			}
		}
		to.mu.Lock()
		to.status = nil
		to.mu.Unlock()
		if lines, _ := to.after(time.Minute); strings.Join(lines, ", ") != "a __name__=new_owner" {
			t.Errorf("delivered %v", lines)
		}
	})
}

const metricName = "__name__"

func wantLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("stored:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// joinRule makes a label that is 17 times as long as the label a.
var joinRule = "[{source_labels: [a" + strings.Repeat(", a", 16) + "], separator: '', target_label: joined}]"
