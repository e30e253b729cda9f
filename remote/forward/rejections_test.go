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

	"herringbone/internal/tier"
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
	o.MaxBytes, o.Receivers[0].QueueConfig.MaxSamplesPerSend = 1<<30, 2000
	return startForwarder(t, o, to)
}

// The clock is simulated: 50,000 samples per second go to a receiver with 20 ms of latency, which discards whole requests.
func TestKeepsUpWithRejectedSeries(t *testing.T) {
	tier.In(t, tier.Normal)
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
	tier.In(t, tier.Normal)
	for name, c := range map[string]struct {
		prefix          string
		backlog         int64 // Further bytes in the lane.
		latency, within time.Duration
	}{
		"all are rejected":        {"bad", 0, 200 * time.Millisecond, 3 * time.Minute},
		"the queue is filling up": {"m", 1 << 29, 200 * time.Millisecond, 90 * time.Second},
		"the queue has room":      {"m", 0, 4 * time.Second, time.Hour}, // Searching every batch takes 100 minutes.
	} {
		synctest.Test(t, func(t *testing.T) {
			to := &fakeReceiver{status: rejectBad, latency: c.latency}
			f := startWithLargeBatches(t, to)
			for i := range 20 {
				f.Forward("a", agedBatch(time.Hour, someBad(fmt.Sprint(c.prefix, i, "_"), 1999)...))
			}
			f.Forward("a", agedBatch(0, "live"))
			for _, l := range f.queues[0].allLanes() {
				l.bytes.Add(c.backlog)
			}
			got, requests := to.after(c.within)
			if rejected := int(testutil.ToFloat64(f.queues[0].rejected)); requests > 8000 || len(got)+rejected != 20*1999+1 || !slices.Contains(got, "a __name__=live") {
				t.Errorf("%s: %d samples arrived in %d requests, and %d were rejected", name, len(got), requests, rejected)
			}
		})
	}
}

// A series that has recovered does not share the fate of one that is always rejected.
func TestSuspectRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := time.Now().UnixMilli()
		to := &fakeReceiver{status: func(line string, at int64) int {
			if at <= first+30_000 {
				return http.StatusBadRequest
			}
			return rejectBad(line, at)
		}}
		f := startWithLargeBatches(t, to)
		for i := range 7 {
			f.Forward("a", agedBatch(0, append(metricNames("m", 20), "bad")...))
			if got, _ := to.after(15 * time.Second); len(got) != 20*max(0, i-2) {
				t.Fatalf("after write %d: received %q", i, got)
			}
		}
	})
}

// Finding all rejected series of a large tenant takes minutes. The samples wait in the queue, which then catches up.
func TestManyRejectedSeriesCostNoValidSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Slow requests stand in for many series.
		const scale, batches, scrapes = 10, 6, 3
		to := &fakeReceiver{status: rejectBad, latency: scale * 20 * time.Millisecond}
		f := startWithLargeBatches(t, to)
		for i := range batches * scrapes {
			f.Forward("a", agedBatch(0, someBad(fmt.Sprint("m", i%batches, "_"), 2000)...))
			time.Sleep(scale * 40 * time.Millisecond)
		}
		if got, requests := to.after(15 * time.Minute); len(got) != batches*scrapes*1900 || requests > batches*1300 {
			t.Errorf("%d of %d valid samples arrived in %d requests", len(got), batches*scrapes*1900, requests)
		}
	})
}

// Neither wholly rejected batches nor another tenant's backlog may end the search for valid samples.
func TestSearchContinuesAfterRejectedBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &fakeReceiver{status: rejectBad, latency: time.Second}
		f := startWithLargeBatches(t, to)
		f.queues[0].bytes.Add(3 << 28)
		for i := range 5 {
			f.Forward("a", agedBatch(0, metricNames(fmt.Sprint("bad", i, "_"), 2000)...))
		}
		for i := range 3 {
			f.Forward("a", agedBatch(0, append(metricNames(fmt.Sprint("m", i, "_"), 1999), fmt.Sprint("one_bad", i))...))
		}
		if got, _ := to.after(15 * time.Minute); len(got) != 3*1999 {
			t.Errorf("%d of %d valid samples arrived", len(got), 3*1999)
		}
	})
}

// Rejected series are often adjacent, because they belong to one metric or target.
func TestRunOfRejectedSeriesCostsNoValidSamples(t *testing.T) {
	for _, bad := range []int{100, 345, 720, 1220} {
		synctest.Test(t, func(t *testing.T) {
			to := &fakeReceiver{status: rejectBad, latency: 20 * time.Millisecond}
			f := startWithLargeBatches(t, to)
			f.Forward("a", agedBatch(0, append(metricNames("bad", bad), metricNames("m", 2000-bad)...)...))
			if got, requests := to.after(time.Minute); len(got) != 2000-bad {
				t.Errorf("%d of %d valid samples arrived in %d requests", len(got), 2000-bad, requests)
			}
		})
	}
}
