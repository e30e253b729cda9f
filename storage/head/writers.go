package head

import "herringbone/storage/series"

// This file keeps apart the processes that write one cumulative series, such as OTLP replicas with identical resources. Their
// interleaved values would look like constant counter resets.
//
// A process is known by its start timestamp. Within a series, start timestamps must never fall as time passes: each process
// then has one stretch of the series, and a change of process looks like a restart. So a new process takes over the end of
// the series, and an older one never returns to it, because its whole total would count as an increase. A point that does not
// fit is diverted to a series of its own process.
//
// That series must not have points from both before and after the process's stretch, because increase() would count the stretch
// again. So a point that arrives too late for the beginning of the stretch is "early", and gets yet another series.
//
// A Series remembers only its last stretch, which decides nearly all points. The stretch follows from the samples of the series
// in any order, and from nothing else, so replicas agree. Otherwise a process could alternate between two series, and count twice.
// It is recorded for the writes that this node checks, and for every sample with a start timestamp that is replicated or
// replayed, because the WAL does not say which were checked. The store reads stored samples for the rest.

// These are in milliseconds.
const (
	// StartTolerance allows for senders that compute the start from an uptime in whole seconds. It must not apply to SDKs:
	// many take the start of a series from its first use, which replicas behind a load balancer have at nearly the same time.
	StartTolerance = 2000
	// maxHandover is how long after its start a process can take over from one that is still writing. Its first value then counts
	// as an increase, which would be a spike for a replica that has been running for days. A later process is diverted.
	maxHandover = 5 * 60 * 1000
)

// Point is the times of a data point, for which NamesProcess is true.
type Point struct {
	Start, T int64
	IsExact  bool // See series.ExactStart.
}

func (p Point) tolerance() int64 {
	if p.IsExact {
		return 0
	}
	return StartTolerance
}

// IsOlderThan reports whether the point's process started before another.
func (p Point) IsOlderThan(start int64) bool { return p.Start < start-p.tolerance() }

// IsYoungerThan reports whether the point's process started after another.
func (p Point) IsYoungerThan(start int64) bool { return p.Start > start+p.tolerance() }

// MayFollow reports whether the point may come after the last sample of an older process.
func (p Point) MayFollow(olderLast int64) bool {
	return p.T > olderLast && olderLast <= p.Start+maxHandover
}

// IsEarly reports whether the process may still take over after a point for which MayFollow is false.
func (p Point) IsEarly() bool { return p.T <= p.Start+maxHandover }

// NamesProcess reports whether a sample's start timestamp is set and possible.
func NamesProcess(start, t int64) bool { return start != 0 && start <= t }

// stretch is the last stretch of a series. It is immutable, so that the series of one export can share it.
type stretch struct {
	start  int64  // Of the process that wrote the newest sample, or 0 if none is known.
	after  int64  // The stretch begins after this time, and no sample of another process is later.
	newest int64  // The timestamp of the newest sample.
	epoch  uint64 // See WriterRecorder.Confirm.
}

func (s *Series) lastStretch() stretch {
	if last := s.writer.Load(); last != nil {
		return *last
	}
	return stretch{}
}

// with returns the last stretch of a series that also has the given sample.
func (last stretch) with(start, t int64) stretch {
	isOtherProcess := start != last.start // If it only varies, its late points needlessly count as a backlog.
	isNewest := t > last.newest || t == last.newest && start > last.start
	switch {
	case last.start == 0:
		last.start, last.after, last.newest = start, start-1, t
	case isOtherProcess && isNewest:
		last.start, last.after = start, max(start-1, last.newest)
	case isOtherProcess:
		last.after = max(last.after, t)
	}
	last.newest = max(last.newest, t)
	return last
}

// Fit says how a point relates to the last stretch of its series.
type Fit uint8

// The results of Series.Fit.
const (
	Continues   Fit = iota // The point belongs to the stretch, or begins the first.
	TakesOver              // It begins the next stretch.
	Backlog                // It is earlier than the stretch. Only the samples before that tell whether it fits.
	Early                  // An older process has a later sample, but this one may still take over.
	Interleaves            // Its process ran at the same time as another, which has the series.
)

// Fit places a point.
func (s *Series) Fit(p Point) Fit {
	switch last := s.lastStretch(); {
	case last.start == 0:
		return Continues
	case p.IsYoungerThan(last.start):
		if p.MayFollow(last.newest) {
			return TakesOver
		}
		if p.IsEarly() {
			return Early
		}
		return Interleaves
	case p.T <= last.after:
		return Backlog
	case p.IsOlderThan(last.start):
		return Interleaves
	}
	return Continues
}

// LastStretch returns the start timestamp of the process that has the series, and the times that it has it for, both included.
func (s *Series) LastStretch() (start, from, to int64) {
	last := s.lastStretch()
	return last.start, last.after + 1, last.newest
}

// ConfirmedIn reports whether WriterRecorder.Confirm was last called with an epoch, which is not 0.
func (s *Series) ConfirmedIn(epoch uint64) bool { return s.lastStretch().epoch == epoch }

// KeepActive makes a series count as written at a time, in Unix seconds, although its sample was diverted.
func (s *Series) KeepActive(now int64) { s.silent.Store(uint32(max(now, int64(s.silent.Load())))) }

// Lookup returns the series of a key that was written before in this form, or nil. t may be nil.
func (t *Index) Lookup(key []byte) *Series {
	if t == nil {
		return nil
	}
	if a := t.find(series.IdentityOf(key)); a != nil {
		return a.series
	}
	return nil
}

// WriterRecorder records what Series.Fit needs. The zero value is ready for use by one goroutine.
type WriterRecorder struct{ last *stretch }

// Record records a sample of a series, in any order.
func (r *WriterRecorder) Record(s *Series, start, t int64) {
	if NamesProcess(start, t) { // This much is inlined, so samples without a start cost nothing.
		r.record(s, start, t)
	}
}

func (r *WriterRecorder) record(s *Series, start, t int64) {
	r.update(s, func(last stretch) stretch { return last.with(start, t) })
}

// Confirm notes that the stored samples of a series have been recorded. The caller changes its epoch whenever this node may have
// missed some.
func (r *WriterRecorder) Confirm(s *Series, epoch uint64) {
	r.update(s, func(last stretch) stretch {
		last.epoch = epoch
		return last
	})
}

func (r *WriterRecorder) update(s *Series, change func(stretch) stretch) {
	for {
		var before stretch
		current := s.writer.Load()
		if current != nil {
			before = *current
		}
		after := change(before)
		if after == before {
			return
		}
		if r.last == nil || *r.last != after {
			r.last = new(after)
		}
		if s.writer.CompareAndSwap(current, r.last) {
			return
		}
	}
}
