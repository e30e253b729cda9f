package forward

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
)

func rejectBad(line string, _ int64) int {
	if strings.Contains(line, "bad") {
		return http.StatusBadRequest
	}
	return 0
}

// someBad returns metric names of which 5% are bad.
func someBad(prefix string, n int) []string {
	names := metricNames(prefix, n)
	for i := 0; i < n; i += 20 {
		names[i] += "bad"
	}
	return names
}

func startWithLargeBatches(t *testing.T, to *fakeReceiver) *Forwarder {
	o := forwardTo(t, noAddress, "")
	o.Receivers[0].QueueConfig.MaxSamplesPerSend = 2000
	return startForwarder(t, o, to)
}

// The clock is simulated: 50,000 samples per second go to a receiver with 20 ms of latency, which discards whole requests.
func TestKeepsUpWithRejectedSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to, names := &fakeReceiver{status: rejectBad, latency: 20 * time.Millisecond}, someBad("m", 2000)
		f := startWithLargeBatches(t, to)
		const batches = 150
		for range batches {
			f.Forward("a", agedBatch(0, names...))
			time.Sleep(40 * time.Millisecond)
		}
		got, requests := to.after(3 * time.Second)
		if rejected := testutil.ToFloat64(f.queues[0].rejected); len(got) != batches*1900 || rejected != batches*100 || requests > 2000 {
			t.Errorf("%d samples arrived in %d requests, and %v were rejected", len(got), requests, rejected)
		}
	})
}

// Series that are new in every batch cannot be remembered.
func TestSearchIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &fakeReceiver{status: rejectBad, latency: 200 * time.Millisecond}
		f := startWithLargeBatches(t, to)
		for i := range 20 {
			f.Forward("a", agedBatch(time.Hour, someBad(fmt.Sprint("m", i, "_"), 1999)...))
		}
		f.Forward("a", agedBatch(0, "live"))
		got, requests := to.after(time.Minute)
		if rejected := int(testutil.ToFloat64(f.queues[0].rejected)); requests > 3000 || len(got)+rejected != 20*1999+1 || !slices.Contains(got, "a __name__=live") {
			t.Errorf("%d samples arrived in %d requests, and %d were rejected", len(got), requests, rejected)
		}
	})
}

// A series that was rejected once does not share the fate of one that is always rejected.
func TestSuspectRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := time.Now().UnixMilli()
		to := &fakeReceiver{status: func(line string, at int64) int {
			if at == first {
				return http.StatusBadRequest
			}
			return rejectBad(line, at)
		}}
		f := startWithLargeBatches(t, to)
		for i := range 5 {
			f.Forward("a", agedBatch(0, "bad", "m"))
			if got, _ := to.after(15 * time.Second); len(got) != i {
				t.Fatalf("after write %d: received %q", i, got)
			}
		}
	})
}
