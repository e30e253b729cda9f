package plan

import (
	"slices"
	"testing"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// A year of raw samples would be downsampled as a whole, and months that are imported afterwards would stay raw.
func TestRawMonthsStayApartWhileARuleWaits(t *testing.T) {
	for _, waits := range []bool{false, true} {
		p := newPlanner(State{Files: slices.Values([]*manifest.File{}), Levels: DefaultLevels(), DropsWait: map[series.Tenant]bool{"a": waits}})
		var raw partitionFiles
		raw.tenant, raw.kind = "a", manifest.Samples
		if mergesMonths := slices.Max(p.used(&raw)) > LevelMonth; mergesMonths == waits {
			t.Errorf("a rule waits: %v, months are merged: %v", waits, mergesMonths)
		}
	}
}
