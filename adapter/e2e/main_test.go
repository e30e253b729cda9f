package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"herringbone/internal/packagetest"
)

// adapterBinary is set by TestMain before any test runs.
var adapterBinary string

func TestMain(m *testing.M) {
	if os.Getenv(rootVariable) != "" {
		fmt.Fprintln(os.Stderr, "e2e:", enter())
		os.Exit(1)
	}
	if adapterBinary = os.Getenv(adapterVariable); adapterBinary == "" {
		if err := buildAdapter(); err != nil {
			fmt.Fprintln(os.Stderr, "e2e:", err)
			os.Exit(1)
		}
	}
	packagetest.Main(m)
}

// runVariable differs for each run of make test. Tests read it so that Go does not reuse their results: its
// test cache notices environment variables, but not the sources of the binary that TestMain builds.
const runVariable = "E2E_RUN"

// adapterVariable names the binary where a test runs itself again.
const adapterVariable = "E2E_ADAPTER"

// buildAdapter builds the binary in a directory that is removed after the last test.
func buildAdapter() error {
	dir, err := os.MkdirTemp("", "herringbone-e2e-")
	if err != nil {
		return err
	}
	adapterBinary = filepath.Join(dir, "herringbone")
	if err := buildOurs(adapterBinary, "herringbone/adapter"); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	packagetest.Cleanup(func() error { return os.RemoveAll(dir) })
	return nil
}

// findBench builds the program for load beside the binary, which starts it.
var findBench = sync.OnceValue(func() error {
	beside := filepath.Join(filepath.Dir(adapterBinary), "herringbone-bench")
	if _, err := os.Stat(beside); err == nil {
		return nil // Of the test that runs itself again.
	}
	return buildOurs(beside, "herringbone/bench")
})

// benchCommand is herringbone bench, not started.
func benchCommand(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	if err := findBench(); err != nil {
		t.Fatal(err)
	}
	return exec.Command(adapterBinary, append([]string{"bench"}, args...)...)
}

// buildOurs builds a program as the Makefile says: for packages, or for this machine alone.
func buildOurs(out, pkg string) error {
	flags := "-w " + os.Getenv("HERRINGBONE_LDFLAGS") // Links faster without DWARF.
	text, err := exec.Command("go", "build", "-tags", os.Getenv("HERRINGBONE_TAGS"), "-o", out, "-ldflags", flags, pkg).CombinedOutput()
	if err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, text)
	}
	return nil
}

var (
	findPrometheus = sync.OnceValues(func() (string, error) { return findTool("HERRINGBONE_PROMETHEUS", "prometheus") })
	findHelm       = sync.OnceValues(func() (string, error) { return findTool("HERRINGBONE_HELM", "helm") })
	findPromtool   = sync.OnceValues(func() (string, error) { return findTool("HERRINGBONE_PROMTOOL", "promtool") })
)

// findTool returns a program of the module's version of Prometheus: the one that the
// environment names, or one that is built once and kept outside the repository.
func findTool(env, tool string) (string, error) {
	if name := os.Getenv(env); name != "" {
		return name, nil
	}
	version, err := exec.Command("go", "list", "-m", "-f", "{{.Version}}", "github.com/prometheus/prometheus").Output()
	if err != nil {
		return "", fmt.Errorf("find the module's version of Prometheus: %w", err)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "herringbone")
	name := filepath.Join(dir, tool+"-"+strings.TrimSpace(string(version)))
	if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return name, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	// Built beside and renamed, so that a run that is broken off leaves no half of one.
	beside := fmt.Sprintf("%s.%d", name, os.Getpid())
	if text, err := exec.Command("make", "-C", "../..", tool, strings.ToUpper(tool)+"="+beside).CombinedOutput(); err != nil {
		return "", fmt.Errorf("make %s: %w\n%s", tool, err, text)
	}
	return name, os.Rename(beside, name)
}
