package forward

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/common/model"
)

// forwardOnce starts a forwarder, writes a sample for each tenant, and stops it again. It returns what has arrived, and the bytes
// that are held.
func forwardOnce(t *testing.T, o Options, others OtherTenants, metric string) (got []string, held int64) {
	t.Helper()
	o.OtherTenants, o.Receivers[0].QueueConfig.BatchSendDeadline = others, model.Duration(time.Second)
	to, f := &fakeReceiver{}, mustForward(t, o)
	f.queues[0].client.Client.Transport.(*transport).next = to
	f.Forward("default", agedBatch(0, metric))
	f.Forward("b", agedBatch(0, metric))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := f.Run(ctx); err != nil {
		t.Fatal(err)
	}
	if held = f.queues[0].heldBytes(); f.Backlog() != 0 || (held > 0) != (len(f.Warnings()) > 0) {
		t.Errorf("%d bytes are held and %d are still to be sent; warnings: %q", held, f.Backlog(), f.Warnings())
	}
	return to.lines, held
}

func TestOtherTenantsWaitForADecision(t *testing.T) {
	for name, c := range map[string]struct {
		decision OtherTenants
		want     []string
	}{
		"sent":    {SendOthers, []string{"b __name__=first", "b __name__=second", "default __name__=second"}},
		"skipped": {SkipOthers, []string{"default __name__=second"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := forwardTo(t, noAddress, "")
			got, held := forwardOnce(t, o, Options{}.OtherTenants, "first")
			if wantLines(t, got, "default __name__=first"); held == 0 {
				t.Errorf("%s: nothing is held before the decision", name)
			}
			got, held = forwardOnce(t, o, c.decision, "second")
			slices.Sort(got)
			if wantLines(t, got, c.want...); held != 0 {
				t.Errorf("%s: %d bytes are held after the decision", name, held)
			}
		})
	}
}

// A node without tenants does not split a queue of format version 1, which can still have their records.
func TestSharedLaneHoldsOtherTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := forwardTo(t, noAddress, "")
		o.SingleTenant = true
		writeVersion1Queue(t, o, "c/old", "default/old")
		got, _ := forwardOnce(t, o, HoldOthers, "first")
		wantLines(t, got, " __name__=old", " __name__=first")
		if got, _ = forwardOnce(t, o, SendOthers, "second"); !slices.Contains(got, "c __name__=old") {
			t.Errorf("received %q", got)
		}
	})
}
