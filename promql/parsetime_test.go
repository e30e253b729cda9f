package promql

import (
	"testing"
	"time"
)

func TestParseTimeForms(t *testing.T) {
	now := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"2026-01-31T13:00:00+01:00": now,
		"2026-01-31":                now.Add(-12 * time.Hour),
		"now":                       now,
		"-1h":                       now.Add(-time.Hour),
		"now-2d":                    now.Add(-48 * time.Hour),
		"-1":                        time.Unix(-1, 0),
	} {
		if got, err := parseTimeAt(text, now); err != nil || got != want.UnixMilli() {
			t.Errorf("%q: %d, %v, want %d", text, got, err, want.UnixMilli())
		}
	}
	for _, text := range []string{"", "1h", "now-", "now1h", "--1h", "2026-02-30", "-1000y"} {
		if got, err := parseTimeAt(text, now); err == nil {
			t.Errorf("%q was parsed as %d", text, got)
		}
	}
}
