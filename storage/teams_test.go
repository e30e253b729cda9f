package storage

import (
	"errors"
	"maps"
	"testing"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

func TestCountTeamsAcrossShards(t *testing.T) {
	stores := apart(t, newRig(t, func(*Options) {}), 2)
	for i, name := range []string{"a", "b", "c", "self"} {
		b := floats(name, 1) // A live series counts, however old its samples are.
		b.Entries[0].Key = series.AppendKeyLabel(b.Entries[0].Key, "team", "shop")
		if name == "self" {
			b.Origin = series.OriginSelf
		}
		if _, err := stores[i%2].Append(t.Context(), tenant, b); err != nil {
			t.Fatal(err)
		}
	}
	named := func(pattern string) []*promlabels.Matcher {
		return []*promlabels.Matcher{promlabels.MustNewMatcher(promlabels.MatchRegexp, promlabels.MetricName, pattern)}
	}
	all := [][]*promlabels.Matcher{named(".*")}
	for i, s := range stores {
		for want, selectors := range map[int][][]*promlabels.Matcher{3: all, 2: {named("a|b"), named("b|self")}} {
			if got, err := s.CountTeams(t.Context(), tenant, "team", selectors); err != nil || !maps.Equal(got, map[string]int{"shop": want}) {
				t.Errorf("node %d, %v: got %v, %v, want %d", i, selectors, got, err, want)
			}
		}
	}
	reader := stores[2]
	reader.shards.Shards = func(series.Tenant) []shardrpc.Shard { return nil }
	if _, err := reader.CountTeams(t.Context(), tenant, "team", all); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("without a cluster: got %v", err)
	}
}
