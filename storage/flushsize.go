package storage

import "time"

// This file relates the size of a flush to the number of series. Every flush writes the labels of all active series again, so
// it should hold at least 15 minutes of samples.

// These sizes are for the series of `herringbone bench kubernetes`: 8 to 12 labels, scraped every 15 seconds.
const (
	// knownBytes is the memory of an active series without its samples.
	knownBytes = 660
	// bufferedBytes is its memory in a generation of 15 minutes.
	bufferedBytes = 420
	// loggedBytes is its size in the WAL of that generation.
	loggedBytes = 800
	// workerBytes is what each flush worker after the first adds to the peak, for the index of the smaller file that it has open.
	// The largest partition is never open twice: see flushTask.
	workerBytes = 55
)

// MaxFlushWorkers is enough to write all other partitions while the largest one, with 42% of the series, is written.
const MaxFlushWorkers = 3

func (o Options) flushWorkers() int { return min(max(o.FlushWorkers, 1), MaxFlushWorkers) }

// SeriesCapacity is about how many series MemoryBytes is enough for at four flushes per hour; 0 if there is no bound.
func (o Options) SeriesCapacity() int64 {
	return o.MemoryBytes / (knownBytes + int64(1+o.MaxFrozen)*bufferedBytes + int64(o.flushWorkers()-1)*workerBytes)
}

// FlushCapacity is about how many series flushes keep up with: each must end before the next generation is full.
func (o Options) FlushCapacity() int64 {
	const (
		fillTime, cpuPerSeries = 18 * time.Minute, 45 * time.Microsecond
		// These shares of a flush cannot be divided.
		planning, largestPartition = 0.06, 0.42
	)
	elapsed := planning + (1-planning)*max(largestPartition, 1/float64(o.flushWorkers()))
	return int64(float64(fillTime/cpuPerSeries) / elapsed)
}

// LogBytesFor returns the MaxLogBytes that so many series need for at most four flushes per hour.
func LogBytesFor(series int64) int64 { return segmentsPerLog * loggedBytes * series }

// segmentsPerLog reserves most of MaxLogBytes for outages.
const segmentsPerLog = 4

// segmentLimit is the size of a generation's WAL at which it is flushed. It bounds the time of a replay. It is higher than
// the limit for its memory, because samples are not compressed in the WAL.
func (s *Store) segmentLimit() int64 {
	o := s.tuned()
	limit := s.generationLimit() + o.GenerationBytesPerSeries*s.known.Len()
	if o.MaxLogBytes > 0 {
		limit = min(limit, o.MaxLogBytes/segmentsPerLog)
	}
	return limit
}

// fullness reaches 1 when the memory or the WAL of a generation is at its limit.
func (s *Store) fullness(g *generation) float64 {
	memory := float64(g.Bytes()) / float64(s.generationLimit())
	if g.segment == nil {
		return memory
	}
	return max(memory, float64(g.segment.Size())/float64(s.segmentLimit()))
}
