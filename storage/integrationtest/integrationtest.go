// Package integrationtest separates the tests of make test, which need only Go
// and a C++ compiler, from those that need more. See CONTRIBUTING.md.
package integrationtest

import (
	"errors"
	"fmt"
	"os"
	"strings"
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
		if err := recordSkipped(t.Name()); err != nil {
			t.Fatalf("record the skipped test: %v", err)
		}
		t.Skipf("needs %s; run make test-integration", what)
	}
}

// recordSkipped appends the top-level test's name and its package directory to the file in
// HERRINGBONE_SKIPPED, if that is set. CI then runs only those tests with make test-integration.
func recordSkipped(name string) error {
	path := os.Getenv("HERRINGBONE_SKIPPED")
	if path == "" {
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	top, _, _ := strings.Cut(name, "/")
	_, err = fmt.Fprintln(f, top, packageDir)
	return errors.Join(err, f.Close())
}

// packageDir is read before any test can change the working directory.
var packageDir, _ = os.Getwd()
