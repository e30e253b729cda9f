// Package integrationtest separates the tests of make test, which need only Go
// and a C++ compiler, from those that need more. See CONTRIBUTING.md.
package integrationtest

import (
	"os"
	"testing"
)

// Needs marks t as an integration test and names what it depends on. The test is
// skipped unless HERRINGBONE_INTEGRATION is set. If it is set, the test runs, and
// must fail rather than skip when the dependency is missing.
//
// Benchmarks always run, because they are only ever selected by name.
func Needs(t testing.TB, what string) {
	t.Helper()
	if _, benchmark := t.(*testing.B); !benchmark && os.Getenv("HERRINGBONE_INTEGRATION") == "" {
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
