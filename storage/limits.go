package storage

import (
	"errors"
	"math"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/human"
	"herringbone/storage/series"
)

// minGeneration is the least memory of a generation, however many series are known.
const minGeneration = 16 << 20

// generationLimit is how large a generation may grow before it is flushed.
func (in *Ingester) generationLimit() int64 {
	o := in.tuned()
	limit := o.GenerationBytes + o.GenerationBytesPerSeries*in.known.Len()
	if o.MemoryBytes > 0 {
		limit = min(limit, max(min(o.GenerationBytes, minGeneration), in.share()))
	}
	if o.MaxLogBytes > 0 { // It is for outages: what is flushed in time never fills it.
		limit = min(limit, o.MaxLogBytes/4)
	}
	return limit
}

// writableLocked reports whether the active generation takes writes.
func (in *Ingester) writableLocked() bool {
	return in.active.broken() == nil && in.active.size() < in.generationLimit()
}

// logBytes is the size of the log.
func (in *Ingester) logBytes() int64 {
	in.mu.RLock()
	defer in.mu.RUnlock()
	return in.logBytesLocked()
}

func (in *Ingester) logBytesLocked() int64 {
	if in.active == nil || in.active.segment == nil {
		return in.behind
	}
	return in.behind + in.active.segment.Size()
}

func (in *Ingester) logFullLocked() bool {
	most := in.tuned().MaxLogBytes
	return most > 0 && in.logBytesLocked() >= most
}

// warnOfFullLog says once that writes are refused for the length of the log, and once
// that it is over.
func (in *Ingester) warnOfFullLog() {
	refused := in.refused.Swap(nil) // Since the last look.
	in.mu.RLock()
	full := in.logFullLocked()
	in.mu.RUnlock()
	switch {
	case refused != nil && !in.full:
		in.log.Error("rejecting writes: the WAL is full (storage.max_log) because flushes are failing",
			"limit", human.Bytes(in.tuned().MaxLogBytes), "since", refused.since, "err", refused.err)
		in.full = true
	case refused == nil && !full && in.full:
		in.log.Info("accepting writes again: the WAL is below storage.max_log", "size", human.Bytes(in.logBytes()))
		in.full = false
	}
}

// maxKnownBytes is the memory that known series may take: what is left when each generation
// has its least, and never less than half.
func (o WriteOptions) maxKnownBytes() int64 {
	if o.MemoryBytes == 0 {
		return math.MaxInt64
	}
	return max(o.MemoryBytes-int64(1+o.MaxFrozen)*min(o.GenerationBytes, minGeneration), o.MemoryBytes/2)
}

// tooManySeries is the error of a write of which so many samples were left out: their series
// are new, and there is no memory for more. Its sender repeats it all, which is harmless. It wraps
// head.ErrFull.
func (in *Ingester) tooManySeries(samples int) error {
	if samples == 0 {
		return nil
	}
	in.metrics.unknownRefused.Add(float64(samples))
	o := in.tuned()
	return series.Errorf(head.ErrFull, "no memory for new series: rejected their samples because %d active series use %s of storage.memory (%s); samples of existing series were stored. Increase storage.memory, send fewer series, or wait for idle series to expire after %v (storage.series_idle)",
		in.known.Len(), human.Bytes(in.known.Bytes()), human.Bytes(o.MemoryBytes), o.SeriesIdle)
}

// share is what the budget leaves for one generation; it can be negative.
func (in *Ingester) share() int64 {
	return (in.tuned().MemoryBytes - in.known.Bytes()) / int64(1+in.opts.MaxFrozen)
}

// pressure is how much memory a generation needs to hold a few samples of every
// known series, as a multiple of what it may take: above 1, memory is flushed into
// many small files and writes wait for flushes.
func (in *Ingester) pressure() float64 {
	return float64(in.known.Len()*head.BytesPerSeries) / float64(in.generationLimit())
}

// knownBytes is the memory of a known series of ten labels of usual length.
const knownBytes = 480

// SeriesCapacity is about how many series MemoryBytes is enough for without
// generations being flushed early; 0 if there is no bound.
func (o WriteOptions) SeriesCapacity() int64 {
	return o.MemoryBytes / (knownBytes + int64(1+o.MaxFrozen)*head.BytesPerSeries)
}

// purgeEvery is how often series are looked for that nothing writes to any more.
const purgeEvery = 5 * time.Minute

// purge takes out series that were silent for long, now and then.
func (in *Ingester) purge() {
	now, idle := in.now(), in.tuned().SeriesIdle
	if now.Sub(in.purged) < min(purgeEvery, idle) {
		return
	}
	in.purged = now
	if n := in.known.Purge(now, idle); n > 0 {
		in.log.Debug("removed idle series from memory", "series", n, "remaining", in.known.Len())
	}
}

// warnOfPressure says, once until it is over, that the budget is too small.
func (in *Ingester) warnOfPressure() {
	p := in.pressure()
	switch {
	case p > 1 && !in.pressed:
		in.log.Warn("memory pressure: too many active series for storage.memory, so flushes happen early and writes may be delayed; increase storage.memory or send fewer series",
			"series", in.known.Len(), "series_memory", human.Bytes(in.known.Bytes()), "memtable_limit", human.Bytes(in.generationLimit()), "pressure", p)
	case p < 0.9 && in.pressed:
		in.log.Info("memory pressure resolved", "series", in.known.Len(), "pressure", p)
	}
	in.pressed = p > 1 || in.pressed && p >= 0.9
}

// beginAnother begins a new generation while none can be flushed, so that writes go on. Those
// that wait stay in memory as long as they fit. When they do not and the catalog is away,
// which no query can do without, the oldest are unloaded: they are only in the log then.
// It returns false if writes have to wait.
func (in *Ingester) beginAnother() bool {
	for {
		oldest, made := in.tryAnother()
		if oldest == nil {
			return made
		}
		in.unload(oldest)
	}
}

// tryAnother returns the generation to unload first, if one has to be.
func (in *Ingester) tryAnother() (oldest *generation, made bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	switch {
	case in.active == nil || in.writableLocked() && !in.logFullLocked():
		return nil, true // Another writer was first, or the next look tells why not.
	case in.logFullLocked() || !in.outageLocked():
		return nil, false
	case in.fitsLocked(in.active.Bytes(), in.opts.MaxFrozen):
		return nil, in.rotateLocked() == nil
	case errors.Is(in.failure.err, catalog.ErrUnavailable):
		return in.loadedLocked(), false
	}
	return nil, false
}

// fitsLocked reports whether a generation of so many bytes can wait in memory with those that do,
// beside the active one and one that is read back from the log. So many can always.
func (in *Ingester) fitsLocked(bytes int64, always int) bool {
	loaded := 0
	for _, g := range in.frozen {
		if !g.logOnly.Load() {
			bytes += g.Bytes()
			loaded++
		}
	}
	space, limit := int64(in.opts.MaxFrozen)*in.generationLimit(), in.tuned().MemoryBytes
	if limit > 0 {
		space = limit - in.known.Bytes() - 2*in.generationLimit()
	}
	return loaded < always || bytes <= space
}

// loadedLocked returns the oldest frozen generation that is in memory and not being flushed.
func (in *Ingester) loadedLocked() *generation {
	for _, g := range in.frozen {
		if !g.logOnly.Load() && g != in.flushed {
			return g
		}
	}
	return nil
}

// unload lets go of the memory of a frozen generation. Its flush reads it back, unless another
// node is first.
func (in *Ingester) unload(g *generation) {
	g.writers.Wait()
	if g.segment != nil {
		_ = g.repeat(g.repeats.Take())
		_ = g.segment.Close() // What it could not write, its writers were told.
	}
	if g.broken() == nil {
		g.reading.Lock()
		g.found = g.positions() // Else the log would be read for them.
		g.reading.Unlock()
	}
	in.mu.Lock()
	if g.logOnly.Load() || g == in.flushed || !in.waitsLocked(g) {
		in.mu.Unlock()
		return
	}
	held := g.Generation
	g.hold(in.newMemory(g.seq))
	g.logOnly.Store(true)
	in.mu.Unlock()
	held.Retire(in.now())
}
