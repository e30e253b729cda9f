// Package packagetest controls the process in which a package's tests run: what they share,
// what they leave behind, and tests that need a process of their own.
package packagetest

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"testing"

	"go.uber.org/goleak"
)

var state struct {
	sync.Mutex
	running  bool
	cleanups []func() error
}

// Main runs the tests of a package and exits. It fails if a goroutine is still running after them.
// Call it from TestMain in every package that starts goroutines.
func Main(m *testing.M, ignore ...goleak.Option) {
	ignore = append(ignore, goleak.IgnoreCurrent()) // Started by the init functions of libraries.
	state.running = true
	debug.SetGCPercent(400) // Tests have small heaps, which the default setting collects constantly.
	code := m.Run()
	var err error
	for _, cleanup := range slices.Backward(state.cleanups) {
		err = errors.Join(err, cleanup())
	}
	if code == 0 { // A failed test often leaves goroutines behind.
		err = errors.Join(err, goleak.Find(ignore...))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "after the last test:", err)
		code = 1
	}
	os.Exit(code)
}

// Cleanup registers a function that Main calls after the last test, to release something that tests share.
func Cleanup(cleanup func() error) {
	state.Lock()
	defer state.Unlock()
	state.cleanups = append(state.cleanups, cleanup)
}

// RequireMain fails t unless Main is running it, because cleanups would not be called.
func RequireMain(t testing.TB) {
	t.Helper()
	if !state.running {
		t.Fatal("this test shares a resource with others, so the package's TestMain must call packagetest.Main")
	}
}
