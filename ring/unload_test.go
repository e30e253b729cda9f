package ring

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/internal/seed"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// unwritableBucket rejects new objects while down is set.
type unwritableBucket struct {
	bucket.Bucket
	down atomic.Bool
}

func (b *unwritableBucket) Create(ctx context.Context, name string) (bucket.Writer, error) {
	if b.down.Load() {
		return nil, series.Errorf(series.ErrOverload, "the bucket is down")
	}
	return b.Bucket.Create(ctx, name)
}

// unloadingCluster is three replicas with memory for two small generations.
type unloadingCluster struct {
	*cluster
	bucket unwritableBucket
	now    int64
	want   map[string]map[int64]float64
}

const (
	unloadingGeneration = 64 << 10
	unloadingBatch      = 400
)

func newUnloadingCluster(t *testing.T) *unloadingCluster {
	c := &unloadingCluster{want: map[string]map[int64]float64{"0": {}, "1": {}, "2": {}}}
	c.cluster = &cluster{t: t, size: 3, url: sqlitePath(t), silent: true, tune: func(o *storage.Options) {
		o.GenerationBytes, o.GenerationBytesPerSeries = unloadingGeneration, 0
		if c.bucket.Bucket == nil {
			c.bucket.Bucket, c.objects = c.objects, &c.bucket
		}
	}}
	c.begin(3)
	c.connected()
	return c
}

// scrape writes three series at once. Some of their frames reach a replica after it has ended the generation.
func (c *unloadingCluster) scrape(times int, through ...*node) {
	c.t.Helper()
	for range times {
		var writers errgroup.Group
		for i := range 3 {
			name, samples := fmt.Sprint(i), make([]series.Sample, unloadingBatch)
			for k := range samples {
				at := c.now + int64(k)
				samples[k] = series.Sample{T: at, V: math.Sin(float64(at))}
				c.want[name][at] = samples[k].V
			}
			writers.Go(func() error { return through[i%len(through)].write(name, samples...) })
		}
		if err := writers.Wait(); err != nil {
			c.t.Fatal(err)
		}
		c.now += unloadingBatch
		time.Sleep(200 * time.Millisecond)
	}
}

// readExactly fails the test if a read returns anything but the written samples or an error.
func (c *unloadingCluster) readExactly(n *node, from, to int64) error {
	c.t.Helper()
	got, err := n.readSpan(from, to)
	if err != nil {
		return err
	}
	for name, all := range c.want {
		want := maps.Clone(all)
		maps.DeleteFunc(want, func(at int64, _ float64) bool { return at < from || at > to })
		if !maps.Equal(got[name], want) {
			c.t.Fatalf("node %d returns %d of %d samples from %d to %d", n.number, len(got[name]), len(want), from, to)
		}
	}
	return nil
}

// checkOutage expects the flushed scrape and the latest one to be readable, and the time between them not.
func (c *unloadingCluster) checkOutage(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		if err := errors.Join(c.readExactly(n, 0, unloadingBatch-1), c.readExactly(n, c.now-unloadingBatch, c.now), n.store.Readable()); err != nil {
			c.t.Fatalf("node %d: %v", n.number, err)
		}
		if err := c.readExactly(n, 0, c.now); !errors.Is(err, series.ErrNotReady) {
			c.t.Fatalf("node %d, reading unloaded samples: %v", n.number, err)
		}
		if held := n.store.MemoryBytes(); held > 4*unloadingGeneration {
			c.t.Fatalf("node %d has %d bytes of samples in memory", n.number, held)
		}
	}
}

func TestReplicasOutlastMemoryWithoutTheBucket(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c, rng := newUnloadingCluster(t), seed.Rand(t)
		order := rng.Perm(3)
		a, b, restarted := c.nodes[order[0]], c.nodes[order[1]], c.nodes[order[2]]
		c.scrape(1, a)
		a.until("flushed", func() error { return a.store.FlushLocal(t.Context()) })
		c.bucket.down.Store(true)
		c.scrape(25+rng.IntN(6), c.nodes...)
		c.checkOutage(c.nodes...)

		restarted.kill()
		c.scrape(25+rng.IntN(6), a)
		c.checkOutage(a, b)
		restarted.start()
		c.connected()
		c.scrape(1, a)
		restarted.until("caught up", func() error { return c.readExactly(restarted, c.now-1, c.now) })
		c.checkOutage(c.nodes...)

		// Both remaining replicas are needed now, and one has whole generations neither in memory nor in its WAL.
		a.kill()
		c.scrape(1+rng.IntN(10), b, restarted)
		c.checkOutage(b, restarted)
		c.bucket.down.Store(false)
		restarted.until("flushed", func() error { return restarted.store.FlushLocal(t.Context()) })
		a.start()
		for _, n := range c.nodes {
			n.until("complete", func() error { return c.readExactly(n, 0, c.now) })
		}
	})
}
