package remote

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/remote/election"
	"herringbone/storage/series"
)

func TestStandbysAreCountedAndBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPairNode(t, newBallot())
		standbys := func() []election.Standby { return n.opts.Pipeline.Standbys(series.DefaultTenant)["default/eu"] }
		n.send(t, "eu", "a")
		n.send(t, "eu,eu,us", "b") // It is elected for us.
		n.send(t, "eu", "b")
		*n.fail = errors.New("the disk is full")
		n.send(t, "eu", "a")
		if status := n.send(t, "eu", "b"); status != 503 {
			t.Fatalf("the standby got %d, but must retry", status)
		}
		if got := standbys(); len(got) != 1 || got[0].Replica != "b" || got[0].Dropped != 3 {
			t.Errorf("got %+v, want b with its 3 acknowledged samples", got)
		}
		if got := n.opts.Pipeline.Standbys("other"); len(got) > 0 {
			t.Errorf("another tenant has %+v", got)
		}
		for i := range 100 {
			n.send(t, "eu", fmt.Sprint("pod-", i))
			n.send(t, "eu", "b")
		}
		if got := standbys(); len(got) != 32 || got[30].Replica != "pod-99" || got[31].Dropped != 3 {
			t.Errorf("got %+v, want the 32 most recent", got)
		}
		time.Sleep(16 * time.Minute)
		if got := standbys(); len(got) > 0 {
			t.Errorf("silent standbys remain: %+v", got)
		}
	})
}
