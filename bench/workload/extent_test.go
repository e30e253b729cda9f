package workload

import (
	"bytes"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
)

func testExtent(count int, duration, interval time.Duration) Extent {
	return Extent{Count: count, End: time.Unix(1_800_000_000, 0), Duration: duration, Interval: interval}
}

func requestsBefore(f Feed, until int) (bodies [][]byte) {
	for r, ok := f.Next(until); ok; r, ok = f.Next(until) {
		bodies = append(bodies, bytes.Clone(r.Bytes))
	}
	return bodies
}

// A refresh continues a store that another process has built. A short-lived pod ends exactly where this feed resumes.
func TestGeneratorsResume(t *testing.T) {
	t.Parallel()
	e := testExtent(4, time.Hour, time.Minute)
	for name, generate := range map[string]Generator{
		"cluster": MonitoredCluster, "services": MonitoredServices, "short-lived": ShortLivedPods, "instrumented": InstrumentedCluster,
		"steady": SteadyHistograms, "restarting": RestartingHistograms,
	} {
		whole := generate(e, 0)
		requestsBefore(whole, e.Scrapes())
		want := bytes.Join(requestsBefore(whole, 2*e.Scrapes()), nil)
		got := bytes.Join(requestsBefore(generate(e, e.Scrapes()), 2*e.Scrapes()), nil)
		if len(want) == 0 || !bytes.Equal(got, want) {
			t.Errorf("%s: the resumed feed differs: got %d bytes, want %d", name, len(got), len(want))
		}
	}
}

// describeHistograms validates generated histograms, and returns their mean number of buckets and their schemas and resets.
func describeHistograms(t *testing.T, generate Generator) (buckets, schemas, resets int) {
	t.Helper()
	e := testExtent(20, 4*time.Hour, 15*time.Second)
	seen, counts := map[int32]bool{}, map[string]uint64{}
	for _, body := range requestsBefore(generate(e, 0), e.Scrapes()) {
		var request prompb.WriteRequest
		raw, err := snappy.Decode(nil, body)
		if err == nil {
			err = request.Unmarshal(raw)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range request.Timeseries {
			h, instance := s.Histograms[0].ToIntHistogram(), s.Labels[1].Value
			if err := h.Validate(); err != nil {
				t.Fatal(err)
			}
			var low, high float64
			for it := h.PositiveBucketIterator(); it.Next(); buckets++ {
				b := it.At()
				low, high = low+b.Lower*float64(b.Count), high+b.Upper*float64(b.Count)
			}
			if h.Sum < low || h.Sum > high {
				t.Fatalf("the sum does not fit the buckets: %v", h)
			}
			if h.Count < counts[instance] {
				resets++
			}
			seen[h.Schema], counts[instance] = true, h.Count
		}
	}
	return buckets / (e.Count * e.Scrapes()), len(seen), resets
}

func TestGeneratedHistograms(t *testing.T) {
	t.Parallel()
	if buckets, schemas, resets := describeHistograms(t, SteadyHistograms); buckets < 45 || buckets > 55 || schemas != 1 || resets != 0 {
		t.Errorf("steady: %d buckets, %d schemas, %d resets", buckets, schemas, resets)
	}
	if _, schemas, resets := describeHistograms(t, RestartingHistograms); schemas < 3 || resets < 10 {
		t.Errorf("restarting: %d schemas, %d resets", schemas, resets)
	}
}
