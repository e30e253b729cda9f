package workload

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/golang/snappy"

	"herringbone/storage/series"
)

// Day is 24 hours.
const Day = 24 * time.Hour

// History describes many days of a Kubernetes cluster with as few samples as possible. Its files are as numerous as those
// of a large cluster, and have the same kind of index, but they are small.
//
// One pod, the queried pod, runs throughout and is scraped every 15 seconds. The others come and go as in a Cluster. They have
// one series for each metric and one sample per day, so every file of a day contains every pod of that day.
type History struct {
	Days       int       `json:"days"`
	Partitions int       `json:"partitions"` // Hash partitions by metric name, and therefore files per day.
	Seed       uint64    `json:"seed"`
	End        time.Time `json:"end"`     // Midnight, UTC.
	Metrics    []string  `json:"metrics"` // Those of the queried pod.
}

// A file has at least historyPods × metricsPerPartition series. Above 1,024, its index is split.
const (
	historyPods         = 520
	metricsPerPartition = 2
)

// Time returns the start of a day. Days are numbered from 0.
func (h History) Time(day int) time.Time { return h.End.Add(time.Duration(day-h.Days) * Day) }

// Scraped returns a cluster whose only pod is the queried one.
func (h History) Scraped() Cluster {
	return Cluster{Pods: 1, End: h.End, Duration: time.Duration(h.Days) * Day, Interval: 15 * time.Second, Seed: h.Seed}
}

// Daily returns the cluster of all pods, in which a scrape is a day. The queried pod has slot 0.
func (h History) Daily() Cluster {
	return Cluster{Pods: historyPods, End: h.End, Duration: time.Duration(h.Days) * Day, Interval: Day, Seed: h.Seed}
}

// AllMetrics returns h.Metrics, and as many other names as it takes to fill every partition.
func (h History) AllMetrics() []string {
	names, counts := slices.Clone(h.Metrics), make([]int, h.Partitions)
	for _, name := range names {
		counts[series.Bucket(name, h.Partitions)]++
	}
	for n := 0; slices.Min(counts) < metricsPerPartition; n++ {
		name := fmt.Sprintf("%s_task%d_total", subjects[n%len(subjects)], n)
		partition := series.Bucket(name, h.Partitions)
		if counts[partition] < metricsPerPartition {
			counts[partition]++
			names = append(names, name)
		}
	}
	return names
}

// Requests returns the remote-write 1.0 requests of each day in turn. A step is a day.
func (h History) Requests() iter.Seq[[]Request] {
	return func(yield func([]Request) bool) {
		pod, metrics := h.Scraped().PodAt(0, 0), h.AllMetrics()
		var state [SeriesPerPod]float64
		for day := range h.Days {
			if !yield([]Request{h.scrapes(pod, &state, day), h.dailySamples(metrics, day)}) {
				return
			}
		}
	}
}

// scrapes encodes a day of the queried pod. state has the values at the end of the previous day.
func (h History) scrapes(p *Pod, state *[SeriesPerPod]float64, day int) Request {
	perDay := int(Day / p.cluster.Interval)
	request := Request{Step: day}
	var body, encoded, sample []byte
	for i := range podSeries {
		s := &podSeries[i]
		if !slices.Contains(h.Metrics, p.resolve(s.labels[0][1])) {
			continue
		}
		encoded = encoded[:0]
		for _, l := range s.labels {
			encoded = series.AppendKeyLabel(encoded, l[0], p.resolve(l[1]))
		}
		for scrape := day * perDay; scrape < (day+1)*perDay; scrape++ {
			sample = appendSample(sample[:0], p.timestamp(s.target, scrape), p.advance(s, scrape, &state[i]))
			encoded = appendField(encoded, tag1Samples, sample)
		}
		body = appendField(body, tag1Series, encoded)
		request.Samples += perDay
	}
	request.Bytes = snappy.Encode(nil, body)
	return request
}

// dailySamples encodes a day of the other pods. Their samples are spread over the day, as those of a real file are.
func (h History) dailySamples(metrics []string, day int) Request {
	request := Request{Step: day}
	var encoder EncoderOne
	var member Member
	for slot := 1; slot < historyPods; slot++ {
		pod := h.Daily().PodAt(slot, day)
		at := h.Time(day).Add(Day / historyPods * time.Duration(slot))
		for _, metric := range metrics {
			member.Key = series.AppendKeyLabel(member.Key[:0], "__name__", metric)
			member.Key = series.AppendKeyLabel(member.Key, "namespace", pod.Namespace)
			member.Key = series.AppendKeyLabel(member.Key, "pod", pod.Name)
			encoder.Add(&member, at.UnixMilli(), float64(day))
		}
		request.Samples += len(metrics)
	}
	request.Bytes = snappy.Encode(nil, encoder.Request())
	return request
}
