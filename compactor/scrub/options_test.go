package scrub

import (
	"testing"
	"time"
)

func TestRateFollowsTheSizeOfTheStore(t *testing.T) {
	const fast = 1 << 30
	for name, tt := range map[string]struct {
		schedule Schedule
		raised   bool
	}{
		"a small store":     {schedule: Schedule{BytesPerSecond: fast, Interval: time.Nanosecond, LongestPass: time.Hour}},
		"a large store":     {schedule: Schedule{BytesPerSecond: fast, Interval: time.Hour, LongestPass: time.Nanosecond}, raised: true},
		"a configured rate": {schedule: Schedule{BytesPerSecond: fast, Interval: time.Nanosecond}},
	} {
		y := newTestNode(t, func(o *Options) { o.Schedule = tt.schedule })
		files, walk := y.add(nil, nil), NewWalk(fast)
		_, err := y.RunIfDue(t.Context(), walk)
		y.must(err)
		want := int64(fast)
		if tt.raised {
			want = int64(float64(files[0].Size+files[1].Size) / tt.schedule.LongestPass.Seconds())
		}
		if got := int64(walk.limit.Limit()); got != want {
			t.Errorf("%s: the pass read %d bytes per second, want %d", name, got, want)
		}
	}
}
