package head

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// The counts by team equal a recount after any sequence of writes, imports, replays, deletes, idle periods, layout changes
// and changes of the label.
func TestTeamCountsMatchRecount(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	r := NewRegistry(series.DefaultLimits())
	label, owns := "ns", func([]byte) bool { return true }
	var index *Index
	recount := func(withHistory bool) map[string]int {
		counts := map[string]int{}
		index.byID.All(func(_ uint64, s *Series) bool {
			if !s.isExempt() && (withHistory || !s.isHistory()) && owns(canonical(nil, s.Labels)) {
				counts[s.Labels.Get(label)]++
			}
			return true
		})
		return counts
	}
	scratch := NewScratch()
	r.MayAdd = func(_ series.Tenant, ls promlabels.Labels, _ series.Origin, has Counts) error {
		value, want := ls.Get(label), recount(scratch.History)
		if active, teams := has.OfTeam(label, value); active != want[value] || teams != len(want) {
			t.Errorf("%s=%q has %d series of %d teams, want %v", label, value, active, teams, want)
		}
		if want[value] >= 8 {
			return series.ErrLimit
		}
		return nil
	}
	index = r.EnsureTenant("a")
	for now := range int64(3000) {
		team := []string{"", "a", "b", "c"}[rng.IntN(4)]
		ls := promlabels.FromStrings("__name__", "m", "id", fmt.Sprint(rng.IntN(20)), "ns", team).WithoutEmpty()
		switch op := rng.IntN(100); {
		case op < 75:
			scratch.History, scratch.Exempt = op < 15, op == 15
			a, err := index.Resolve(nil, canonical(nil, ls), scratch, now)
			if err == nil && index.Admit(a.Series(), scratch) == nil && scratch.Exempt {
				index.Exempt(a.Series())
			}
		case op < 85: // Replay and replication ignore the limit.
			index.Activate(index.Ensure(ls, scratch, now))
		case op < 89:
			if err := index.Deactivate(t.Context(), []*promlabels.Matcher{promlabels.MustNewMatcher(promlabels.MatchEqual, "ns", team)}); err != nil {
				t.Fatal(err)
			}
		case op < 96:
			r.Purge(time.Unix(now, 0), time.Duration(rng.IntN(100))*time.Second)
		case op < 98:
			label = []string{"ns", "id"}[rng.IntN(2)]
		default:
			shards := 1 + rng.Uint64N(2)
			owns = func(key []byte) bool { return series.HashKey(key)%shards == 0 }
			index.SetOwned(owns)
		}
		if diff := cmp.Diff(recount(false), maps.Collect(index.Teams(label))); diff != "" {
			t.Fatalf("step %d (-recount +counts):\n%s", now, diff)
		}
	}
}
