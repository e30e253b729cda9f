package simulate

import (
	"testing"
	"time"

	"herringbone/bench/workload"
	"herringbone/internal/tier"
)

// Series that nothing writes to any more give back what they took: after hours of
// churn memory is as it was after the first.
func TestChurnKeepsMemoryFlat(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "it measures memory")
	o := ChurnOptions{Fresh: 2000}
	o.Load = workload.Load{Series: 300, Start: time.Date(2026, 9, 28, 0, 0, 0, 0, time.UTC), Duration: 6 * time.Hour, Step: time.Minute}
	var hours []churnHour
	err := onNode(t.Context(), t.TempDir(), o.Load.Start, func(n *node) error {
		return churnOn(t.Context(), o, n, func(_ int, h churnHour) { hours = append(hours, h) })
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("known series, heap and files: %v", hours)
	// A series lives for ten minutes, is known for half an hour more, and may wait for
	// the next flush and the next look for silent ones.
	lives := int64(90*time.Minute/churnLife) + 2
	first, last := hours[0], hours[len(hours)-1]
	if most := int64(o.Load.Series) + lives*int64(o.Fresh); last.known > most {
		t.Errorf("%d series are known after %d hours, at most %d should be", last.known, len(hours), most)
	}
	if last.heap > first.heap+first.heap/5 {
		t.Errorf("%d bytes are live after %d hours, %d after the first", last.heap, len(hours), first.heap)
	}
}
