package workload

import (
	"time"

	"herringbone/storage/series"
)

// Extent is the size and the time range of generated data. Scrapes are numbered from 0, and continue after End, so that
// samples can arrive while a dashboard refreshes.
type Extent struct {
	Count    int       // Of pods or series.
	End      time.Time // Of the last stored scrape.
	Duration time.Duration
	Interval time.Duration
}

// Generator returns a feed that begins at a scrape. A step of the feed is a scrape. The samples of a scrape do not
// depend on where the feed began.
type Generator func(e Extent, from int) Feed

// Validate checks the bounds. Errors wrap series.ErrInvalid.
func (e Extent) Validate() error {
	const maxCount, maxDuration = 100_000, 366 * Day
	switch {
	case e.Count < 1 || e.Count > maxCount:
		return series.Errorf(series.ErrInvalid, "the number of pods or series is %d, but must be between 1 and %d", e.Count, maxCount)
	case e.Duration < 5*time.Minute || e.Duration > maxDuration:
		return series.Errorf(series.ErrInvalid, "--duration is %v, but must be between 5m and %v", e.Duration, maxDuration)
	}
	return nil
}

// Scrapes is the number of scrapes up to End.
func (e Extent) Scrapes() int { return int(e.Duration / e.Interval) }

// Time is when a scrape is complete. Its samples are less than Interval older.
func (e Extent) Time(scrape int) time.Time {
	return e.End.Add(time.Duration(scrape+1-e.Scrapes()) * e.Interval)
}

// timestamp returns when a target is scraped. Each target has a fixed offset.
func (e Extent) timestamp(target, scrape int) int64 {
	return e.Time(scrape).UnixMilli() - int64(uniform(1, uint64(target))*float64(e.Interval.Milliseconds()))
}

// The instrumented services belong to 20 jobs, and their samples arrive in requests of Prometheus' default size.
const serviceJobs, samplesPerRequest = 20, 2000
