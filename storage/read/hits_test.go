package read

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

type objectInMemory struct{ *bytes.Reader }

func (objectInMemory) Close() error { return nil }

// hitsInFile writes a file with one sample of each series, and returns what is found in it.
// The series are in the order of series.Compare.
func hitsInFile(t testing.TB, order int32, all []promlabels.Labels) []hit {
	t.Helper()
	var buf bytes.Buffer
	w, err := block.NewWriter(&buf, block.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var samples series.Samples
	samples.AppendFloat(0, 1, 0)
	for _, ls := range all {
		if err := w.Append(ls, &samples); err != nil {
			t.Fatal(err)
		}
	}
	m, err := w.Close()
	if err != nil {
		t.Fatal(err)
	}
	entry := &manifest.File{Size: m.Size, Tail: m.Size - m.Tail, TailCRC: m.TailCRC}
	f, err := OpenObject(objectInMemory{bytes.NewReader(buf.Bytes())}, entry)
	if err != nil {
		t.Fatal(err)
	}
	found, err := f.Find(t.Context(), &series.Query{}, new(block.LabelPool))
	if err != nil || len(found) != len(all) {
		t.Fatalf("%d of %d series found: %v", len(found), len(all), err)
	}
	hits := make([]hit, len(found))
	for i, e := range found {
		hits[i] = hit{entry: e, order: order}
	}
	return hits
}

// randomLists are sorted hits of a few series in several files.
func randomLists(t testing.TB, rng *rand.Rand) (lists [][]hit) {
	for order := range 1 + rng.IntN(6) {
		var all []promlabels.Labels
		for n := range 30 {
			if n == 0 || rng.IntN(2) == 0 {
				all = append(all, promlabels.FromStrings("__name__", "m", "n", fmt.Sprintf("%02d", n)))
			}
		}
		lists = append(lists, hitsInFile(t, int32(order), all))
	}
	return lists
}

func described(hits []hit) (text []string) {
	for len(hits) > 0 {
		same := sameSeries(hits)
		line := hits[0].labels().String()
		for _, h := range same {
			line += fmt.Sprint(" ", h.order)
		}
		text, hits = append(text, line), hits[len(same):]
	}
	return text
}

// Grouped, the hits are the same as merged: each series once, in the order of
// writing.
func TestGroupedIsMerged(t *testing.T) {
	seed := seed.For(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		lists := randomLists(t, rng)
		want, got := described(mergeHits(lists)), described(groupHits(lists))
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: grouped\n%v\nmerged\n%v", seed, got, want)
		}
	}
}

// The smallest results have the smallest hash tables, which must never be full.
func TestGroupFewHits(t *testing.T) {
	for hits := 2; hits <= 8; hits++ {
		ids := make([]series.Identity, hits)
		for i := range ids {
			ids[i].First = uint64(i) << 32
		}
		for _, cores := range []int{1, 2, 64} {
			if g := groupPart(ids, 0, cores); len(g.ids) != hits {
				t.Errorf("%d series on %d cores are in %d groups", hits, cores, len(g.ids))
			}
		}
	}
}

// Few hits are sorted also where no order is wanted; so are lists that were not.
func TestFewHitsAreSorted(t *testing.T) {
	lists := randomLists(t, rand.New(rand.NewPCG(1, 2)))
	want := described(mergeHits(lists))
	for _, list := range lists {
		slices.Reverse(list)
	}
	for _, unsorted := range []bool{true, false} {
		if got := described(joinHits(lists, unsorted)); !slices.Equal(got, want) {
			t.Errorf("unsorted %v: %v, want %v", unsorted, got, want)
		}
	}
}

// Above sortUpTo, series that are in many files are sorted after grouping, with the same result as merging.
func TestManyHitsAreSorted(t *testing.T) {
	rng := seed.Rand(t)
	var lists [][]hit
	for order := range int32(30) {
		var all []promlabels.Labels
		for n := range 1000 {
			if rng.IntN(4) > 0 {
				all = append(all, promlabels.FromStrings("__name__", "m", "n", fmt.Sprintf("%03d", n)))
			}
		}
		lists = append(lists, hitsInFile(t, order, all))
	}
	merged := mergeHits(lists)
	if !slices.Equal(described(sortGroups(groupHits(lists))), described(merged)) {
		t.Error("sorting and merging give different orders")
	}
}
