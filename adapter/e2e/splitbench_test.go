package e2e

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"herringbone/bench/workload"
)

// BenchmarkSplitQuery runs a 30-day query over raw samples on two query nodes with one core each, alternately split across
// both and on one of them alone. It reports median wall times, and the mean CPU time of all four nodes. SPLIT_SERIES is the
// number of series, each with a sample every 30 seconds.
func BenchmarkSplitQuery(b *testing.B) {
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil || allowed.Count() < 2 {
		b.Fatal("needs two cores", err)
	}
	c, series := newSplitCluster(b), int(envNumber(b, "SPLIT_SERIES", 160))
	nodes := []*runningNode{c.node("writer-0", "ingest", freeAddress(b)), c.node("writer-1", "ingest", freeAddress(b))}
	nodes[0].start()
	nodes[1].startReady()
	nodes[0].ready()
	rng := rand.New(rand.NewPCG(1, 1))
	for day := 0; day < 30; day += 5 {
		c.write(nodes[0], rng, series, day, day+5, 30*time.Second)
		nodes[0].flush()
	}
	for core, started := 0, 0; started < 2; core++ {
		if !allowed.IsSet(core) {
			continue
		}
		n := c.node("reader-"+strconv.Itoa(core), "query", freeAddress(b))
		n.binary, n.args = "taskset", append([]string{"-c", strconv.Itoa(core), "env", "GOMAXPROCS=1", n.binary}, n.args...)
		n.startReady()
		nodes, started = append(nodes, n), started+1
		c.awaitPeers(n, started)
	}
	coordinator := nodes[3]

	cpuTime := func() (sum time.Duration) {
		for _, n := range nodes {
			spent, err := workload.CPUTime(n.process.pid())
			if err != nil {
				b.Fatal(err)
			}
			sum += spent
		}
		return sum
	}
	const expr = "sum by (job) (rate(requests_total[1h]))"
	want := c.query(coordinator, "query_range", expr, false)
	for range 3 { // Warms the caches of both nodes.
		c.query(coordinator, "query_range", expr, true)
		c.query(coordinator, "query_range", expr, false)
	}
	remoteParts := func() float64 {
		n, err := coordinator.metricValue(`herringbone_promql_parts_sent_total{outcome="remote"}`)
		if err != nil {
			b.Fatal(err)
		}
		return n
	}
	partsBefore := remoteParts()
	wall, cpu := map[bool][]time.Duration{}, map[bool]time.Duration{}
	for b.Loop() {
		for _, split := range []bool{false, true} {
			before, began := cpuTime(), time.Now()
			got := c.query(coordinator, "query_range", expr, split)
			wall[split] = append(wall[split], time.Since(began))
			cpu[split] += cpuTime() - before
			if !bytes.Equal(got, want) {
				b.Fatalf("the result differs (split: %t)", split)
			}
		}
	}
	if n := remoteParts() - partsBefore; n != float64(b.N) {
		b.Fatalf("the second node evaluated %v parts for %d queries", n, b.N)
	}
	median := func(split bool) float64 { return slices.Sorted(slices.Values(wall[split]))[b.N/2].Seconds() * 1000 }
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(series*30*2880), "samples")
	b.ReportMetric(median(false), "alone-ms")
	b.ReportMetric(median(true), "split-ms")
	b.ReportMetric(median(false)/median(true), "speedup")
	b.ReportMetric(cpu[false].Seconds()*1000/float64(b.N), "alone-cpu-ms")
	b.ReportMetric(cpu[true].Seconds()*1000/float64(b.N), "split-cpu-ms")
}
