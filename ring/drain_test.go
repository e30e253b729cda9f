package ring

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"herringbone/internal/seed"
	"herringbone/ring/member"
	"herringbone/storage/backup"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/oldwal"
	"herringbone/storage/series"
)

func wantLosses(t *testing.T, c *catalog.Catalog, want int) {
	t.Helper()
	if all, err := backup.Losses(t.Context(), c); err != nil || len(all) != want {
		t.Errorf("recorded losses: %+v, %v; want %d", all, err, want)
	}
}

func (c *cluster) replaceDisks(nodes ...*node) {
	for _, n := range nodes {
		n.kill()
		n.id, n.dir = n.id+"'", c.t.TempDir()
	}
	for _, n := range nodes {
		n.start()
	}
	c.settled()
}

// Each replica accepts writes until its own shutdown. Afterwards, none of their disks is needed.
func TestShutdownFlushes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c, rnd := newCluster(t, 3), seed.Rand(t)
		var acknowledged sync.Map
		for round := range 4 {
			c.connected()
			var stops sync.WaitGroup
			for _, n := range c.nodes {
				n.ready()
			}
			for _, n := range c.nodes {
				writes := 1 + rnd.IntN(1+3*round)
				stops.Go(func() {
					for i := range writes {
						if name := fmt.Sprint(round, n.number, i); n.write(name, series.Sample{V: 1}) == nil {
							acknowledged.Store(name, true)
						}
						time.Sleep(40 * time.Millisecond)
					}
					if err := n.ring.Drain(t.Context()); err != nil {
						t.Errorf("node %d: %v", n.number, err)
					}
					n.kill()
				})
			}
			stops.Wait()
			c.replaceDisks(c.nodes...)
		}
		a := c.nodes[0]
		a.put("unflushed", 1)
		got, err := a.read()
		for name := range acknowledged.Range {
			if got[name.(string)] == nil {
				t.Errorf("series %q is missing: %v", name, err)
			}
		}
	})
}

func TestLostQuorumIsRecorded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		a := c.nodes[0]
		a.put("unflushed", 1)
		c.replaceDisks(c.nodes[1])
		wantLosses(t, a.catalog, 0)
		c.replaceDisks(c.nodes[1:]...)
		wantLosses(t, a.catalog, 1)

		// The catalog cannot tell whether replicas have run again after a clean shutdown.
		for _, n := range c.nodes[1:] {
			if err := n.ring.Drain(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.replaceDisks(c.nodes[1:]...)
		wantLosses(t, a.catalog, 2)
	})
}

func TestShutdownWithoutQuorum(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		c.nodes[2].kill()
		time.Sleep(time.Minute)
		c.nodes[0].put("unflushed", 1)
		c.nodes[1].kill()
		if c.nodes[0].ring.Drain(t.Context()) == nil {
			t.Error("no error, although a sample is not in files")
		}
	})
}

func TestNewDirectoryRecordsLoss(t *testing.T) {
	simulate(t, func(t *testing.T) {
		start := nodesOf(t, sqlitePath(t))
		start("a", "flushed", false)
		start("a", "unflushed", true)
		wantLosses(t, start("a", "unflushed", true).catalog, 0)
		wantLosses(t, start("a", "empty", false).catalog, 1)
	})
}

// A catalog that was recovered from its log, or that the node could not reach, has only Writable.
func TestWritableNodeRecordsLoss(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for want, stop := range []string{"clean", "killed"} {
			for _, successor := range []string{"a", "other"} {
				start := nodesOf(t, sqlitePath(t))
				old := start("a", "old", false)
				err := old.TellAbout(t.Context(), member.About{WALState: catalog.WALState{Writable: true}})
				if err == nil && stop == "clean" {
					err = old.ReleaseNames(t.Context())
				}
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * nameTerm)
				m := start(successor, "new", false)
				_ = m.ForgetUnflushed(t.Context(), "a") // It fails if there is nothing to forget.
				wantLosses(t, m.catalog, want)
			}
		}
	})
}

func TestRestoredWALOnlyFillsGaps(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		a := c.nodes[0]
		a.put("lost", 1)
		a.deleteSeries("lost")
		for _, name := range []string{"lost", "deleted", "overwritten"} {
			a.put(name, 2)
		}
		uploaded := copyDisk(t, filepath.Join(a.dir, manifest.ShardDir(0)))
		at, version := time.Now(), a.catalog.Snapshot().Version()
		for _, n := range c.nodes {
			c.network.isolate(n.number, true)
		}
		c.replaceDisks(c.nodes...)
		a.put("overwritten", 3)
		a.deleteSeries("deleted")
		if err := oldwal.Restore(a.dir, "", at, func(dir string) (int64, error) { return version, os.CopyFS(dir, os.DirFS(uploaded)) }); err != nil {
			t.Fatal(err)
		}
		a.until("recovered", a.ring.checkRecovered)
		c.wantAfterRecovery(map[string]map[int64]float64{"lost": {0: 2}, "overwritten": {0: 3}})
		if n := oldwal.CountKept(a.dir); n != 1 {
			t.Errorf("%d segments were kept, want the one with the conflicting value", n)
		}
	})
}
