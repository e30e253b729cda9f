package e2e

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/adapter/bench/workload"
)

// BenchmarkBackup measures what writes lose to a backup: 50,000 samples a second are written, in turns without one and
// while everything is backed up, again and again. A backup begins with a flush, as a node makes them anyway, so there
// are as many without. p99-ratio is the median of all pairs; a write that fails is an error.
func BenchmarkBackup(b *testing.B) {
	const window = 6 * time.Second
	n := newNode(b, "storage: {flush_interval: 24h}\ncompaction: {enabled: false}\n") // Both would work in some windows only.
	n.start()
	n.ready()
	fill(b, n)
	steady, client := workload.NewSteady(), workload.NewClient(0, time.Minute)
	defer client.CloseIdleConnections()
	stop := sync.OnceValue(steady.Stop)
	defer stop()
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	must(steady.StartWrites(b.Context(), "write", client, n.url("/api/v1/write"), workload.Load{Series: 50_000, Duration: time.Hour, Seed: 1}, 500))
	time.Sleep(3 * time.Second) // All series are made in the first one.
	backups := 0
	for pair := 0; b.Loop(); pair++ {
		flushes := 0
		must(steady.Enter(fmt.Sprint("with", pair)))
		for began := time.Now(); time.Since(began) < window; flushes++ {
			if out, err := exec.Command(adapterBinary, "backup", "--url="+n.url(""), "--to="+b.TempDir()).CombinedOutput(); err != nil {
				b.Fatalf("%v\n%s", err, out)
			}
		}
		must(steady.Enter(fmt.Sprint("without", pair)))
		for range flushes {
			n.flush()
			time.Sleep(window / time.Duration(flushes)) // What is measured is the time between.
		}
		backups += flushes
	}
	must(stop())
	var ratios, without, with []float64
	for pair := range b.N {
		p99 := func(phase string) float64 {
			return workload.Summarise(steady.Latencies(fmt.Sprint(phase, pair), "write")).P99
		}
		ratios, without, with = append(ratios, p99("with")/p99("without")), append(without, p99("without")), append(with, p99("with"))
	}
	b.Logf("p99 ratio of each pair: %.2f", ratios)
	b.ReportMetric(median(ratios), "p99-ratio")
	b.ReportMetric(median(without), "ms-p99-without")
	b.ReportMetric(median(with), "ms-p99-with")
	b.ReportMetric(float64(backups)/float64(b.N), "backups/op")
}

func median(list []float64) float64 {
	slices.Sort(list)
	return list[len(list)/2]
}

// fill writes what is to be backed up: 14.4 million samples of random values, which take 8 bytes each.
func fill(b *testing.B, n *runningNode) {
	b.Helper()
	random, start := rand.New(rand.NewPCG(1, 0)), time.Now().Add(-24*time.Hour).UnixMilli()
	for i := range 2000 {
		points := make([]point, 7200)
		for j := range points {
			points[j] = floatPoint(start+int64(j)*10_000, random.NormFloat64())
		}
		if err := n.send(protocolOne, []sent{{labels: labels.FromStrings(labels.MetricName, "random", "i", fmt.Sprint(i)), points: points}}); err != nil {
			b.Fatal(err)
		}
	}
	n.flush()
}
