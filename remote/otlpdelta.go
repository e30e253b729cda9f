package remote

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/series"
)

// This file converts deltas to cumulative values. The Collector's deltatocumulative processor is not used: it keeps
// a copy of each stream's attributes, cannot be limited in bytes, and rejects the retry of a delta whose write has failed.

const (
	defaultDeltaBytes = 256 << 20
	// deltaIdle is how long a sum outlives its last delta. The series then restarts from zero.
	deltaIdle = 5 * time.Minute
	// maxDeltaBuckets is the number of positive or negative buckets above which a sum's resolution is reduced.
	maxDeltaBuckets = 160

	// The memory of one sum, with its share of the map, and of one deltaUndo.
	deltaSumBytes, deltaUndoBytes = 192, 192
)

// deltaSums holds the running sum of every delta series. It is safe for concurrent use.
type deltaSums struct {
	maxBytes int64

	mu       sync.Mutex
	sums     map[deltaKey]deltaSum
	bytes    int64
	byTenant map[series.Tenant]int64 // The bytes of each tenant that has sums.
	swept    time.Time
}

type deltaKey struct {
	tenant series.Tenant
	series series.Identity
	// sender is a hash of the request's filter and extra labels. They apply after the conversion, so each has its own sums.
	sender uint64
	// failedAt is 0 for the running sum. Otherwise it is the time of a delta whose write has failed, and the entry is the
	// sum up to that delta, which a retry writes again.
	failedAt int64
}

// deltaSum is immutable. Its zero value stands for a series without a sum.
type deltaSum struct {
	time      int64 // Of the last delta, in nanoseconds.
	received  int64 // When the last delta arrived, in milliseconds.
	start     int64
	zeroAt    int64 // See otlpValue.
	float     float64
	histogram *histogram.FloatHistogram
}

func (s deltaSum) size() int64 {
	switch {
	case s.time == 0:
		return 0
	case s.histogram != nil:
		return deltaSumBytes + int64(s.histogram.Size())
	}
	return deltaSumBytes
}

// deltaUndo takes back one delta.
type deltaUndo struct {
	key      deltaKey
	before   deltaSum
	after    deltaSum
	rejected bool // This sample was. Other series of its data point may have been stored.
}

// newDeltaSums returns nil unless deltas are to be summed up.
func newDeltaSums(o Options) *deltaSums {
	if !o.OTLP.ConvertDelta {
		return nil
	}
	return &deltaSums{maxBytes: cmp.Or(o.OTLP.MaxDeltaBytes, defaultDeltaBytes), sums: map[deltaKey]deltaSum{}, byTenant: map[series.Tenant]int64{}}
}

// fits reports whether a tenant's sums may grow by n bytes. So that one tenant cannot lock the others out, a tenant with
// less than an equal share may exceed maxBytes, up to twice that in total. It requires s.mu.
func (s *deltaSums) fits(t series.Tenant, n int64) bool {
	tenants := int64(len(s.byTenant))
	if s.byTenant[t] == 0 {
		tenants++
	}
	return n <= 0 || s.bytes+n <= s.maxBytes || s.byTenant[t]+n <= s.maxBytes/tenants && s.bytes+n <= 2*s.maxBytes
}

// replace requires s.mu.
func (s *deltaSums) replace(key deltaKey, old, sum deltaSum) {
	growth := sum.size() - old.size()
	s.bytes += growth
	if s.byTenant[key.tenant] += growth; s.byTenant[key.tenant] == 0 {
		delete(s.byTenant, key.tenant)
	}
	if sum.time == 0 {
		delete(s.sums, key)
	} else {
		s.sums[key] = sum
	}
}

// sweep removes idle sums, at most once per minute. It requires s.mu.
func (s *deltaSums) sweep(now time.Time) {
	if now.Sub(s.swept) < time.Minute {
		return
	}
	s.swept = now
	for key, sum := range s.sums {
		if now.UnixMilli()-sum.received > deltaIdle.Milliseconds() {
			s.replace(key, sum, deltaSum{})
		}
	}
}

// sumDelta adds a sample of a data point to the sum of its series, and returns the sum.
func (c *otlpConversion) sumDelta(point int, seriesKey []byte, v otlpValue) (otlpValue, fault) {
	amount := v.float
	if v.histogram != nil {
		amount = v.histogram.Sum
	}
	if value.IsStaleNaN(amount) {
		return v, fault{}
	}
	if math.IsNaN(amount) || math.IsInf(amount, 0) { // The sum would never recover.
		return v, fault{series.ReasonUntranslated, "the delta is not a finite number"}
	}
	sum := deltaSum{time: c.points[point].time, received: c.now.UnixMilli(), start: v.start, float: v.float}
	if v.histogram != nil {
		if err := v.histogram.Validate(); err != nil {
			return v, fault{series.ReasonHistogram, err.Error()}
		}
		h := v.histogram.ToFloat(nil)
		h.NegativeSpans, h.PositiveSpans = series.RemoveEmptySpans(h.NegativeSpans), series.RemoveEmptySpans(h.PositiveSpans)
		sum.histogram = h
	}
	key, s := deltaKey{tenant: c.tenant, series: series.IdentityOf(seriesKey), sender: c.sender}, c.deltas
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweep(c.now)
	before := s.sums[key]
	if sum.time <= before.time {
		failed := deltaKey{key.tenant, key.series, key.sender, sum.time}
		if sum = s.sums[failed]; sum.time == 0 {
			return v, fault{series.ReasonUntranslated, "the delta is late or a duplicate: the series already has a delta with the same or a later timestamp"}
		}
		s.replace(failed, sum, deltaSum{})
	} else {
		sum.zeroAt = zeroTime(v.start, sum.time/1e6, before.time/1e6)
		sum = before.plus(sum)
		if !s.fits(c.tenant, sum.size()-before.size()) {
			return v, fault{series.ReasonLimit, "the memory for converting deltas is full; convert them in the OpenTelemetry Collector or raise runtime.memory_limit"}
		}
		s.replace(key, before, sum)
	}
	c.undo = append(c.undo, deltaUndo{key: key, before: before, after: sum})
	return otlpValue{start: sum.start, zeroAt: sum.zeroAt, float: sum.float, histogram: integerHistogram(sum.histogram)}, fault{}
}

// zeroTime returns the timestamp of the zero before a sum whose first delta covers start to t, or 0 if there is no room
// after the previous sample. It avoids start itself, which can be the timestamp of a forgotten sum's last sample.
func zeroTime(start, t, previous int64) int64 {
	at := start + 1
	if at >= t || at <= previous || t-start > deltaIdle.Milliseconds() {
		at = t - 1
	}
	if at <= previous {
		return 0
	}
	return at
}

// finishDeltas takes back the deltas that were rejected, so that a rejected series uses no memory, unless a later delta
// has been added since.
//
// A failed write may have been stored nevertheless, and taking its deltas back would make a counter decrease. They stay
// in the sums, and their results are kept for a retry. Only if half of the memory is in use are they taken back instead.
func (c *otlpConversion) finishDeltas(failed bool) {
	if len(c.undo) == 0 {
		return
	}
	s := c.deltas
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := len(c.undo) - 1; i >= 0; i-- {
		u := c.undo[i]
		if !failed && !u.rejected {
			continue
		}
		if c.converted && !u.rejected && s.bytes+u.after.size() <= s.maxBytes/2 {
			key := deltaKey{u.key.tenant, u.key.series, u.key.sender, u.after.time}
			s.replace(key, s.sums[key], u.after)
		} else if sum := s.sums[u.key]; sum.time == u.after.time {
			s.replace(u.key, sum, u.before)
		}
	}
}

// plus returns the sum after a delta. It restarts from the delta if the type or the bucket bounds have changed.
func (s deltaSum) plus(delta deltaSum) deltaSum {
	if s.time == 0 || (s.histogram == nil) != (delta.histogram == nil) {
		return delta
	}
	if s.histogram != nil {
		h, _, boundsChanged, err := s.histogram.Copy().Add(delta.histogram)
		if err != nil || boundsChanged {
			return delta
		}
		h = h.Compact(0)
		for !h.UsesCustomBuckets() && h.Schema > histogram.ExponentialSchemaMin && max(len(h.PositiveBuckets), len(h.NegativeBuckets)) > maxDeltaBuckets {
			if h, err = h.CopyToSchema(h.Schema - 1); err != nil {
				return delta
			}
		}
		delta.histogram = h
	}
	delta.start, delta.zeroAt, delta.float = s.start, 0, s.float+delta.float
	return delta
}

// integerHistogram is the inverse of Histogram.ToFloat. It returns nil for nil.
func integerHistogram(h *histogram.FloatHistogram) *histogram.Histogram {
	if h == nil {
		return nil
	}
	differences := func(counts []float64) (out []int64) {
		var previous int64
		out = slices.Grow(out, len(counts))
		for _, n := range counts {
			out, previous = append(out, int64(n)-previous), int64(n)
		}
		return out
	}
	return &histogram.Histogram{
		Schema: h.Schema, ZeroThreshold: h.ZeroThreshold, ZeroCount: uint64(h.ZeroCount), Count: uint64(h.Count), Sum: h.Sum,
		PositiveSpans: h.PositiveSpans, PositiveBuckets: differences(h.PositiveBuckets),
		NegativeSpans: h.NegativeSpans, NegativeBuckets: differences(h.NegativeBuckets), CustomValues: h.CustomValues,
	}
}

// forget removes the sums of a tenant. s may be nil.
func (s *deltaSums) forget(t series.Tenant) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, sum := range s.sums {
		if key.tenant == t {
			s.replace(key, sum, deltaSum{})
		}
	}
}
