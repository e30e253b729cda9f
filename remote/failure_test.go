package remote

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/prompb"
	"go.opentelemetry.io/collector/pdata/pmetric"

	"herringbone/remote/election"
	"herringbone/storage/series"
)

// A failed write may have been stored. Its deltas count exactly once, whether it is retried early, late or never.
func TestOTLPDeltasOfFailedWrites(t *testing.T) {
	store := &sampleLog{}
	o := testOptions(store)
	o.OTLP.ConvertDelta = true
	h := testHandler(t, o)
	delta := func(second time.Duration, v float64) pmetric.Metrics {
		r := newOTLPRequest()
		addPoint(r.deltas("a"), second*time.Second, v)
		return r.Metrics
	}
	export(t, h, delta(1, 1000), 0, "")
	store.err = series.ErrOverload
	for _, md := range []pmetric.Metrics{delta(2, 10), delta(2, 10), delta(3, 5), delta(4, 2)} {
		wantStatus(t, "failing store", sendTo(h, otlpPath, mediaType, "", marshalOTLP(t, md, mediaType)).Code, 503)
	}
	store.err = nil
	export(t, h, delta(4, 2), 0, "")
	export(t, h, delta(5, 1), 0, "")
	export(t, h, delta(2, 10), 0, "")
	export(t, h, delta(2, 10), 1, "duplicate")
	wantLines(t, store.lines, `{__name__="a"} 1000 1000`, `{__name__="a"} 4000 1017`, `{__name__="a"} 5000 1018`, `{__name__="a"} 2000 1010`)
	if h.forgetTenant(series.DefaultTenant); h.deltas.bytes != 0 {
		t.Errorf("%d bytes are left after deleting the tenant", h.deltas.bytes)
	}
}

// The standby keeps its samples, and then takes over, while all samples of the elected replica are rejected.
func TestPairElectedReplicaRejected(t *testing.T) {
	for _, nodes := range []string{"one node", "two nodes"} {
		t.Run(nodes, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBallot()
				first := newPairNode(t, b)
				second := first
				if nodes == "two nodes" {
					second = newPairNode(t, b)
				}
				sendRejected := func() {
					accept := first.stored.before
					first.stored.before = func(b *series.Batch) (*series.Written, error) {
						return &series.Written{Rejected: []series.Rejection{{Reason: series.ReasonLimit, Count: 1}}, RejectedKeys: []uint64{series.HashKey(b.Entries[0].Key)}}, nil
					}
					wantStatus(t, "rejected", first.send(t, "eu", "a"), 400)
					first.stored.before = accept
				}
				sendRejected()
				for range 60 { // One rejected write does not cost the election.
					wantStatus(t, "elected", first.send(t, "eu", "a"), 204)
					wantStatus(t, "standby", second.send(t, "eu", "b"), 202)
					time.Sleep(time.Second)
				}
				statuses := map[int]int{}
				for i := 0; i < 40 && statuses[204] == 0; i++ {
					sendRejected()
					statuses[second.send(t, "eu", "b")]++
					time.Sleep(time.Second)
				}
				wantStatuses(t, "standby", statuses, map[int]int{503: 36, 204: 1})
			})
		})
	}
}

func TestDeletedTenantLosesElection(t *testing.T) {
	b := newBallot()
	n := newPairNode(t, b)
	wantStatus(t, "previous owner", n.send(t, "eu", "old"), 204)
	delete(b.elected, election.Prefix(series.DefaultTenant)+"eu")
	n.forgetTenant(series.DefaultTenant)
	wantStatus(t, "new owner", n.send(t, "eu", "new"), 204)
}

// An oversized histogram does not take the other samples of its request with it.
func TestOversizedHistogramIsRejectedAlone(t *testing.T) {
	store := &recorder{}
	name := func(name string) []prompb.Label { return []prompb.Label{{Name: "__name__", Value: name}} }
	response := post(testHandler(t, testOptions(store)), typeOne, encode(t, &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{
		{Labels: name("large"), Histograms: []prompb.Histogram{{Timestamp: now.UnixMilli(), PositiveDeltas: make([]int64, maxHistogramBytes)}}},
		{Labels: name("valid"), Samples: []prompb.Sample{{Timestamp: now.UnixMilli(), Value: 1}}},
	}}))
	if got := storedSeries(store); response.Code != 400 || !strings.Contains(response.Body.String(), "the limit is") || len(got) != 1 {
		t.Errorf("status %d, %s; stored %q", response.Code, response.Body, got)
	}
}
