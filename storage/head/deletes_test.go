package head

import (
	"fmt"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestDeletesFindTheRequestsOfASeries(t *testing.T) {
	r := seed.Rand(t)
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	list := make([]manifest.Tombstone, 300)
	for i := range list {
		list[i] = manifest.Tombstone{ID: fmt.Sprint(i), Tenant: series.Tenant(pick("x", "y"))}
		for range 1 + r.IntN(3) {
			list[i].Matchers = append(list[i].Matchers, labels.MustNewMatcher(labels.MatchType(r.IntN(4)), pick("a", "b", "c"), pick("", "1", "2")))
		}
	}
	d := NewDeletes(list, nil)
	for range 50 {
		ls := labels.NewBuilder(labels.EmptyLabels()).Set("a", pick("", "1", "2")).Set("b", pick("", "1", "2")).Set("c", pick("1", "3")).Labels()
		got := d.matching("x", ls)
		for i := range list {
			if want := list[i].Tenant == "x" && list[i].HidesSeries(ls); slices.Contains(got, &list[i]) != want {
				t.Fatalf("request %v of tenant %s selects %v: %t", list[i].Matchers, list[i].Tenant, ls, want)
			}
		}
	}
}
