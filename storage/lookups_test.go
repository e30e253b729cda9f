package storage

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// lookupLabels have from 2 to 300 values, so that lookups sometimes intersect postings, and sometimes read series.
var lookupLabels = []struct {
	name   string
	values int
}{{"__name__", 3}, {"few", 2}, {"some", 12}, {"many", 300}, {"rare", 5}}

// lookupTimes is the time in which lookupBatch has samples.
const lookupTimes = 1000

// lookupBatch has one sample each of n series. Only the metric v0 has the label "rare", and "some" often follows from "few".
func lookupBatch(rng *rand.Rand, n int) *series.Batch {
	b := &series.Batch{}
	for range n {
		pairs := map[string]string{}
		for i, l := range lookupLabels {
			if i == 0 || rng.IntN(8) > 0 {
				pairs[l.name] = fmt.Sprint("v", rng.IntN(l.values))
			}
		}
		if pairs["__name__"] != "v0" || rng.IntN(20) > 0 {
			delete(pairs, "rare")
		}
		if pairs["few"] == "v0" {
			pairs["some"] = fmt.Sprint("v", rng.IntN(3))
		}
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, promlabels.FromMap(pairs)), Samples: 1})
		b.Samples = append(b.Samples, series.Sample{T: rng.Int64N(lookupTimes), V: 1})
	}
	return b
}

func lookupMatchers(rng *rand.Rand, n int) (matchers []*promlabels.Matcher) {
	patterns := []string{"", "v0", "v1", "v0|v1", "v1|", "v1.*", ".+", ".*"}
	for range n {
		l := lookupLabels[rng.IntN(len(lookupLabels))]
		m := promlabels.MustNewMatcher(promlabels.MatchEqual, l.name, fmt.Sprint("v", rng.IntN(l.values)))
		if rng.IntN(3) == 0 {
			m = promlabels.MustNewMatcher(promlabels.MatchType(rng.IntN(4)), l.name, patterns[rng.IntN(len(patterns))])
		}
		matchers = append(matchers, m)
	}
	return matchers
}

func selectLabels(t *testing.T, source series.Source, q series.Query) (found []promlabels.Labels) {
	t.Helper()
	set, err := source.Select(t.Context(), tenant, q)
	if err != nil {
		t.Fatal(err)
	}
	for set.Next() {
		found = append(found, set.At().Labels().Copy())
	}
	if err := set.Close(); err != nil {
		t.Fatal(err)
	}
	return found
}

// checkLookups compares lookups with the labels of all series that the query selects without a limit.
func checkLookups(t *testing.T, source series.Source, q series.Query, label string, limit int) {
	t.Helper()
	want := map[string][]string{}
	for _, ls := range selectLabels(t, source, q) {
		want["series"] = append(want["series"], ls.String())
		ls.Range(func(l promlabels.Label) { want["names"] = append(want["names"], l.Name) })
		if ls.Has(label) {
			want["values"] = append(want["values"], ls.Get(label))
		}
	}
	q.Limit = limit
	names, err := source.LabelNames(t.Context(), tenant, q)
	if err != nil {
		t.Fatal(err)
	}
	values, err := source.LabelValues(t.Context(), tenant, label, q)
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, ls := range selectLabels(t, source, q) {
		found = append(found, ls.String())
	}
	slices.Sort(found)
	for kind, got := range map[string][]string{"names": names, "values": values, "series": found} {
		all := slices.Compact(slices.Sorted(slices.Values(want[kind])))
		count := len(all)
		if limit > 0 {
			count = min(count, limit)
		}
		// Only a sorted subset of the right size has these properties.
		isSubset := len(series.MergeStrings(all, got)) == len(all)
		if len(got) != count || !isSubset {
			t.Fatalf("%s (label %q) of %+v:\ngot %q\nwant %d of %q", kind, label, q, got, count, all)
		}
	}
}

func TestLookupsAgreeWithSelect(t *testing.T) {
	t.Parallel()
	rng := seeded(t)
	stores := apart(t, newRig(t, func(o *Options) { o.BlockSeries = 16 }), 2)
	for round := range 6 {
		b := lookupBatch(rng, []int{6000, 30, 300}[min(round, 2)]) // The first has over 1,000 series per metric.
		for i, s := range stores[:2] {
			if _, err := s.Append(t.Context(), tenant, share(b, i, 2)); err != nil {
				t.Fatal(err)
			}
		}
		var err error
		switch round {
		case 1:
			err = stores[0].Freeze()
		case 2:
			err = stores[1].FlushLocal(t.Context())
		case 4:
			from := rng.Int64N(lookupTimes)
			_, err = stores[0].Delete(t.Context(), tenant, from, from+lookupTimes/2, []*promlabels.Matcher{promlabels.MustNewMatcher(promlabels.MatchEqual, "few", "v1")})
		}
		if err != nil {
			t.Fatal(err)
		}
		for range 60 {
			var filter restrict.Filter
			if rng.IntN(4) == 0 {
				filter = restrict.New(lookupMatchers(rng, 1), lookupMatchers(rng, 2))
			}
			q := series.Query{Matchers: lookupMatchers(rng, rng.IntN(4)), MinT: math.MinInt64, MaxT: math.MaxInt64, NoSamples: true}
			if len(q.Matchers) > 0 && rng.IntN(2) == 0 { // Without matchers, the range is not exact.
				q.MinT = rng.Int64N(lookupTimes)
				q.MaxT = q.MinT + rng.Int64N(1+rng.Int64N(lookupTimes/10))
			}
			source := &restrict.Source{Series: stores[rng.IntN(len(stores))], Filter: func(context.Context) restrict.Filter { return filter }}
			checkLookups(t, source, q, lookupLabels[rng.IntN(len(lookupLabels))].name, []int{0, 0, 1, 3, 40}[rng.IntN(5)])
		}
	}
}

func TestLimitedLookupTakesTheNewestSeries(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	for day, pods := range [][]string{{"a", "b"}, {"x", "y", "z"}} {
		for _, pod := range pods {
			r.append(podSamples(pod, historyFirstDay+int64(day), []float64{1}))
		}
		r.flush()
	}
	var pods []string
	for _, ls := range selectLabels(t, r.store, series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64, NoSamples: true, Limit: 2}) {
		pods = append(pods, ls.Get("pod"))
	}
	if !slices.Equal(pods, []string{"x", "y"}) {
		t.Errorf("got the pods %v, want the first two of the newest file", pods)
	}
}
