package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

// A day of exemplars is compacted and purged under default settings, in memory that does not depend on their rate.
func TestDayOfExemplars(t *testing.T) {
	tier.In(t, tier.Normal, tier.Load)
	t.Parallel()
	const (
		interval     = 15 * time.Second
		perHour      = int(time.Hour / interval)
		podBuckets   = 10
		maxPeakBytes = 400 << 20
	)
	perSecond := tier.Size(10, 10, 1000)
	pods := perSecond * int(interval.Seconds()) / podBuckets
	rng, day, n := seed.Rand(t), daysAgo(t, 3), newNode(t, "")
	n.startReady()
	n.client = &http.Client{Transport: n.client.Transport} // Compaction takes as long as it takes.
	for hour := range 24 {
		for pod := range pods {
			var list []sent
			for le := range podBuckets {
				s := sent{labels: labels.FromStrings("__name__", "latency_bucket", "le", strconv.Itoa(le), "pod", strconv.Itoa(pod))}
				for i := range perHour {
					at := day.Add(time.Duration(hour*perHour+i) * interval).UnixMilli()
					id := prompb.Label{Name: "trace_id", Value: fmt.Sprintf("%016x%016x", rng.Uint64(), rng.Uint64())}
					s.exemplars = append(s.exemplars, prompb.Exemplar{Timestamp: at, Value: rng.Float64(), Labels: []prompb.Label{id}})
				}
				list = append(list, s)
			}
			n.mustSend(protocolOne, list)
		}
		n.flush()
	}
	post := func(path string) {
		t.Helper()
		if _, err := n.do(http.MethodPost, path, "", nil); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	post("/-/compact")
	if flushes, err := n.metricValue("herringbone_storage_level0_files"); err != nil || flushes > 1 {
		t.Errorf("%v flushes are left, error %v", flushes, err)
	}

	n.process.stop() // So that the peak is not that of ingestion.
	n.startReady()
	post("/api/v1/admin/tsdb/delete_series?" + url.Values{"match[]": {`{le="3"}`}}.Encode())
	await(t, "the purge", 30*time.Minute, func() error {
		post("/api/v1/admin/tsdb/clean_tombstones")
		if text, err := n.get("/api/v1/admin/deletes"); err != nil || !strings.Contains(string(text), `"state":"purged"`) {
			return fmt.Errorf("delete requests: %s, error %w", text, err)
		}
		return nil
	})
	used, err := n.memory()
	t.Logf("%d exemplars per second: the purge peaked at %.0f MiB", perSecond, used.peak/(1<<20))
	if err != nil || used.peak > maxPeakBytes {
		t.Errorf("the node peaked at %.0f bytes, error %v", used.peak, err)
	}
	for _, pod := range []int{0, pods / 2, pods - 1} {
		if got, want := countExemplars(t, n, fmt.Sprintf(`latency_bucket{pod="%d"}`, pod), day), (podBuckets-1)*24*perHour; got != want {
			t.Errorf("pod %d has %d exemplars, want %d", pod, got, want)
		}
	}
}

// countExemplars returns the number of a selector's exemplars on a day.
func countExemplars(t *testing.T, n *runningNode, selector string, day time.Time) (count int) {
	t.Helper()
	query := url.Values{"query": {selector}, "start": {day.Format(time.RFC3339)}, "end": {day.Add(24 * time.Hour).Format(time.RFC3339)}}
	text, err := n.get("/api/v1/query_exemplars?" + query.Encode())
	if err != nil {
		t.Fatal(err)
	}
	var response struct {
		Data []struct{ Exemplars []json.RawMessage }
	}
	if err := json.Unmarshal(text, &response); err != nil {
		t.Fatal(err)
	}
	for _, s := range response.Data {
		count += len(s.Exemplars)
	}
	return count
}
