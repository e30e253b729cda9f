package ring

import (
	"errors"
	"fmt"
	"testing"
)

func TestIdleNodeReopensAfterAnInterruptedMove(t *testing.T) {
	simulate(t, func(t *testing.T) {
		shard, spare := newForwarder(t)
		shard[2].kill()
		shard[0].forget(shard[2])
		spare.ring.joining.Store(true) // As after a failed attempt to take the slot.
		spare.until("reassigned", func() error {
			if err := spare.ring.look(t.Context()); !errors.Is(err, ErrReassigned) {
				return fmt.Errorf("not reassigned: %w", err)
			}
			return nil
		})
	})
}
