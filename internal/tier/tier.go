// Package tier lets the same tests run at three sizes. Only tests import it.
//
//   - Short, with go test -short, is for make test and the race detector.
//   - Normal, the default, is for CI.
//   - Long, with LONG set, is for make long.
//
// Each test declares its own sizes, so the Makefile needs no list of tests. See CONTRIBUTING.md.
package tier

import (
	"os"
	"testing"
)

// Size returns the argument for the current tier.
func Size[T any](short, normal, long T) T {
	switch {
	case testing.Short():
		return short
	case os.Getenv("LONG") != "":
		return long
	default:
		return normal
	}
}
