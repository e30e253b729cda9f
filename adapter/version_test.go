package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"herringbone/internal/integrationtest"
)

func TestVersionFollowsFile(t *testing.T) {
	text, err := os.ReadFile("../VERSION")
	if err != nil {
		t.Fatal(err)
	}
	want := strings.TrimSpace(string(text))
	if out, code := runAdapter("--version"); code != 0 || !strings.HasPrefix(out, "herringbone, version "+want+" ") {
		t.Errorf("--version: exit code %d, want version %s:\n%s", code, want, out)
	}
	out, err := exec.Command("../deploy/packages/version.sh").Output()
	packaged := strings.TrimSpace(string(out))
	if err != nil || !strings.HasPrefix(packaged, strings.Replace(want, "-", "~", 1)) {
		t.Fatalf("version.sh printed %q (%v), want a form of %s", packaged, err, want)
	}
	t.Run("order", func(t *testing.T) {
		integrationtest.Needs(t, "dpkg")
		// Up to 0.3.0, packages were versioned by their commit.
		for _, earlier := range []string{"0.0.0~git20261225054726.fdbc527", "0.3.0", "0.4.0~dev.20261227235959.ga7d01331", "0.4.0", "0.5.0~dev.20261230075332.g44e5bd9b", "0.5.0", "0.6.0~dev.20261231085057.gfe4d3734", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0", "0.11.0"} {
			if err := exec.Command("dpkg", "--compare-versions", packaged, "gt", earlier).Run(); err != nil {
				t.Errorf("%s does not sort after %s: %v", packaged, earlier, err)
			}
		}
	})
}
