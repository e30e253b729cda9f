package plan

import (
	"testing"

	"herringbone/storage/series"
)

// TestUnitsNest: a unit holds every day of it and of its smaller units, and no
// two of a level share a day.
func TestUnitsNest(t *testing.T) {
	for d := int64(-800); d < 25000; d++ {
		inner := unitOf(LevelDay, d)
		for level := levelWeek; level <= levelCentury; level++ {
			u := unitOf(level, d)
			if !u.Contains(inner) || unitOf(level, u.Day) != u || unitOf(level, u.End()/series.DayMillis-1) != u {
				t.Fatalf("day %d: level %d is %v, below it is %v", d, level, u, inner)
			}
			if LevelOf(u) != level {
				t.Fatalf("%v is of level %d, not %d", u, LevelOf(u), level)
			}
			inner = u
		}
	}
}
