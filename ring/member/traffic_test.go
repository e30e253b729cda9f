package member

import (
	"reflect"
	"testing"

	"herringbone/storage/limits"
)

func TestTrafficOfRunningNodes(t *testing.T) {
	c := catalogAt(t, sqlitePath(t))
	a, b := join(t, c, "a", "1"), join(t, c, "b", "2")
	exchange := func(m *Member, own limits.Traffic, want ...limits.Traffic) {
		t.Helper()
		if got, err := m.exchangeTraffic(t.Context(), own); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s sees %v, want %v: %v", m.name, got, want, err)
		}
	}
	busy := limits.Traffic{"t": {{Fraction: 0.5, Throttled: true}}}
	exchange(a, busy)
	exchange(b, busy, busy)
	exchange(a, nil, busy)
	exchange(b, busy)
	if _, err := c.Acquire(t.Context(), trafficPrefix+b.name, b.id, nameTerm-trafficStale); err != nil { // As after a missed heartbeat.
		t.Fatal(err)
	}
	exchange(a, nil)
}
