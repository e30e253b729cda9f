package catalog

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// invalidationModel records when tombstones were added and lifted.
type invalidationModel struct {
	rnd    *rand.Rand
	live   []Tombstone
	events []tombstoneEvent
}

type tombstoneEvent struct {
	Tombstone
	version int64
}

var invalidatedTenants = []series.Tenant{"a", "b", "c"}

const invalidatedMaxT = 1 << 30

// edit returns a random edit that will get the given version.
func (m *invalidationModel) edit(version int64) Edit {
	e := Edit{Token: fmt.Sprint(version)}
	if len(m.live) > 0 {
		i := m.rnd.IntN(len(m.live))
		if m.rnd.IntN(4) == 0 {
			e.Purged = []Purge{{Tombstone: m.live[i].ID, Rows: 1}}
		} else {
			e.Lift = []string{m.live[i].ID}
			m.events = append(m.events, tombstoneEvent{m.live[i], version})
			m.live = slices.Delete(m.live, i, i+1)
		}
	}
	if m.rnd.IntN(3) > 0 {
		added := tombstone(e.Token, "up")
		added.Tenant = invalidatedTenants[m.rnd.IntN(len(invalidatedTenants))]
		added.MinT = m.rnd.Int64N(invalidatedMaxT / 2)
		added.MaxT = added.MinT + m.rnd.Int64N(1000)
		if m.rnd.IntN(2) == 0 {
			added.Cause, added.Rule = manifest.Expired, "rule"
		}
		e.Tombstones = []Tombstone{added}
		m.live = append(m.live, added)
		m.events = append(m.events, tombstoneEvent{added, version})
	}
	return e
}

func (m *invalidationModel) changedSince(version int64, tenant series.Tenant) (ranges []series.TimeRange) {
	for _, e := range m.events {
		if e.version > version && e.Tenant == tenant {
			ranges = append(ranges, series.TimeRange{MinT: e.MinT, MaxT: e.MaxT})
		}
	}
	return series.Union(ranges)
}

// invalidationCase describes a history of two catalogs that take turns to add and lift tombstones. Each must report exactly
// the affected tenants and times. Only if rows are dropped may it report everything instead.
type invalidationCase struct {
	trimReceipts bool
	ageOut       bool
}

func (c invalidationCase) run(t *testing.T, open Open) {
	now := time.Unix(1_700_000_000, 0)
	o := clock(&now)
	if c.trimReceipts {
		o.MaxReceiptBytes = 1
	}
	nodes := []*Catalog{open(t, o), open(t, o)}
	var seen [2][]int64 // The versions at which each node may have cached a result.
	var version int64
	m := invalidationModel{rnd: random(t)}
	everything := []series.TimeRange{{MaxT: invalidatedMaxT}}
	for range tier.Size(8, 25, 80) {
		writer := nodes[m.rnd.IntN(2)]
		for range 1 << m.rnd.IntN(5) {
			if c.ageOut && m.rnd.IntN(4) == 0 {
				now = now.Add(expiredAge + time.Second)
			}
			version = commit(t, writer, m.edit(version+1)).Version()
		}
		for i, node := range nodes {
			if m.rnd.IntN(4) == 0 { // It may catch up through a commit of its own.
				continue
			}
			if err := node.Refresh(t.Context()); err != nil {
				t.Fatal(err)
			}
			seen[i] = append(seen[i], version)
			for _, since := range seen[i] {
				for _, tenant := range invalidatedTenants {
					got, want := node.Snapshot().ChangedSince(since, tenant, 0, invalidatedMaxT), m.changedSince(since, tenant)
					forgot := (c.trimReceipts || c.ageOut) && slices.Equal(got, everything)
					if !forgot && !slices.Equal(got, want) {
						t.Fatalf("node %d, tenant %s, versions %d to %d: got %v, want %v", i, tenant, since, version, got, want)
					}
				}
			}
		}
	}
}

func corruptMissedTombstone(t *testing.T, open Open) {
	a, b := open(t, DefaultOptions()), open(t, DefaultOptions())
	known := commit(t, b, add("1", file("a", 1))).Version()
	commit(t, a, lay("2", tombstone("t", "up")))
	commit(t, a, Edit{Token: "3", Lift: []string{"t"}})
	if _, err := writePool(a).Exec(`UPDATE tombstones SET tenant = 'other'`); err != nil {
		t.Fatal(err)
	}
	if err := b.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	same(t, "changes", []series.TimeRange{{MaxT: 9}}, b.Snapshot().ChangedSince(known, series.DefaultTenant, 0, 9))
}
