package telemetry

import (
	"math"
	"testing"
	"time"
)

func TestDiskForecast(t *testing.T) {
	var f DiskForecast
	if got := f.SecondsLeft(1, math.MaxInt64); !math.IsNaN(got) {
		t.Errorf("without observations: %v", got)
	}
	now, free := time.Unix(1e9, 0), int64(1e9)
	for _, c := range []struct {
		perSecond, maxGrowth int64
		want                 float64
	}{{10, math.MaxInt64, 100}, {2, 1001, 500}, {2, 999, math.Inf(1)}, {0, 1001, math.Inf(1)}, {-1, 1001, math.Inf(1)}} {
		for range 30 { // Longer than the window, so the previous rate no longer counts.
			now, free = now.Add(time.Hour), free-3600*c.perSecond
			f.Observe(now, free)
		}
		if got := math.Round(f.SecondsLeft(1000, c.maxGrowth)); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
