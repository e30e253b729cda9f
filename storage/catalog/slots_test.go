package catalog

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/storage/storagetest"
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

// The rows are changed directly, because neither an earlier release nor a failover announces a change.
func TestEveryChangeOfSlotsIsSeen(t *testing.T) {
	for name, database := range logDatabases {
		t.Run(name, func(t *testing.T) {
			r, c := newLogRig(t, database(t))
			const held = "9000000000000000"
			a, b := Slot{"replica/0", "a", 1, "first"}, Slot{"replica/1", "b", 1, "second"}
			for _, step := range []struct {
				statement string
				want      []Slot
			}{
				{`INSERT INTO leases VALUES ('replica/0', 'a', 1, ` + held + `, 'first')`, []Slot{a}},
				{`INSERT INTO leases VALUES ('replica/1', 'b', 1, ` + held + `, 'second')`, []Slot{a, b}},
				{`INSERT INTO leases VALUES ('node/x', 'x', 1, ` + held + `, '{"writable":true}')`, []Slot{a, b}},
				{`UPDATE leases SET about = 'third' WHERE holder = 'b'`, []Slot{a, {b.Name, "b", 1, "third"}}},
				{`UPDATE leases SET holder = 'c' WHERE holder = 'b'`, []Slot{a, {b.Name, "c", 1, "third"}}},
				{`UPDATE leases SET fence = 2 WHERE holder = 'c'`, []Slot{a, {b.Name, "c", 2, "third"}}},
				{`UPDATE leases SET expires_at = 0 WHERE holder = 'c'`, []Slot{a, {b.Name, "", 2, "third"}}},
				{`DELETE FROM leases WHERE holder = 'c'`, []Slot{a}},
				{`DELETE FROM leases`, nil},
			} {
				_, err := writePool(c).Exec(step.statement)
				r.must(err)
				var wantHeld []Slot
				for _, s := range step.want {
					if s.Holder != "" {
						wantHeld = append(wantHeld, Slot{Name: s.Name, Holder: s.Holder, About: s.About})
					}
				}
				for range 2 { // The second time, nothing has changed.
					got, err := c.Slots(t.Context())
					r.must(errors.Join(err, c.Current(t.Context())))
					if gotHeld := c.LastKnownSlots(); !slices.Equal(got, step.want) || !slices.Equal(gotHeld, wantHeld) {
						t.Fatalf("after %s: the slots are %v, and the held ones %v", step.statement, got, gotHeld)
					}
					clear(got)
				}
			}
		})
	}
}

func TestUnchangedSlotsAreNotSent(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	proxy := storagetest.NewProxy(t, server.Address)
	ctx, c := t.Context(), connect(t, strings.Replace(server.Database(), server.Address, proxy.Address, 1))
	taken := 0
	bytesWith := func(slots int) int64 {
		for ; taken < slots; taken++ {
			s, err := c.TakeSlot(ctx, fmt.Sprint(SlotPrefix, taken), fmt.Sprint("node-", taken))
			if err := errors.Join(err, c.DescribeSlot(ctx, s, strings.Repeat("x", 200))); err != nil {
				t.Fatal(err)
			}
		}
		least := int64(math.MaxInt64)
		for range 10 { // The first attempts fetch the slots, and prepare the statements.
			before := proxy.Bytes()
			all, err := c.Slots(ctx)
			if err := errors.Join(err, c.Current(ctx)); err != nil || len(all) != slots || len(c.Holders()) != slots {
				t.Fatalf("%d slots and %d holders, want %d: %v", len(all), len(c.Holders()), slots, err)
			}
			least = min(least, proxy.Bytes()-before)
		}
		return least
	}
	if few, many := bytesWith(3), bytesWith(30); few == 0 || many > 2*few {
		t.Errorf("a check and a membership refresh take %d bytes with 3 replicas, and %d with 30", few, many)
	}
}
