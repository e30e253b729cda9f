package ring

import (
	"context"
	"errors"
	"slices"
	"testing"
)

// Of a replica without the catalog, one with it and one that is down, only the first holds up a tenant's deletion.
func TestDisconnected(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 5)
		for i, n := range c.nodes {
			n.ring.opts.ConfirmDeletions = func(context.Context) error {
				if i == 1 || i == 2 {
					return errors.New("cut off")
				}
				return nil
			}
		}
		c.nodes[2].kill()
		c.nodes[0].ring.inCluster = true
		if names, err := c.nodes[0].ring.Disconnected(t.Context()); err != nil || !slices.Equal(names, []string{c.nodes[1].ring.self.Name}) {
			t.Errorf("got %v, error %v", names, err)
		}
	})
}
