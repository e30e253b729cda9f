package telemetry

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"herringbone/internal/work"
)

const (
	forecastWindow = 24 * time.Hour // One cycle of compaction.
	minForecast    = 11             // Observations, which span 10 minutes.
)

// DiskUsage is the state of a disk, in bytes.
type DiskUsage struct {
	Free  int64
	WAL   int64
	Files int64 // The store's data files, including those that await deletion.
}

// DiskForecast predicts when a disk will be full. The zero value is ready, and it is safe for concurrent use.
//
// It follows three users of the disk. The WAL returns to its peak before every flush. The data files grow with each flush, up to a
// size limit. Everything else, including other programs, grows without a limit.
type DiskForecast struct {
	mu   sync.Mutex
	seen []observation
}

type observation struct {
	DiskUsage
	at time.Time
}

// Disk has the measurements that make up a DiskUsage.
type Disk struct {
	Space     func() (free, total int64, err error)
	WALBytes  func() int64
	FileBytes func(context.Context) (int64, error)
}

// Run observes a disk every minute until ctx ends. If the size of the files is unavailable, it uses the last one, because they
// cannot change without the catalog.
func (f *DiskForecast) Run(ctx context.Context, d Disk, log *slog.Logger) error {
	failures, files := work.Retry{What: "measuring the disk for the forecast", Log: log}, int64(-1)
	for tick := time.Tick(time.Minute); ; {
		limited, cancel := context.WithTimeout(ctx, 20*time.Second)
		bytes, filesErr := d.FileBytes(limited)
		if cancel(); filesErr == nil {
			files = bytes
		}
		free, _, err := d.Space()
		if err == nil && files >= 0 {
			f.Observe(time.Now(), DiskUsage{Free: free, WAL: d.WALBytes(), Files: files})
		}
		if err = errors.Join(filesErr, err); err == nil {
			failures.Succeeded()
		} else if ctx.Err() == nil {
			failures.Failed(err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
	}
}

// Observe records the usage at a time.
func (f *DiskForecast) Observe(now time.Time, u DiskUsage) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.seen = append(slices.DeleteFunc(f.seen, func(o observation) bool { return now.Sub(o.at) > forecastWindow }), observation{u, now})
}

// SecondsLeft returns how long after the last observation the disk will be full, if the files and the WAL stay within sizeLimit
// (0 for none). It is +Inf if the disk is not filling, and NaN if that is unknown.
func (f *DiskForecast) SecondsLeft(sizeLimit int64) float64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.seen) < minForecast {
		return math.NaN()
	}
	filesRate, uncertain := f.filesRate()
	othersRate := slope(f.seen, func(o observation) int64 { return -o.Free - o.WAL - o.Files })
	if uncertain > max(filesRate+othersRate, 0)/2 {
		return math.NaN()
	}
	last := f.seen[len(f.seen)-1]
	peakWAL := slices.MaxFunc(f.seen, func(a, b observation) int { return cmp.Compare(a.WAL, b.WAL) }).WAL
	free := float64(last.Free + last.WAL - peakWAL)
	seconds := lasts(free, filesRate+othersRate)
	// A limit that is exceeded promises nothing.
	if room := float64(max(sizeLimit-last.Files-peakWAL, 0)); sizeLimit > last.Files+last.WAL && filesRate*seconds > room {
		return lasts(free-room, othersRate)
	}
	return seconds
}

// filesRate returns the growth of the files per second. Until a flush has shown how much of the WAL stays, it includes the
// WAL's growth, which is also returned as uncertain.
func (f *DiskForecast) filesRate() (rate, uncertain float64) {
	files := func(o observation) int64 { return o.Files }
	seen := f.seen
	if i := nextFlush(seen); i > 0 && seen[i].WAL < seen[0].WAL { // It includes data from before the first observation.
		seen = seen[i:]
	}
	if nextFlush(seen) == 0 {
		uncertain = slope(seen, func(o observation) int64 { return o.WAL })
		return slope(seen, files) + uncertain, uncertain
	}
	settled := []observation{seen[0]} // While the WAL grows, the files lag behind the data.
	for i, o := range seen[1:] {
		if o.WAL <= seen[i].WAL {
			settled = append(settled, o)
		}
	}
	return slope(settled, files), 0
}

// nextFlush returns the index of the first observation at which the WAL has shrunk, or 0.
func nextFlush(seen []observation) int {
	for i := 1; i < len(seen); i++ {
		if seen[i].WAL < seen[i-1].WAL {
			return i
		}
	}
	return 0
}

// lasts returns the seconds until some bytes are used at a rate.
func lasts(bytes, perSecond float64) float64 {
	if perSecond <= 0 {
		return math.Inf(1)
	}
	return max(bytes, 0) / perSecond
}

// slope returns the growth of a value per second, by linear regression. It is NaN for one observation.
func slope(seen []observation, value func(observation) int64) float64 {
	var sumX, sumY, sumXY, sumXX float64
	for _, o := range seen {
		x, y := o.at.Sub(seen[0].at).Seconds(), float64(value(o)-value(seen[0]))
		sumX, sumY, sumXY, sumXX = sumX+x, sumY+y, sumXY+x*y, sumXX+x*x
	}
	n := float64(len(seen))
	return (n*sumXY - sumX*sumY) / (n*sumXX - sumX*sumX)
}
