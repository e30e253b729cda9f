package workload

import (
	"bytes"
	"errors"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/bench/workloadtest"
	"herringbone/storage/series"
)

func testCluster(pods int, duration time.Duration) Cluster {
	return Cluster{Pods: pods, End: time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC), Duration: duration, Interval: time.Hour, Seed: 1}
}

func TestPodSeries(t *testing.T) {
	t.Parallel()
	distinct, byExporter, buckets := map[string]bool{}, map[string]int{}, 0
	for _, set := range testCluster(10, Day).PodAt(3, 0).LabelSets() {
		distinct[labels.FromMap(set).String()] = true
		prefix, _, _ := strings.Cut(set["__name__"], "_")
		byExporter[prefix]++
		if set["le"] != "" {
			buckets++
		}
		if len(set) < 8 || len(set) > 12 || labels.FromMap(set).WithoutEmpty().Len() != len(set) {
			t.Errorf("want 8 to 12 labels with values: %v", set)
		}
	}
	if len(distinct) != SeriesPerPod || byExporter["container"] != 38 || byExporter["kube"] != 18 || buckets != 36 {
		t.Errorf("%d series, %d buckets, by prefix: %v", len(distinct), buckets, byExporter)
	}
}

func TestClusterShape(t *testing.T) {
	t.Parallel()
	c := testCluster(3000, 10*Day)
	var pods, permanent, scrapes int
	distinct := map[string]map[string]bool{"$namespace": {}, "$node": {}, "$pod": {}, "$uid": {}, "$name0": {}, "$gauge": {}}
	for p := range c.AllPods("") {
		pods, scrapes = pods+1, scrapes+p.End-p.First
		for key, values := range distinct {
			values[p.values[key]] = true
		}
		switch hours := p.End - p.First; {
		case hours == c.Scrapes():
			permanent++
		case hours < 1 || hours > 96 || hours < 12 && p.First > 0 && p.End < c.Scrapes():
			t.Fatalf("%s runs from scrape %d to %d", p.Name, p.First, p.End)
		}
	}
	if pods < 14_500 || pods > 16_500 || permanent != 900 || scrapes != c.Pods*c.Scrapes() {
		t.Errorf("%d pods, of which %d are permanent, with %d scrapes", pods, permanent, scrapes)
	}
	for key, want := range map[string]int{"$namespace": 50, "$node": 100, "$pod": pods, "$uid": pods, "$name0": pods, "$gauge": len(subjects)} {
		if got := len(distinct[key]); got != want {
			t.Errorf("%s has %d values, want %d", key, got, want)
		}
	}
}

// The checks of the benchmark rely on Series, so it must describe exactly what the feeds send.
func TestClusterFeedsSendTheSeries(t *testing.T) {
	t.Parallel()
	c := testCluster(42, 12*time.Hour)
	sent := map[string][]workloadtest.Stamp{}
	for _, f := range c.Feeds(2) {
		for _, until := range []int{7, 1000} {
			for r, ok := f.Next(until); ok; r, ok = f.Next(until) {
				if n, err := workloadtest.Collect(sent, r.Bytes); err != nil || n != r.Samples || r.Step >= until {
					t.Fatalf("the request of scrape %d has %d samples, want %d: %v", r.Step, n, r.Samples, err)
				}
			}
		}
	}
	var samples, markers, ended int64
	for p := range c.AllPods("") {
		for set, want := range p.Series("") {
			key := labels.FromMap(set).String()
			got := sent[key]
			delete(sent, key)
			for i, s := range got {
				if age := c.Time(p.First + i).Sub(time.UnixMilli(s.T)); age <= 0 || age >= c.Spread() {
					t.Fatalf("%s: sample %d is %v older than its scrape", key, i, age)
				}
			}
			if p.End < c.Scrapes() && len(got) > 0 && value.IsStaleNaN(got[len(got)-1].V) {
				got, markers = got[:len(got)-1], markers+1
			}
			if !slices.EqualFunc(got, want, func(a workloadtest.Stamp, b Sample) bool { return Sample(a) == b }) {
				t.Fatalf("%s: sent %v, want %v", key, got, want)
			}
			samples += int64(len(got))
		}
		if p.End < c.Scrapes() {
			ended++
		}
	}
	if len(sent) != 0 || samples != c.Samples() || ended == 0 || markers != ended*SeriesPerPod {
		t.Errorf("%d unexpected series, %d of %d samples, %d staleness markers for %d ended pods", len(sent), samples, c.Samples(), markers, ended)
	}
}

func TestClusterDependsOnlyOnItsSeed(t *testing.T) {
	t.Parallel()
	first := func(seed uint64) []byte {
		c := testCluster(10, Day)
		c.Seed = seed
		r, _ := c.Feeds(1)[0].Next(1)
		return r.Bytes
	}
	if a, again, b := first(1), first(1), first(2); !bytes.Equal(a, again) || bytes.Equal(a, b) {
		t.Error("want equal requests for equal seeds, and different ones otherwise")
	}
}

func TestPodValues(t *testing.T) {
	t.Parallel()
	p := testCluster(10, 2*Day).PodAt(0, 0)
	var previous []Sample
	for set, samples := range p.Series("") {
		name, increases := set["__name__"], map[float64]bool{}
		for i := 1; i < len(samples); i++ {
			increase := samples[i].V - samples[i-1].V
			increases[math.Round(increase)] = true
			if increase < 0 && (strings.HasSuffix(name, "_total") || strings.HasPrefix(name, "http_")) {
				t.Fatalf("%v decreases", set)
			}
			if set["le"] != "" && set["le"] != "0.005" && increase < previous[i].V-previous[i-1].V {
				t.Fatalf("%v grows less than the previous bucket", set)
			}
		}
		if strings.HasPrefix(name, "kube_") && len(increases) != 1 {
			t.Errorf("%v is not constant", set)
		}
		if (set["cpu"] != "" || set["le"] == "+Inf" || name == "container_memory_rss") && len(increases) < len(samples)/2 {
			t.Errorf("%v has only %d different increases", set, len(increases))
		}
		previous = samples
	}
}

// It is not parallel, because it measures the heap.
func TestClusterFeedMemoryDoesNotGrow(t *testing.T) {
	f := testCluster(10, 100*Day).Feeds(1)[0]
	heapAfter := func(scrapes int) int64 {
		for ok := true; ok; {
			_, ok = f.Next(scrapes)
		}
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // The second one empties sync.Pools.
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	early := heapAfter(100)
	if grown := heapAfter(400) - early; grown > 1<<20 {
		t.Errorf("the heap grew by %d bytes during 300,000 samples", grown)
	}
	runtime.KeepAlive(f)
}

func TestClusterValidate(t *testing.T) {
	t.Parallel()
	for flag, change := range map[string]func(*Cluster){
		"--pods":     func(c *Cluster) { c.Pods = 0 },
		"--interval": func(c *Cluster) { c.Interval = 0 },
		"--duration": func(c *Cluster) { c.Duration = time.Minute },
		"--end":      func(c *Cluster) { c.End = time.Unix(60, 0) },
	} {
		c := testCluster(10, Day)
		change(&c)
		if err := c.Validate(); !errors.Is(err, series.ErrInvalid) || !strings.HasPrefix(err.Error(), flag) {
			t.Errorf("%s: %v", flag, err)
		}
	}
}
