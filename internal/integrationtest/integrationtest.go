// Package integrationtest separates the tests of make test, which need only Go
// and a C++ compiler, from those that need more. It is the only place that skips
// tests. See CONTRIBUTING.md.
package integrationtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"testing"

	"herringbone/internal/packagetest"
)

// Needs marks t as an integration test and names what it depends on. The test is
// skipped unless HERRINGBONE_INTEGRATION is set. If it is set, the test runs, and
// must fail rather than skip when the dependency is missing.
//
// Benchmarks always run, because they are only ever selected by name.
func Needs(t testing.TB, what string) {
	t.Helper()
	if _, benchmark := t.(*testing.B); !benchmark && os.Getenv("HERRINGBONE_INTEGRATION") == "" {
		if err := recordSkipped(t); err != nil {
			t.Fatalf("record the skipped test: %v", err)
		}
		t.Skipf("needs %s; run make test-integration", what)
	}
}

// NeedsRoot is Needs for a test that requires root for the given purpose.
func NeedsRoot(t testing.TB, purpose string) {
	t.Helper()
	Needs(t, "root, to "+purpose)
	if os.Geteuid() != 0 {
		t.Fatalf("this test needs root, to %s", purpose)
	}
}

// Long marks a test that is too slow for CI, and names the make target that runs it. The test is
// skipped unless LONG is set.
func Long(t testing.TB, target string) {
	t.Helper()
	if _, benchmark := t.(*testing.B); !benchmark && os.Getenv("LONG") == "" {
		t.Skipf("too slow for CI; run make %s", target)
	}
}

// recordSkipped appends the test's pattern, name and package directory to the file in HERRINGBONE_SKIPPED, if
// that is set. CI then runs only those tests with make test-integration, and checks that each has passed.
func recordSkipped(t testing.TB) error {
	path := os.Getenv("HERRINGBONE_SKIPPED")
	if path == "" {
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	name, _ := json.Marshal(t.Name()) // As in the output of go test -json. A string cannot fail.
	_, err = fmt.Fprintln(f, packagetest.Pattern(t), string(name), packageDir)
	return errors.Join(err, f.Close())
}

// packageDir is read before any test can change the working directory.
var packageDir, _ = os.Getwd()

// Slow marks a test that has no useful short size, and says why. It is skipped with -short, so
// neither make test nor the race detector runs it. Prefer tier.Size.
func Slow(t testing.TB, why string) {
	t.Helper()
	if testing.Short() {
		t.Skipf("%s; run it without -short", why)
	}
}
