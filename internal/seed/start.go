package seed

import (
	"os"
	"testing"
	"time"
)

// Start returns the time from which a test counts back to place its data, and logs the setting that replays it. The date
// decides which weeks, months and years the data falls in. It is the current time, unless START is set.
func Start(t testing.TB) time.Time {
	t.Helper()
	start, err := parseStart(time.Now())
	if err != nil {
		t.Fatalf("START must be a time such as 2027-01-01T09:30:00Z: %v", err)
	}
	t.Logf("START=%s", start.Format(time.RFC3339))
	return start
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
