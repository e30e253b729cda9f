package ring

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/storage"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// While the catalog is unavailable, a cluster keeps accepting writes until the WALs of its nodes reach their maximum
// size, which is far more than fits in memory. Once the catalog is back, all of those samples are flushed with their
// values intact, even if one node missed the whole outage and another was killed during it.
func TestOutageOfTheCatalog(t *testing.T) {
	t.Parallel()
	server := storagetest.StartPostgres(t)
	c := &cluster{t: t, size: 3, url: server.Database(), tune: func(o *storage.Options) {
		o.GenerationBytes, o.GenerationBytesPerSeries, o.MemoryBytes, o.MaxLogBytes, o.AppendWait = 1<<16, 0, 1<<20, 2<<20, 200*time.Millisecond
	}}
	c.begin(3)
	c.connected()
	a, b, absent := c.nodes[0], c.nodes[1], c.nodes[2]
	want := map[string]map[int64]float64{}
	write := func(n *node, i int64) error {
		const many = 1000
		name, samples := fmt.Sprint(i%7), make([]series.Sample, many)
		for k := range samples {
			samples[k] = series.Sample{T: i*many/2 + int64(k), V: math.Sin(float64(i*many + int64(k)))} // Incompressible. Half of them are written twice.
		}
		err := n.write(name, samples...)
		if err == nil && want[name] == nil {
			want[name] = map[int64]float64{}
		}
		for _, s := range samples {
			if err == nil {
				want[name][s.T] = s.V
			}
		}
		return err
	}
	for i := range int64(2) {
		if err := write(a, i); err != nil {
			t.Fatal(err)
		}
	}
	c.network.isolate(2, true)
	server.Stop()
	i, full := int64(2), func(err error) bool { return err != nil && strings.Contains(err.Error(), "storage.max_log") }
	a.until("refusing writes", func() error { // Some writes are retried at first: a flush may be waiting for the catalog.
		err := write(c.nodes[i%2], i)
		for ; err == nil; err = write(c.nodes[i%2], i) {
			if held := a.store.MemoryBytes(); held > 1<<20 {
				t.Fatalf("%d bytes of memory", held)
			}
			i++
		}
		if full(err) {
			return nil
		}
		return err
	})
	if i < 80 {
		t.Errorf("only %d writes during the outage", i)
	}
	if _, err := a.read(); err == nil {
		t.Error("a query is answered while samples are only in the log")
	}
	server.Restart()
	c.network.isolate(2, false)
	b.kill()
	b.start()
	c.connected()
	a.until("taking writes", func() error { return write(a, i) })
	for _, n := range []*node{absent, a, b} {
		n.until("complete", func() error {
			got, err := n.read()
			if err == nil && !maps.EqualFunc(got, want, maps.Equal) {
				return differ(got, want)
			}
			return err
		})
	}
}

// While the catalog is unavailable, killed replicas restart and accept writes, including one that has missed a flush
// and therefore the end of its generation. No acknowledged write is lost.
func TestStartWhileTheCatalogIsAway(t *testing.T) {
	t.Parallel()
	server := storagetest.StartPostgres(t)
	c := &cluster{t: t, size: 3, url: server.Database()}
	c.begin(3)
	c.connected()
	want := map[int64]float64{}
	write := func(n *node, at int64, v float64) {
		t.Helper()
		n.until("taking writes", func() error { return n.writeWithin(time.Second, "a", series.Sample{T: at, V: v}) })
		want[at] = v
	}
	a, b, late := c.nodes[0], c.nodes[1], c.nodes[2]
	write(a, 1, 1)
	late.kill()
	for i := range int64(3) {
		write(b, 2+i, 1)
		b.until("flushed", func() error { return b.store.FlushLocal(t.Context()) })
	}
	write(a, 5, 1)
	server.Stop()
	a.kill()
	b.kill()
	late.start()
	a.start()
	write(late, 6, 1)
	write(a, 5, 2) // The later value wins.
	write(late, 1, 2)
	late.kill()
	b.start()
	write(b, 7, 1)
	server.Restart()
	late.start()
	c.connected()
	for _, n := range c.nodes {
		n.until("complete", func() error {
			got, err := n.read()
			if err == nil && !maps.Equal(got["a"], want) {
				err = fmt.Errorf("it answers %v, not %v", got["a"], want)
			}
			return err
		})
	}
	write(late, 8, 1)
}

// A replacement can start without the catalog from the moment that it is in sync.
func TestReplacementStartsWhileTheCatalogIsAway(t *testing.T) {
	t.Parallel()
	server := storagetest.StartPostgres(t)
	c := &cluster{t: t, size: 3, url: server.Database()}
	c.begin(3)
	c.connected()
	replaced, other := c.nodes[0], c.nodes[1]
	c.replaceDisks(replaced)
	replaced.kill()
	replaced.expectSavedInSync()
	server.Stop()
	other.kill() // The quorum now needs the replacement.
	replaced.start()
	replaced.until("taking writes", func() error { return replaced.writeWithin(time.Second, "a", series.Sample{T: 1, V: 1}) })
	server.Restart()
}

// A database that was reverted can call a replica new again. The replica corrects that, and does not save it.
func TestRevertedDatabaseDoesNotMakeAReplicaWait(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		n := c.nodes[0]
		all, err := places(t.Context(), n.catalog)
		c.must(err)
		own := placeNamed(all, placePrefix+"0")
		own.New = true
		c.must(describe(t.Context(), n.catalog, own.lease, own.Node))
		c.must(n.ring.look(t.Context()))
		n.expectSavedInSync()
	})
}

func (n *node) expectSavedInSync() {
	n.t.Helper()
	saved := readMemo(n.dir).Nodes
	if !slices.ContainsFunc(saved, func(s Node) bool { return s.ID == n.id && !s.New }) {
		n.t.Fatalf("it would wait for the catalog at its next start, because it has saved %+v", saved)
	}
}

// differ returns an error that describes the first difference.
func differ(got, want map[string]map[int64]float64) error {
	for name, samples := range want {
		for at, v := range samples {
			if now, there := got[name][at]; !there || now != v {
				return fmt.Errorf("series %s at %d is %v (%v), not %v", name, at, now, there, v)
			}
		}
	}
	return errors.New("there are samples that nobody wrote")
}
