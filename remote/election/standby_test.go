package election

import (
	"slices"
	"testing"
	"time"
)

func TestStandbysOfNodesAreMerged(t *testing.T) {
	early, late := time.Unix(1, 0), time.Unix(2, 0)
	nodes := []Standbys{
		{"t/eu": {{"c", 1, late}, {"now-elected", 9, early}}, "t/us": {{"c", 100, late}}},
		nil,
		{"t/eu": {{"c", 2, early}, {"b", 4, early}}},
	}
	if got, want := mergeStandbys(nodes, "t/eu", "now-elected"), []Standby{{"b", 4, early}, {"c", 3, late}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
