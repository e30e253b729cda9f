package ring

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"herringbone/storage/series"
)

// several is how many series are written so that each of two shards has some.
const several = 10

// A node that has missed that its shard has no series any more cannot write to it: nobody would
// look there.
func TestWriteToAnEarlierPlace(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newShards(t, 3, 2)
		c.connected()
		a, late := c.nodes[0], c.nodes[3]
		a.until("aware of all nodes", func() error { return a.ring.SetShardCount(t.Context(), 2) })
		late.until("aware of two shards", func() error { return late.write("first", series.Sample{T: 1, V: 1}) })
		before := late.ring.shardMap()
		late.missed.Store(before)
		if err := a.ring.SetShardCount(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		acknowledged := make([]bool, several)
		for i := range several {
			wg.Go(func() {
				for began := time.Now(); !acknowledged[i] && time.Since(began) < 3*time.Second; time.Sleep(routePause) { // It may connect to the others again.
					acknowledged[i] = late.writeWithin(time.Second, fmt.Sprint(i), series.Sample{T: 1, V: 1}) == nil
				}
			})
		}
		wg.Wait()
		got, err := a.read()
		if err != nil {
			t.Fatal(err)
		}
		for i, acked := range acknowledged {
			if acked && got[fmt.Sprint(i)] == nil {
				t.Errorf("series %d was acknowledged and is not found", i)
			}
		}
		late.missed.Store(nil)
		late.until("aware of one shard", func() error { return late.write("last", series.Sample{T: 1, V: 1}) })
	})
}

// A node whose shard had no series knows that it may have some when it is asked.
func TestReadFromANewPlace(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newShards(t, 3, 2)
		c.connected()
		a, late := c.nodes[0], c.nodes[3]
		late.kill()
		late.alone = true
		late.start()
		c.connected()
		if _, err := late.read(); err != nil {
			t.Fatal(err)
		}
		all, err := a.ring.read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		before := slices.DeleteFunc(slices.Clone(all), func(n Node) bool { return n.ID == c.nodes[5].id })
		a.knows.Store(&before) // As if the last node had come just now.
		if err := a.ring.look(t.Context()); err != nil {
			t.Fatal(err)
		}
		a.knows.Store(nil)
		if err := a.ring.SetShardCount(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		for i := range several {
			if err := a.write(fmt.Sprint(i), series.Sample{T: 1, V: 1}); err != nil {
				t.Fatal(err)
			}
		}
		late.until("sure", func() error {
			got, err := late.read()
			if err == nil && len(got) != several {
				t.Errorf("%d of %d series are found", len(got), several)
			}
			return err
		})
	})
}
