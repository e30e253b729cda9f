// Package seed gives randomized tests their seed, and tests that build history their start time. Only tests import it.
//
// The seed is fixed by default, so that a commit either passes or fails. Set
// SEED=random to draw a fresh seed for each test, or SEED=n to replay one.
package seed

import (
	"hash/crc32"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
)

const fixed = 1

// drawn has the seed of each running test, so that one setting replays a test whose helpers each call For.
var drawn sync.Map

// For returns the seed for t and logs the setting that replays it.
func For(t testing.TB) uint64 {
	t.Helper()
	n, err := parse(os.Getenv("SEED"))
	if err != nil {
		t.Fatalf("SEED must be a non-negative integer or \"random\": %v", err)
	}
	if earlier, found := drawn.LoadOrStore(t, n); found {
		return earlier.(uint64)
	}
	t.Cleanup(func() { drawn.Delete(t) })
	t.Logf("SEED=%d", n)
	return n
}

// Rand returns a random number generator seeded with For(t) and the name of t,
// so that subtests get different sequences. Call it once per test.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(For(t), uint64(crc32.ChecksumIEEE([]byte(t.Name())))))
}

func parse(setting string) (uint64, error) {
	switch setting {
	case "":
		return fixed, nil
	case "random":
		return rand.Uint64() >> 1, nil // Tests count up from the seed, so leave room.
	}
	return strconv.ParseUint(setting, 10, 64)
}
