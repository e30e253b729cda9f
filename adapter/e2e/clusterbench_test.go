package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"herringbone/bench/workload"
	"herringbone/storage/storagetest"
)

// BenchmarkCluster measures what a sample costs one node and a cluster of three, which gets each sample
// once, on any node. CPU is that of all nodes, and of PostgreSQL.
func BenchmarkCluster(b *testing.B) {
	const config = "storage: {memory_per_generation: 1GiB, flush_interval: 24h}\n" // A flush is measured by itself.
	b.Run("nodes=1", func(b *testing.B) { newClusterBench(b, newNode(b, config)).run(b) })
	b.Run("nodes=3", func(b *testing.B) {
		databases, objects := storagetest.StartPostgres(b), storagetest.StartS3(b).URL
		url := databases.Database()
		var nodes []*runningNode
		for i := range 3 {
			nodes = append(nodes, newNode(b, config+onPostgres(url, fmt.Sprint("node-", i))+overS3(objects, "bench")+
				fmt.Sprintf("cluster: {replicas: 3, listen: %q}\n", freeAddress(b))))
		}
		c := newClusterBench(b, nodes...)
		c.processes = append(c.processes, databases.PID())
		c.run(b)
	})
}

// clusterBench writes to nodes that keep the same samples.
type clusterBench struct {
	nodes     []*runningNode
	processes []int // Whose CPU time counts.
	load      workload.Load
	client    *http.Client
}

func newClusterBench(b *testing.B, nodes ...*runningNode) *clusterBench {
	c := &clusterBench{nodes: nodes, client: workload.NewClient(workload.DefaultShape().Connections, time.Minute)}
	b.Cleanup(c.client.CloseIdleConnections)
	for _, n := range nodes {
		n.start()
		c.processes = append(c.processes, n.process.pid())
	}
	for _, n := range nodes {
		n.ready()
		await(b, "all nodes to reach each other", time.Minute, func() error {
			text, err := n.get("/api/v1/status/nodes")
			if reached := strings.Count(string(text), `"replica":true`); err == nil && reached < len(nodes)-1 {
				err = fmt.Errorf("it reaches %d others: %s", reached, text)
			}
			return err
		})
	}
	c.load = workload.Load{Series: 10_000, Duration: 5 * time.Minute, Step: 15 * time.Second, Seed: 1}
	c.load.Start = time.Now().Add(-24 * time.Hour).Truncate(time.Hour)
	return c
}

func (c *clusterBench) run(b *testing.B) {
	written, sender := 0, uint64(1) // Loads that were written; the last sender.
	begin := c.load.Start
	earlier := begin.Add(-72 * time.Hour) // Where the oldest load begins.
	at := func(n int) time.Time { return begin.Add(time.Duration(n) * c.load.Duration) }
	newest := func() { written++; c.write(b, at(written), 1) }
	older := func() { earlier = earlier.Add(-c.load.Duration); c.write(b, earlier, 1) }
	c.write(b, begin, 1) // Makes the series.
	for _, kind := range []struct {
		name  string
		write func()
	}{
		{"in order", newest},
		{"backfill", older},
		{"sent again", func() { c.write(b, begin, 1) }},
		{"ever more senders", func() { sender++; c.write(b, begin, sender) }},
	} {
		b.Run(kind.name, func(b *testing.B) {
			c.measure(b, func() {}, kind.write)
		})
	}
	c.nodes[0].flush()
	begin, written = at(written+1).Add(time.Hour), 0
	c.load.Duration = time.Hour
	b.Run("an hour with its flush", func(b *testing.B) {
		c.measure(b, func() {}, func() {
			newest()
			c.nodes[0].flush()
		})
	})
	b.Run("second of a pair an hour late", func(b *testing.B) {
		c.measure(b, func() { c.nodes[0].flush(); older() }, func() { c.write(b, earlier, 2) })
	})
}

// measure reports the CPU time that fn takes for each sample of a load.
func (c *clusterBench) measure(b *testing.B, prepare, fn func()) {
	var spent time.Duration
	for b.Loop() {
		prepare()
		before := c.cpuTime(b)
		fn()
		spent += c.cpuTime(b) - before
	}
	b.ReportMetric(float64(spent.Nanoseconds())/float64(int64(b.N)*c.load.Samples()), "cpu-ns/sample")
}

// write sends the samples of the load, moved to another time, as a sender scrapes them: each seed has values of its
// own, at other moments of the interval.
func (c *clusterBench) write(b *testing.B, start time.Time, seed uint64) {
	load, shape := c.load, workload.DefaultShape()
	load.Start, load.Seed = start, seed
	var wg sync.WaitGroup
	for i, feed := range load.Feeds(shape) {
		to := workload.NewSender(c.client, c.nodes[i%len(c.nodes)].url("/api/v1/write"), shape)
		wg.Go(func() {
			for {
				request, more := feed.Next(load.Steps())
				if !more {
					return
				}
				if err := to.Send(b.Context(), request); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

func (c *clusterBench) cpuTime(b *testing.B) (sum time.Duration) {
	b.Helper()
	for _, pid := range c.processes {
		spent, err := workload.CPUTimeWithChildren(pid)
		if err != nil {
			b.Fatal(err)
		}
		sum += spent
	}
	return sum
}
