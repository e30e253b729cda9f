package ring

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/oldwal"
	"herringbone/storage/series"
)

// copyDisk returns a snapshot of a data directory, whose node may be running.
func copyDisk(t *testing.T, dir string) string {
	t.Helper()
	synctest.Wait()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

// revertTo stops a node and replaces its disk with a snapshot.
func (n *node) revertTo(snapshot string) {
	n.kill()
	n.dir = copyDisk(n.t, snapshot)
	time.Sleep(time.Second)
}

// revertDisk takes a snapshot of a node's disk, or reverts the disk to any earlier one. That destroys one copy of
// some writes, so the nodes with the other copies have to be available.
func (h *history) revertDisk(n *node) {
	earlier := h.disks[n.id]
	if len(earlier) == 0 || h.rnd.IntN(3) == 0 {
		h.disks[n.id] = append(earlier, copyDisk(h.t, n.dir))
		return
	}
	n.revertTo(earlier[h.rnd.IntN(len(earlier))])
	h.heal()
	for _, other := range h.nodes {
		if other != n && other.store == nil {
			other.start()
		}
	}
	h.settle()
}

// recovered waits until a node has dealt with the segments that it has set aside.
func (n *node) recovered() {
	n.t.Helper()
	n.until("done with its old segments", func() error {
		n.startMoved()
		left, err := filepath.Glob(filepath.Join(n.dir, oldwal.UnflushedDir, "*", "*.wal"))
		if len(left) > 0 {
			return fmt.Errorf("it has %v", left)
		}
		return err
	})
}

func (n *node) put(name string, v float64) {
	n.t.Helper()
	n.until("accepting writes", func() error { return n.write(name, series.Sample{V: v}) })
}

func (n *node) flushShard() {
	n.t.Helper()
	n.until("flushed", func() error { return n.store.FlushLocal(n.t.Context()) })
}

func (c *cluster) wantAfterRecovery(want map[string]map[int64]float64) {
	c.t.Helper()
	c.connected()
	for _, n := range c.nodes {
		n.flushShard()
		n.recovered()
	}
	if got, err := c.nodes[0].read(); err != nil || !reflect.DeepEqual(got, want) {
		c.t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestAllDisksRevertedDuringCatalogOutage(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var outage atomic.Bool
		c := &cluster{t: t, size: 3, url: sqlitePath(t), silent: true, away: func() error {
			if outage.Load() {
				return catalog.ErrUnavailable
			}
			return nil
		}}
		c.begin(3)
		c.connected()
		a := c.nodes[0]
		a.put("deleted", 1)
		a.put("overwritten", 1)
		var disks []string
		for _, n := range c.nodes {
			disks = append(disks, copyDisk(t, n.dir))
		}
		a.deleteSeries("deleted")
		for range 8 {
			a.put("overwritten", 2)
			a.put("later", 2)
			a.flushShard()
		}
		outage.Store(true)
		for i, n := range c.nodes {
			n.revertTo(disks[i])
		}
		for _, n := range c.nodes {
			n.start()
		}
		a.put("later", 3)
		outage.Store(false)
		c.wantAfterRecovery(map[string]map[int64]float64{"overwritten": {0: 2}, "later": {0: 3}})
	})
}

// A reverted replica and one that was down flush a segment without the writes that only the third still has.
func TestFlushWithoutTheOnlyCopy(t *testing.T) {
	for _, killed := range []bool{false, true} {
		t.Run(fmt.Sprint("killed=", killed), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.connected()
				a, holder, absent := c.nodes[0], c.nodes[1], c.nodes[2]
				a.put("only", 1)
				a.deleteSeries("only")
				absent.kill()
				time.Sleep(time.Minute)
				disk := copyDisk(t, a.dir)
				for _, name := range []string{"only", "deleted", "overwritten"} {
					holder.put(name, 2)
				}
				if c.network.isolate(holder.number, true); killed {
					holder.kill()
				}
				a.revertTo(disk)
				a.start()
				absent.start()
				a.put("overwritten", 3)
				a.put("deleted", 3)
				a.deleteSeries("deleted")
				if c.network.isolate(holder.number, false); killed {
					holder.start()
				}
				c.wantAfterRecovery(map[string]map[int64]float64{"only": {0: 2}, "overwritten": {0: 3}})
			})
		})
	}
}
