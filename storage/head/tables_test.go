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
	x.add(series.DefaultTenant, promlabels.FromStrings("__name__", "a"))
	x.addKinds(&kinds)
	if a := x.tables["a"]; a == nil || !a.Histograms || a.Starts {
		t.Errorf("%+v", a)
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
