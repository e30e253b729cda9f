package tier

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// skipRecorder keeps skips out of the report, where CI would take them for tests that have not run.
type skipRecorder struct {
	testing.TB
	skipped bool
}

func (r *skipRecorder) Skipf(string, ...any) { r.skipped = true }

func TestSelection(t *testing.T) {
	for current, want := range map[Tier]struct {
		size string
		runs []Tier
	}{
		Short:  {"short", []Tier{Short}},
		Race:   {"short", []Tier{Short, Race}},
		Normal: {"normal", []Tier{Short, Race, Normal}},
		Unit:   {"long", []Tier{Short, Race, Normal, Unit}},
		Model:  {"long", []Tier{Model}},
	} {
		t.Setenv("TIER", string(current))
		var ran []Tier
		for _, declared := range slices.Concat(nested, parts) {
			test := &skipRecorder{TB: t}
			if In(test, declared); !test.skipped {
				ran = append(ran, declared)
			}
		}
		if size := Size("short", "normal", "long"); size != want.size || !slices.Equal(ran, want.runs) {
			t.Errorf("TIER=%s runs %v at the %s size, want %+v", current, ran, size, want)
		}
	}
}

func TestUnknownTierFails(t *testing.T) {
	t.Setenv("TIER", "models")
	defer func() {
		if recover() == nil {
			t.Error("a misspelt tier was accepted")
		}
	}()
	Current()
}

func TestMakeLongRunsEveryPart(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	targets := strings.Fields(string(regexp.MustCompile(`(?m)^LONG_TIERS .*`).Find(makefile)))
	for _, part := range parts {
		if !slices.Contains(targets, "long-"+string(part)) {
			t.Errorf("LONG_TIERS in the Makefile lacks long-%s", part)
		}
	}
}
