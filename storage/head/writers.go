package head

// This file detects two processes that write one cumulative series, such as OTLP replicas with identical resources. Their
// interleaved values would look like constant counter resets.
//
// A restart only moves the start timestamp forwards. So a sample with an earlier start than the newest sample of its
// series comes from an older process. If it was taken while the younger one ran, it is no backlog from before a restart. The
// youngest process owns the series, and the others are rejected until it has been silent for writerTimeout.
//
// The times of the newest sample are kept with the Series, so they survive a flush. They are recorded for the writes that
// this node checks, and for every sample with a start timestamp that is replicated or replayed, because the WAL does not say
// which were checked. The check is best effort: a series without such a sample accepts any writer.

const (
	// startTolerance allows for senders that compute the start from an uptime in whole seconds. It is in milliseconds.
	startTolerance = 2000
	// writerTimeout is how long a process owns a series after its newest sample, in milliseconds.
	writerTimeout = 5 * 60 * 1000
)

// writerTimes are the timestamps of a sample. They are immutable, so that the series of one export can share them.
type writerTimes struct{ start, t int64 }

// HasYoungerWriter reports whether a sample comes from another process than the one that owns the series.
func (s *Series) HasYoungerWriter(start, t int64) bool {
	newest := s.writer.Load()
	if newest == nil || start == 0 {
		return false
	}
	startedEarlier := start < newest.start-startTolerance
	ownerHadStarted := t > newest.start+startTolerance || t >= newest.t
	ownerIsActive := t-newest.t < writerTimeout
	return startedEarlier && ownerHadStarted && ownerIsActive
}

// WriterRecorder records accepted samples for Series.HasYoungerWriter. The zero value is ready for use by one goroutine.
type WriterRecorder struct{ last *writerTimes }

// Record records a sample, unless it has no start timestamp or the series has a newer one.
func (r *WriterRecorder) Record(s *Series, start, t int64) {
	if start != 0 { // This much is inlined, so samples without a start cost nothing.
		r.record(s, writerTimes{start, t})
	}
}

func (r *WriterRecorder) record(s *Series, sample writerTimes) {
	for {
		newest := s.writer.Load()
		if newest != nil && !sample.supersedes(newest) {
			return
		}
		if r.last == nil || *r.last != sample {
			r.last = &writerTimes{sample.start, sample.t}
		}
		if s.writer.CompareAndSwap(newest, r.last) {
			return
		}
	}
}

// supersedes orders all samples, so that replicas agree whichever arrives first.
func (w writerTimes) supersedes(other *writerTimes) bool {
	return w.t > other.t || w.t == other.t && w.start > other.start
}
