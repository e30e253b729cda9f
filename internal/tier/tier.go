// Package tier lets the same tests run at three sizes: a short one for make test and the race detector,
// a normal one for make test-integration, and a long one for make long. Only tests import it.
//
// Each test declares its own tier and sizes, so the Makefile needs no list of tests. A test that
// declares nothing runs in every tier. See CONTRIBUTING.md.
package tier

import (
	"fmt"
	"os"
	"slices"
	"testing"
)

// Tier is a selection of tests. The environment variable TIER chooses it.
type Tier string

// Each of these tiers includes the tests of the one before.
const (
	Short  Tier = "short"  // make test. It is the default with -short.
	Race   Tier = "race"   // make race, at the short size. It is the default with -race -short.
	Normal Tier = "normal" // make test-integration. CI runs all its tests, some at the short size. It is the default without -short.
	Unit   Tier = "unit"   // make long-unit, long-sql and long-compactor, which leave out the end-to-end tests.
)

// These are the other parts of make long. For example, make long-model runs the packages that mention tier.Model.
const (
	Model   Tier = "model"
	Cluster Tier = "cluster"
	Load    Tier = "load"
	Year    Tier = "year"
	Release Tier = "release"
	Arm64   Tier = "arm64"
	SSO     Tier = "sso"
	Interop Tier = "interop"
	Senders Tier = "senders"
	BI      Tier = "bi"

	Kubernetes   Tier = "kubernetes"
	Downsampling Tier = "downsampling"
)

var (
	nested = []Tier{Short, Race, Normal, Unit}
	parts  = []Tier{Model, Cluster, Load, Year, Release, Arm64, SSO, Interop, Senders, BI, Kubernetes, Downsampling}
)

// Current returns the tier that is running. Do not keep it in a package variable: the flags must be parsed,
// and Go's test cache notices only the environment variables that are read during a test.
func Current() Tier {
	chosen := Tier(os.Getenv("TIER"))
	switch {
	case slices.Contains(nested, chosen), slices.Contains(parts, chosen):
		return chosen
	case chosen != "": // A misspelt tier would otherwise skip the tests and pass.
		panic(fmt.Sprintf("TIER=%s is not one of %v", chosen, slices.Concat(nested, parts)))
	case !testing.Short():
		return Normal
	case raceEnabled:
		return Race
	default:
		return Short
	}
}

// Size returns the argument for the current tier.
func Size[T any](short, normal, long T) T {
	switch Current() {
	case Short, Race:
		return short
	case Normal:
		return normal
	default:
		return long
	}
}

// First returns the first n cases at the short size, and all of them otherwise.
func First[T any](n int, cases []T) []T { return Size(cases[:n], cases, cases) }

// In skips t unless the current tier is, or includes, one of the given ones. Prefer a short size to
// leaving a test out. Benchmarks always run, because they are only ever selected by name.
func In(t testing.TB, tiers ...Tier) {
	t.Helper()
	if _, benchmark := t.(*testing.B); benchmark || slices.ContainsFunc(tiers, Current().includes) {
		return
	}
	if !slices.ContainsFunc(tiers, Normal.includes) {
		t.Skipf("only in make long; run it with TIER=%s", tiers[0]) // CI accepts no other skip. See citest.
	}
	t.Skipf("not in this tier; run it with TIER=%s", tiers[0])
}

func (t Tier) includes(other Tier) bool {
	return t == other || slices.Contains(nested[:slices.Index(nested, t)+1], other)
}

// WithoutRace skips t under the race detector, and says why. Use it only for a test that measures
// something that the detector distorts, such as allocations, or whose only purpose is a very large input.
func WithoutRace(t testing.TB, why string) {
	t.Helper()
	if raceEnabled {
		t.Skipf("not with the race detector: %s", why)
	}
}
