package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"herringbone/internal/tier"
)

// report runs the tests in testdata/example as a step of CI would.
func report(t *testing.T, run string, size tier.Tier, env ...string) string {
	t.Helper()
	cmd := exec.Command("go", "test", "-json", "-vet=off", "-count=1", "-run", run, "./testdata/example")
	cmd.Env = append(append(os.Environ(), "HERRINGBONE_INTEGRATION=", "TIER="+string(size)), env...)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	name := filepath.Join(t.TempDir(), "report.json")
	if err := os.WriteFile(name, out, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestNotRun(t *testing.T) {
	const integration = "HERRINGBONE_INTEGRATION=1"
	var reports []string
	for _, step := range []struct {
		name, report string
		want         []string
	}{
		{"the short tier", report(t, ".", tier.Short), []string{"TestLongAndNormal", "TestNormal", "TestNormalSubtest", "TestRaceWithNormalSubtest", "TestService"}},
		{"the race tier", report(t, ".", tier.Race, integration), []string{"TestLongAndNormal", "TestNormal", "TestNormalSubtest", "TestRaceWithNormalSubtest"}},
		{"a part of the normal tier", report(t, "Subtest", tier.Normal, integration), []string{"TestLongAndNormal", "TestNormal"}},
		{"the rest", report(t, "Normal$", tier.Normal, integration), nil},
	} {
		reports = append(reports, step.report)
		var want []string
		for _, name := range step.want {
			want = append(want, "herringbone/internal/tier/citest/testdata/example "+name)
		}
		if got, err := notRun(reports); err != nil || !slices.Equal(got, want) {
			t.Errorf("after %s: %q, error %v, want %q", step.name, got, err, want)
		}
	}
}

func TestMissingReportsFail(t *testing.T) {
	for _, reports := range [][]string{nil, {os.DevNull}, {"no-such-report.json"}} {
		if _, err := notRun(reports); err == nil {
			t.Errorf("%q was accepted", reports)
		}
	}
}
