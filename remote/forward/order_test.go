package forward

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/prompb"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// Within a request, the timestamps of each series ascend, whatever the order of labels, sample types and writes.
func TestForwardedRequestsAscend(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		body, _ = snappy.Decode(nil, body)
		var request prompb.WriteRequest
		if err := request.Unmarshal(body); err != nil {
			t.Error(err)
		}
		newest := map[string]int64{}
		for _, ts := range request.Timeseries {
			name := fmt.Sprint(ts.Labels)
			see := func(at int64) {
				if at <= newest[name] {
					t.Errorf("%s: %d follows %d", name, at, newest[name])
				}
				newest[name] = at
			}
			for _, s := range ts.Samples {
				see(s.Timestamp)
			}
			for _, h := range ts.Histograms {
				see(h.Timestamp)
			}
		}
	}))
	defer server.Close()
	f := mustForward(t, forwardTo(t, server.URL, ", send_native_histograms: true, write_relabel_configs: [{action: labeldrop, regex: pod}]"))
	rng, total := seed.Rand(t), 0
	for range 60 {
		b := &series.Batch{}
		for _, at := range rng.Perm(12)[:1+rng.IntN(12)] {
			e, pairs := series.Entry{}, [][2]string{{metricName, "m"}, {"a", fmt.Sprint(rng.IntN(2))}, {"pod", fmt.Sprint(rng.IntN(2))}}
			for _, i := range rng.Perm(len(pairs)) {
				e.Key = series.AppendKeyLabel(e.Key, pairs[i][0], pairs[i][1])
			}
			if rng.IntN(2) == 0 {
				e.Samples, b.Samples = 1, append(b.Samples, series.Sample{T: int64(1 + at), V: float64(total)})
			} else {
				e.Histograms, b.Histograms = 1, append(b.Histograms, series.Histogram{T: int64(1 + at), H: &histogram.Histogram{Sum: float64(total)}})
			}
			b.Entries, total = append(b.Entries, e), total+1
		}
		before := slices.Clone(b.Samples)
		if f.Forward("a", b); !slices.Equal(before, b.Samples) {
			t.Fatal("Forward modified the batch")
		}
	}
	runUntil(t, f, func() bool { return testutil.ToFloat64(f.queues[0].sent) == float64(total) })
}

func TestForwardJoinsWritesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &fakeReceiver{}
		f := startForwarder(t, forwardTo(t, noAddress, ""), to)
		f.Forward("a", agedBatch(time.Minute, "m"))
		f.Forward("a", agedBatch(time.Hour, "other"))
		f.Forward("a", agedBatch(0, "m"))
		if got, requests := to.after(3 * time.Second); len(got) != 3 || requests != 1 {
			t.Errorf("%d requests: %v", requests, got)
		}
	})
}

func TestForwardJoinsExactRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &fakeReceiver{}
		f := startForwarder(t, forwardTo(t, noAddress, ""), to)
		b := agedBatch(0, "target_info")
		for range 3 {
			f.Forward("a", b)
		}
		b.Samples[0].V++ // An overwrite needs its own request.
		f.Forward("a", b)
		if got, requests := to.after(3 * time.Second); requests != 2 {
			t.Errorf("%d requests: %v", requests, got)
		}
	})
}

// Queued samples keep their tenant and their order.
func TestForwardAfterTenancyIsTurnedOff(t *testing.T) {
	for headers, name := range map[string]string{"": "", ", headers: {x-scope-orgid: copied}": "copied"} {
		synctest.Test(t, func(t *testing.T) {
			o := forwardTo(t, noAddress, headers)
			before := mustForward(t, o)
			before.Forward("a", agedBatch(0, "m"))
			before.Forward(series.DefaultTenant, agedBatch(0, "old"))
			until := time.Now().Add(10 * time.Second)
			to := &fakeReceiver{status: func(line string, _ int64) int {
				if line == name+" __name__=old" && time.Now().Before(until) {
					return http.StatusServiceUnavailable
				}
				return 0
			}}
			o.SingleTenant = true
			f := startForwarder(t, o, to)
			to.after(time.Second)
			f.Forward(series.DefaultTenant, agedBatch(0, "new"))
			got, _ := to.after(time.Minute)
			wantLines(t, got, "a __name__=m", name+" __name__=old", name+" __name__=new")
		})
	}
}

// The labels of a series are not repeated without limit, and records do not pile up in memory.
func TestForwardEncodingIsBounded(t *testing.T) {
	const n = 1000
	rng, value := seed.Rand(t), make([]byte, 32<<10)
	for i := range value {
		value[i] = byte('a' + rng.IntN(26))
	}
	key := series.AppendKeyLabel(series.AppendKeyLabel(nil, metricName, "m"), "a", string(value))
	b := &series.Batch{Entries: []series.Entry{{Key: key, Samples: n, Histograms: n}}}
	for i := range int64(n) {
		b.Samples = append(b.Samples, series.Sample{T: 2 * i})
		b.Histograms = append(b.Histograms, series.Histogram{T: 2*i + 1, H: &histogram.Histogram{}})
	}
	for _, tt := range []struct {
		histograms                    bool
		perRecord, samples, mostBytes int
	}{
		{false, 2000, n, 2 * len(key)},
		{true, 2000, 2 * n, 2 * maxRequestBytes},
		{false, 2, n, n * len(key)},
	} {
		to := mustForward(t, forwardTo(t, noAddress, "")).queues[0].endpoint
		to.histograms, to.maxSamples = tt.histograms, tt.perRecord
		samples, size := 0, 0
		to.encode("a", b, func(records [][]byte) {
			if held := len(slices.Concat(records...)); held > 2*maxRequestBytes {
				t.Errorf("%+v: %d bytes of records in memory", tt, held)
			}
			for _, record := range records {
				_, p, err := decodeRecord(record)
				slots := p.appendSlots(nil)
				if err != nil || !slices.IsSortedFunc(slots, func(a, b queuedSample) int { return int(a.t - b.t) }) {
					t.Errorf("%+v: a record is corrupt or out of order: %v", tt, err)
				}
				samples, size = samples+len(slots), size+len(p.body)
			}
		})
		if samples != tt.samples || size > tt.mostBytes {
			t.Errorf("%+v: %d samples in %d bytes", tt, samples, size)
		}
	}
}
