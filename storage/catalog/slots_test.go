package catalog

import (
	"errors"
	"testing"
	"time"
)

func TestSlotsAndAwaitedNodes(t *testing.T) {
	for name, database := range logDatabases {
		t.Run(name, func(t *testing.T) {
			r, c := newLogRig(t, database(t))
			ctx, free := t.Context(), Slot{Name: "replica/0"}
			r.must(c.DescribeSlot(ctx, free, "vacant"))
			held, err := c.TakeSlot(ctx, free.Name, "a")
			r.must(err)
			if err := c.DescribeSlot(ctx, free, "late"); !errors.Is(err, ErrHeld) {
				t.Errorf("describing a taken slot as free: %v", err)
			}
			r.must(c.ReleaseSlot(ctx, held))
			if all, err := c.Slots(ctx); err != nil || len(all) != 1 || all[0] != (Slot{Name: free.Name, Fence: 2, About: "vacant"}) {
				t.Errorf("got %v, %v", all, err)
			}

			for name, about := range map[string]string{
				"node/a": `{"unflushed":true}`, "node/b": `{"version":"0.4.0","writable":true}`,
				"node/c": `{"other":{"unflushed":true}}`, "node/d": "", "tokens/a": "not JSON",
			} {
				l, err := c.Acquire(ctx, name, name, time.Hour)
				r.must(errors.Join(err, c.Describe(ctx, l, about)))
			}
			r.must(c.Current(ctx))
			if got := c.Holders(); len(got) != 2 || got[0].ID != "node/a" || got[1].ID != "node/b" {
				t.Errorf("got %v", got)
			}
		})
	}
}
