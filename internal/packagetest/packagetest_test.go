package packagetest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestMain(m *testing.M) { Main(m) }

const scenarioVariable = "PACKAGETEST_SCENARIO"

// TestScenarios runs tests that misbehave in a process of their own, and checks that it fails.
func TestScenarios(t *testing.T) {
	scenarios := map[string]struct {
		test    func(*testing.T)
		failure string // Empty if the process must pass.
	}{
		"passes":  {func(t *testing.T) { t.Run("a (b)", func(t *testing.T) { InChild(t, nil) }) }, ""},
		"leak":    {func(*testing.T) { go func() { select {} }() }, "found unexpected goroutines"},
		"cleanup": {func(*testing.T) { Cleanup(func() error { return errors.New("still in use") }) }, "still in use"},
		"child fails": {func(t *testing.T) {
			if InChild(t, nil) {
				t.Error("wrong result")
			}
		}, "wrong result"},
		"child skips": {func(t *testing.T) {
			if InChild(t, nil) {
				t.Skip()
			}
		}, "did not run this test"},
		"child has other tests": {func(t *testing.T) {
			t.Run(fmt.Sprint(os.Getpid()), func(t *testing.T) { InChild(t, nil) })
		}, "did not run this test"},
	}
	if name := os.Getenv(scenarioVariable); name != "" {
		scenarios[name].test(t)
		return
	}
	for name, s := range scenarios {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), scenarioVariable+"="+name)
		out, err := cmd.CombinedOutput()
		if (err == nil) != (s.failure == "") || !strings.Contains(string(out), s.failure) {
			t.Errorf("%s: want %q, got error %v:\n%s", name, s.failure, err, out)
		}
	}
}
