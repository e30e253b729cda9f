package storage

import (
	"fmt"
	"slices"
	"testing"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/budget"
	"herringbone/storage/budget/budgettest"
	"herringbone/storage/head"
	"herringbone/storage/series"
)

func TestSearchForFewSeriesIsSmallHoweverManyValuesALabelHas(t *testing.T) {
	memory := budgettest.New(t, budget.MinMemory, 0)
	known := newFilledReplica(t, memory).known.Tenant(tenant)
	budgettest.FillLarge(t, memory)
	matcher := promlabels.MustNewMatcher
	for _, c := range []struct {
		metric, id *promlabels.Matcher
		want       int
	}{
		{matcher(promlabels.MatchEqual, "__name__", "m1"), matcher(promlabels.MatchNotEqual, "id", ""), 4},
		{matcher(promlabels.MatchEqual, "__name__", "m1"), matcher(promlabels.MatchRegexp, "id", ".*[^4]"), 3},
		{matcher(promlabels.MatchEqual, "__name__", "l"), matcher(promlabels.MatchEqual, "id", ""), 1},
		{matcher(promlabels.MatchRegexp, "__name__", "l|m1|m2"), matcher(promlabels.MatchRegexp, "id", ".+"), 8},
		{matcher(promlabels.MatchEqual, "__name__", "nothing"), matcher(promlabels.MatchNotEqual, "id", ""), 0},
	} {
		reservation, found := memory.Open(), 0
		err := known.Search(budget.WithReservation(t.Context(), reservation), []*promlabels.Matcher{c.id, c.metric}, func(*head.Series) bool {
			found++
			return true
		})
		reservation.Close()
		if err != nil || found != c.want {
			t.Errorf("{%v, %v}: found %d series, want %d: %v", c.metric, c.id, found, c.want, err)
		}
	}
}

// Labels have from 2 to 200 values, so a matcher is sometimes resolved in the index, and sometimes tested on each series.
func TestSearchFindsExactlyTheMatchingSeries(t *testing.T) {
	rng, s, b := seed.Rand(t), newRig(t, func(*Options) {}).store, &series.Batch{}
	names, values := []string{"__name__", "few", "some", "many"}, []int{5, 2, 20, 200}
	for range 400 {
		var pairs []string
		for i, name := range names {
			if i == 0 || rng.IntN(4) > 0 {
				pairs = append(pairs, name, fmt.Sprint("v", rng.IntN(values[i])))
			}
		}
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, promlabels.FromStrings(pairs...)), Samples: 1})
		b.Samples = append(b.Samples, series.Sample{T: 1, V: 1})
	}
	if _, err := s.Append(t.Context(), tenant, b); err != nil {
		t.Fatal(err)
	}
	search := func(matchers []*promlabels.Matcher) (found []*head.Series) {
		if err := s.known.Tenant(tenant).Search(t.Context(), matchers, func(s *head.Series) bool {
			found = append(found, s)
			return true
		}); err != nil {
			t.Fatal(err)
		}
		return found
	}
	all, patterns := search(nil), []string{"", "v0", "v1", "v0|v1", "v1|", "v1.*", ".+", ".*"}
	for range 2000 {
		matchers := make([]*promlabels.Matcher, 1+rng.IntN(4))
		for i := range matchers {
			matchers[i] = promlabels.MustNewMatcher(promlabels.MatchType(rng.IntN(4)), names[rng.IntN(len(names))], patterns[rng.IntN(len(patterns))])
		}
		want := slices.DeleteFunc(slices.Clone(all), func(s *head.Series) bool { return !series.Matches(s.Labels, matchers) })
		if got := search(matchers); !slices.Equal(got, want) {
			t.Fatalf("%v: found %d series, want %d", matchers, len(got), len(want))
		}
	}
}
