package telemetry

import (
	"math"
	"slices"
	"sync"
	"time"
)

const (
	forecastWindow = 24 * time.Hour // One cycle of compaction.
	minForecast    = 10             // Observations.
)

// DiskForecast predicts when a disk will be full. The zero value is ready, and it is safe for concurrent use.
type DiskForecast struct {
	mu   sync.Mutex
	seen []freeSpace
}

type freeSpace struct {
	at    time.Time
	bytes float64
}

// Observe records the free space at a time.
func (f *DiskForecast) Observe(now time.Time, free int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.seen = append(slices.DeleteFunc(f.seen, func(s freeSpace) bool { return now.Sub(s.at) > forecastWindow }), freeSpace{now, float64(free)})
}

// SecondsLeft returns how long the free space lasts, by linear regression. It is +Inf if the disk is not filling or usage stops
// growing after maxGrowth bytes, and NaN if there are too few observations.
func (f *DiskForecast) SecondsLeft(free, maxGrowth int64) float64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if maxGrowth < free {
		return math.Inf(1)
	}
	if len(f.seen) < minForecast {
		return math.NaN()
	}
	var sumX, sumY, sumXY, sumXX float64
	for _, s := range f.seen {
		x, y := s.at.Sub(f.seen[0].at).Seconds(), f.seen[0].bytes-s.bytes
		sumX, sumY, sumXY, sumXX = sumX+x, sumY+y, sumXY+x*y, sumXX+x*x
	}
	n := float64(len(f.seen))
	if rate := (n*sumXY - sumX*sumY) / (n*sumXX - sumX*sumX); rate > 0 {
		return float64(free) / rate
	}
	return math.Inf(1)
}
