package head

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	promlabels "github.com/prometheus/prometheus/model/labels"
	promstorage "github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/index"

	"herringbone/internal/seed"
)

// Lists are what a plain map of all series says, whatever is added and removed; each
// value is named once, in the order in which values came.
func TestPostings(t *testing.T) {
	rng := seed.Rand(t)
	p := newPostings()
	live := map[promstorage.SeriesRef]*Series{}
	next := uint64(0)
	for range 200 {
		var added []*Series
		for range rng.IntN(30) {
			s := &Series{ID: next, Labels: promlabels.FromStrings("a", fmt.Sprint(rng.IntN(5)), "b", fmt.Sprint(rng.IntN(200)))}
			next++
			added, live[posting(s.ID)] = append(added, s), s
		}
		p.add(added)
		removed, affected := map[promstorage.SeriesRef]struct{}{}, map[promlabels.Label]struct{}{}
		for _, ref := range slices.Sorted(maps.Keys(live)) {
			s := live[ref]
			if rng.IntN(8) == 0 {
				removed[ref] = struct{}{}
				s.Labels.Range(func(l promlabels.Label) { affected[l] = struct{}{} })
				delete(live, ref)
			}
		}
		p.remove(removed, affected)
		for _, name := range []string{"a", "b"} {
			checkPostings(t, p, name, live)
		}
	}
}

func checkPostings(t *testing.T, p *postings, name string, live map[promstorage.SeriesRef]*Series) {
	t.Helper()
	want := map[string][]promstorage.SeriesRef{}
	for _, ref := range slices.Sorted(maps.Keys(live)) {
		v := live[ref].Labels.Get(name)
		want[v] = append(want[v], ref)
	}
	checkSorted(t, p, name, want)
	for l := range p.values(name) {
		if refs := slices.Collect(l.refs.all()); !slices.Equal(refs, want[l.value]) {
			t.Fatalf("%s=%s: %v, want %v", name, l.value, refs, want[l.value])
		}
		delete(want, l.value)
	}
	if len(want) > 0 {
		t.Fatalf("%s: values are missing: %v", name, want)
	}
}

// checkSorted checks the values in their order; emptied ones may be among them.
func checkSorted(t *testing.T, p *postings, name string, want map[string][]promstorage.SeriesRef) {
	t.Helper()
	var got []string
	for _, v := range p.sorted(name) {
		if !p.refs(v.list).empty() {
			got = append(got, v.value)
		}
	}
	if !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
		t.Fatalf("%s: values %q, want %v", name, got, want)
	}
}

// TestRefList moves through lists as Prometheus' own postings do. Copies stay as they are.
func TestRefList(t *testing.T) {
	rng := seed.Rand(t)
	for range 300 {
		var list, before refList
		var want, wantBefore []promstorage.SeriesRef
		ref, most := promstorage.SeriesRef(0), []uint64{1, 3, 200, 1 << 40}[rng.IntN(4)]
		for range rng.IntN(2000) {
			if rng.IntN(1000) == 0 {
				before, wantBefore = list, slices.Clone(want)
			}
			ref += promstorage.SeriesRef(1 + rng.Uint64N(most))
			list.add(ref)
			want = append(want, ref)
		}
		if got := slices.Collect(before.all()); !slices.Equal(got, wantBefore) || before.empty() != (len(wantBefore) == 0) {
			t.Fatalf("a copy has %v, want %v", got, wantBefore)
		}
		if got := slices.Collect(list.all()); !slices.Equal(got, want) {
			t.Fatalf("%v, want %v", got, want)
		}
		if list.len() != len(want) || before.len() != len(wantBefore) {
			t.Fatalf("the lengths are %d and %d, want %d and %d", list.len(), before.len(), len(want), len(wantBefore))
		}
		its := [2]index.Postings{list.iterator(), index.NewListPostings(want)}
		for more := true; more; {
			to, next := its[1].At()+promstorage.SeriesRef(rng.Uint64N(most*uint64(1+rng.IntN(500)))), rng.IntN(2) == 0
			var found [2]bool
			for i, it := range its {
				if next {
					found[i] = it.Next()
				} else {
					found[i] = it.Seek(to)
				}
			}
			if more = found[1]; found[0] != more || more && its[0].At() != its[1].At() {
				t.Fatalf("next %v, to %d: %v at %d, want %v at %d", next, to, found[0], its[0].At(), more, its[1].At())
			}
		}
	}
}

// remove filters a list without the lock, so series can be added before it replaces the list.
func TestSeriesAddedDuringRemovalStay(t *testing.T) {
	label := promlabels.Label{Name: "a", Value: "1"}
	for name, removed := range map[string]int{"some are removed": 300, "all earlier ones are removed": 1000} {
		t.Run(name, func(t *testing.T) {
			var all []*Series
			refs, live := map[promstorage.SeriesRef]struct{}{}, map[promstorage.SeriesRef]*Series{}
			for id := range uint64(1500) {
				all = append(all, &Series{ID: id, Labels: promlabels.New(label)})
				if int(id) < removed {
					refs[posting(id)] = struct{}{}
				} else {
					live[posting(id)] = all[id]
				}
			}
			p := newPostings()
			p.add(all[:1000])
			before := p.refsOf(label)
			p.add(all[1000:])
			if p.replace(label, before.without(refs), before.last) {
				t.Error("the list was reported as empty")
			}
			checkPostings(t, p, "a", live)
		})
	}
}
