package member

import (
	"testing"
	"testing/synctest"
	"time"
)

// Each duty has one holder among the nodes that want it, whichever node leads compaction.
func TestDuties(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := catalogAt(t, sqlitePath(t))
		a, b := join(t, c, "a", "1"), join(t, c, "b", "2")
		defer a.ReleaseDuties()
		defer b.ReleaseDuties()
		check := func(when string, m *Member, duty string, want bool) {
			t.Helper()
			if got := m.Duty(duty).Held(); got != want {
				t.Errorf("%s: node %s holds %q: %v, want %v", when, m.name, duty, got, want)
			}
		}
		check("first request", b, "backup-copy", true)
		check("first request", b, "usage", true)
		check("held by another node", a, "usage", false)
		check("separate duty", a, "backup", true)

		time.Sleep(3 * dutyTerm)
		check("after renewals", a, "usage", false)
		check("after renewals", b, "usage", true)

		b.Duty("usage").Release()
		time.Sleep(dutyTimeout)
		check("after a release", a, "usage", true)
		check("after a release", b, "usage", false)

		if err := Forget(t.Context(), c, "1"); err != nil {
			t.Fatal(err)
		}
		check("holder forgotten", b, "backup", true)
		time.Sleep(dutyTerm / 2)
		check("holder forgotten", a, "backup", false)

		check("single node", Alone(), "backup", true)
	})
}
