package head

import (
	"fmt"
	"slices"
	"testing"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// A kind that is noted before its series is seen with samples is not lost.
func TestEarlyKindIsKept(t *testing.T) {
	var x tableIndex
	var kinds notedKinds
	kinds.note("a", kindHistogram)
	x.addKinds(&kinds)
	x.add(series.DefaultTenant, newNames{"a": nil})
	x.addKinds(&kinds)
	if a := x.tables["a"]; a == nil || !a.Histograms || a.Starts {
		t.Errorf("%+v", a)
	}
}

// An application can put an ID into a label's name. Copying a table's names for each new one would be quadratic.
func TestNewLabelNamesAreMergedOnce(t *testing.T) {
	const count = 2000
	var x tableIndex
	x.add(series.DefaultTenant, newNames{"m": {"job": true}})
	handedOut, _ := x.of("m")
	want, added := []string{"job"}, newNames{}
	for i := range count {
		name := fmt.Sprint("id_", i)
		x.look(promlabels.FromStrings("__name__", "m", name, "a", "job", "b"), added)
		want = append(want, name)
	}
	if unmerged, _ := x.of("m"); len(unmerged.Labels) != 1 || len(added["m"]) != count {
		t.Errorf("before the merge, the table has %d names, and %d are new", len(unmerged.Labels), len(added["m"]))
	}
	x.add(series.DefaultTenant, added)
	slices.Sort(want)
	if got, _ := x.of("m"); !slices.Equal(got.Labels, want) || !slices.Equal(handedOut.Labels, []string{"job"}) {
		t.Errorf("the table has %d names, want %d; the earlier one has %q", len(got.Labels), len(want), handedOut.Labels)
	}
}

// TestLabelValues asks for the values of labels again and again while series are added.
func TestLabelValues(t *testing.T) {
	m := NewGeneration(NewRegistry(series.DefaultLimits())).EnsureTenant("a")
	want, scratch := map[string][]string{}, NewScratch()
	for i := range 100 {
		ls := promlabels.FromStrings("__name__", "m", "even", fmt.Sprint(i%2 == 0), "n", fmt.Sprintf("%03d", i))
		known := m.Known().Ensure(ls, scratch, 0)
		if err := m.Define([]*Series{known}); err != nil {
			t.Fatal(err)
		}
		ls.Range(func(l promlabels.Label) {
			if !slices.Contains(want[l.Name], l.Value) {
				want[l.Name] = append(want[l.Name], l.Value)
				slices.Sort(want[l.Name])
			}
		})
		for range 2 {
			for name, values := range want {
				if got, err := m.LabelValues(t.Context(), name, 0); err != nil || !slices.Equal(got, values) {
					t.Fatalf("%d series: %s has %v, %v, want %v", i+1, name, got, err, values)
				}
			}
		}
		for n := range 5 { // They must not pile up.
			if got, err := m.LabelValues(t.Context(), fmt.Sprint("none ", n), 0); err != nil || len(got) > 0 {
				t.Fatalf("values of a label that no series has: %v, %v", got, err)
			}
		}
		if names := len(m.values.lists); m.values.length > i+1 || names > len(want) {
			t.Fatalf("%d values of %d labels are remembered, of %d series", m.values.length, names, i+1)
		}
	}
}
