package storage

import (
	"maps"
	"math"
	"slices"
	"time"

	"herringbone/internal/human"
	"herringbone/storage/head"
	"herringbone/storage/series"
)

// minGeneration is the least memory of a generation, however many series are known.
const minGeneration = 16 << 20

// generationLimit is how large a generation may grow before it is flushed.
func (s *Store) generationLimit() int64 {
	o := s.tuned()
	limit := o.GenerationBytes + o.GenerationBytesPerSeries*s.known.Len()
	if o.MemoryBytes > 0 {
		limit = min(limit, max(min(o.GenerationBytes, minGeneration), s.share()))
	}
	if o.MaxLogBytes > 0 { // It is for outages: what is flushed in time never fills it.
		limit = min(limit, o.MaxLogBytes/segmentsPerLog)
	}
	return limit
}

// writableLocked reports whether the active generation takes writes.
func (s *Store) writableLocked() bool {
	return s.active.broken() == nil && s.fullness(s.active) < 1
}

// logBytes is the size of the log.
func (s *Store) logBytes() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.logBytesLocked()
}

func (s *Store) logBytesLocked() int64 {
	if s.active == nil || s.active.segment == nil {
		return s.behind
	}
	return s.behind + s.active.segment.Size()
}

func (s *Store) logFullLocked() bool { return s.atMaxLogLocked() || s.lacksFlushSpaceLocked() }

func (s *Store) atMaxLogLocked() bool {
	most := s.tuned().MaxLogBytes
	return most > 0 && s.logBytesLocked() >= most
}

// warnOfFullLog says once that writes are refused for the length of the log, and once
// that it is over.
func (s *Store) warnOfFullLog() {
	refused := s.refused.Swap(nil) // Since the last look.
	s.mu.RLock()
	full := s.logFullLocked()
	s.mu.RUnlock()
	switch {
	case refused != nil && !s.full:
		s.log.Error("rejecting writes: flushes are failing, and the WAL has reached storage.max_log or the disk space that a flush needs",
			"max_log", human.Bytes(s.tuned().MaxLogBytes), "since", refused.since, "err", refused.err)
		s.full = true
	case refused == nil && !full && s.full:
		s.log.Info("accepting writes again: the WAL is no longer full", "size", human.Bytes(s.logBytes()))
		s.full = false
	}
}

// maxSeriesBytes is the memory that known series may take: what is left when each generation
// has its least, and never less than half.
func (o Options) maxSeriesBytes() int64 {
	if o.MemoryBytes == 0 {
		return math.MaxInt64
	}
	return max(o.MemoryBytes-int64(1+o.MaxFrozen)*min(o.GenerationBytes, minGeneration), o.MemoryBytes/2)
}

// seriesMemoryError is the error of a write of which so many samples were left out: their series
// are new, and there is no memory for more. Its sender repeats it all, which is harmless. It wraps
// head.ErrFull.
func (s *Store) seriesMemoryError(samples int) error {
	if samples == 0 {
		return nil
	}
	s.metrics.newSeriesRejected.Add(float64(samples))
	o := s.tuned()
	return series.Errorf(head.ErrFull, "no memory for new series: rejected their samples because %d active series use %s of storage.memory (%s); samples of existing series were stored. Increase storage.memory, send fewer series, or wait for idle series to expire after %v (storage.series_idle)",
		s.known.Len(), human.Bytes(s.known.Bytes()), human.Bytes(o.MemoryBytes), o.SeriesIdle)
}

// share is what the budget leaves for one generation; it can be negative.
func (s *Store) share() int64 {
	return (s.tuned().MemoryBytes - s.known.Bytes()) / int64(1+s.opts.MaxFrozen)
}

// pressure is how much memory a generation needs to hold a few samples of every
// known series, as a multiple of what it may take: above 1, memory is flushed into
// many small files and writes wait for flushes.
func (s *Store) pressure() float64 {
	return float64(s.known.Len()*head.BytesPerSeries) / float64(s.generationLimit())
}

// KnownTenants returns the tenants that have files, or have had series in memory.
func (s *Store) KnownTenants() []series.Tenant {
	all := append(slices.Collect(maps.Keys(s.known.Lengths())), s.catalog.Snapshot().Tenants()...)
	slices.Sort(all)
	return slices.Compact(all)
}

// SetOwnedSeries makes only the series whose keys owns accepts count towards a tenant's limits. The others have moved to
// another shard, and leave memory when they are idle.
func (s *Store) SetOwnedSeries(t series.Tenant, owns func(key []byte) bool) {
	if known := s.known.Tenant(t); known != nil {
		known.SetOwned(owns)
	}
}

// purgeEvery is how often series are looked for that nothing writes to any more.
const purgeEvery = 5 * time.Minute

// purge takes out series that were silent for long, now and then.
func (s *Store) purge() {
	now, idle := s.now(), s.tuned().SeriesIdle
	if now.Sub(s.purged) < min(purgeEvery, idle) {
		return
	}
	s.purged = now
	s.observeIndexGaps()
	if n := s.known.Purge(now, idle); n > 0 {
		s.log.Debug("removed idle series from memory", "series", n, "remaining", s.known.Len())
	}
	s.gaps.closeAfterPurge(now.Add(-idle))
}

// warnOfPressure says, once until it is over, that the budget is too small.
func (s *Store) warnOfPressure() {
	p := s.pressure()
	switch {
	case p > 1 && !s.pressed:
		setting := "storage.memory"
		if s.generationLimit() == s.tuned().MaxLogBytes/segmentsPerLog {
			setting = "storage.max_log"
		}
		s.log.Warn("memory pressure: too many active series for "+setting+", so flushes happen early and writes may be delayed; increase it or send fewer series",
			"series", s.known.Len(), "series_memory", human.Bytes(s.known.Bytes()), "memtable_limit", human.Bytes(s.generationLimit()), "pressure", p)
	case p < 0.9 && s.pressed:
		s.log.Info("memory pressure resolved", "series", s.known.Len(), "pressure", p)
	}
	s.pressed = p > 1 || s.pressed && p >= 0.9
}
