package seed

import (
	"os"
	"path"
	"sync"
	"testing"
	"time"
)

// Start returns the time from which a test counts back to place its data, and logs the setting that replays it. The date
// decides which weeks, months and years the data falls in. Unless START is set, it is the time of the test's first call.
func Start(t testing.TB) time.Time {
	t.Helper()
	start, err := parseStart(firstCall(t))
	if err != nil {
		t.Fatalf("START must be a time such as 2027-01-01T09:30:00Z: %v", err)
	}
	t.Logf("START=%s", start.Format(time.RFC3339))
	return start
}

// firstCalls maps the names of running tests to the time of their first call of Start.
var firstCalls sync.Map

// firstCall returns one time for a test and its later subtests, so that they agree on the date across midnight.
func firstCall(t testing.TB) time.Time {
	for name := t.Name(); name != "."; name = path.Dir(name) {
		if first, ok := firstCalls.Load(name); ok {
			return first.(time.Time)
		}
	}
	first, _ := firstCalls.LoadOrStore(t.Name(), time.Now())
	t.Cleanup(func() { firstCalls.Delete(t.Name()) })
	return first.(time.Time)
}

// SinceStart returns how much older a replay's data is than in the original run. It is 0 without a valid START.
func SinceStart() time.Duration {
	now := time.Now().Truncate(time.Second)
	start, err := parseStart(now)
	if err != nil {
		return 0 // Start reports it.
	}
	return now.Sub(start)
}

func parseStart(now time.Time) (time.Time, error) {
	setting := os.Getenv("START")
	if setting == "" {
		return now.UTC().Truncate(time.Second), nil
	}
	start, err := time.Parse(time.RFC3339, setting)
	return start.UTC(), err
}
