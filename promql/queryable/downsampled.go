package queryable

import (
	"math"

	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// This file presents the aggregates of a series as samples, for selectors and functions that know nothing of aggregates.

// Downsampled holds one series of a selector that reads aggregates. No raw sample lies between the first and the last sample
// of an aggregate.
type Downsampled struct {
	Samples    series.Samples
	Aggregates aggregate.Buckets
}

// Read replaces the contents of d with s, which is a series of the selector with the choice c.
func (d *Downsampled) Read(s aggregate.Series, c *Choice) error {
	err := s.Read(&d.Samples, &d.Aggregates)
	if d.Aggregates.Len() > 0 {
		c.Used.Store(true)
	}
	return err
}

// Reset empties d and keeps its memory.
func (d *Downsampled) Reset() {
	d.Samples.Reset()
	d.Aggregates.Reset()
}

// NeedsSamples reports whether the series must be read again from raw samples, because aggregates that begin or end with
// NaN in old files do not record counter resets.
func (d *Downsampled) NeedsSamples(c *Choice) bool {
	return c.DroppedBelow == 0 && !d.Aggregates.TellsResets()
}

var staleValue = math.Float64frombits(value.StaleNaN)

// Points replaces the contents of dst with the raw samples, and with the first sample, the last sample and the staleness
// marker of each aggregate. The first sample is omitted if c does not read it. With c.AtIntervalStart, those points are then
// sampled at the start of each interval.
func (d *Downsampled) Points(dst *series.Samples, c *Choice) {
	if !c.AtIntervalStart {
		d.points(dst, c)
		return
	}
	var points series.Samples
	d.points(&points, c)
	holdIntervalStarts(dst, &points, c.Combined, c.Lookback, c.HoldUntil)
	resumeSamples(dst, &points, c.Combined, c.Lookback, c.HoldUntil)
}

// holdIntervalStarts replaces the contents of dst with a series in which an instant selector sees, throughout each interval before until,
// what it sees in src at the start of that interval. Raw samples are treated alike, because another series may have only
// aggregates at the same time.
func holdIntervalStarts(dst, src *series.Samples, interval, lookback, until int64) {
	const minRepeat = 10_000 // Milliseconds. It bounds the points that a request with a tiny lookback can create.
	dst.Reset()
	for i, t := range src.Times {
		if src.IsStale(i) {
			continue
		}
		currentUntil := t + lookback
		if i+1 < src.Len() {
			currentUntil = min(currentUntil, src.Times[i+1])
		}
		from, to := CeilTo(t, interval), min(CeilTo(currentUntil, interval), until)
		if from >= to {
			continue
		}
		endHeldValue(dst, interval, from)
		for start := from; start < to; start += interval {
			for at := start; at < start+interval; at += max(lookback, minRepeat) {
				dst.AppendRange(src, i, i+1)
				dst.Times[dst.Len()-1] = at
			}
		}
	}
}

// resumeSamples ends the held values in dst, so that an instant selector sees the values of src from the boundary at on.
func resumeSamples(dst, src *series.Samples, interval, lookback, at int64) {
	_, next := src.Range(math.MinInt64, at)
	if isCurrent := next > 0 && src.Times[next-1]+lookback > at; !isCurrent {
		endHeldValue(dst, interval, math.MaxInt64)
	} else {
		endHeldValue(dst, interval, at)
		dst.AppendRange(src, next-1, next)
		dst.Times[dst.Len()-1] = at
		if expiry := src.Times[next-1] + lookback; next == src.Len() || src.Times[next] > expiry { // Moving it must not prolong it.
			dst.AppendFloat(expiry, staleValue, 0)
		}
	}
	dst.AppendRange(src, next, src.Len())
}

// endHeldValue adds a staleness marker after the interval of the last point, unless the next value begins there.
func endHeldValue(dst *series.Samples, interval, next int64) {
	if dst.Len() == 0 {
		return
	}
	if end := FloorTo(dst.Times[dst.Len()-1], interval) + interval; end < next {
		dst.AppendFloat(end, staleValue, 0)
	}
}

func (d *Downsampled) points(dst *series.Samples, c *Choice) {
	dst.Reset()
	a := &d.Aggregates
	firsts, lasts := a.Firsts, a.Lasts
	switch {
	case c.Reads&aggregate.Min != 0:
		firsts, lasts = a.Mins, a.Mins
	case c.Reads&aggregate.Max != 0:
		firsts, lasts = a.Maxs, a.Maxs
	case c.Reads&aggregate.Last == 0: // Sums and counts use the points only to find the windows that are not empty.
		lasts = make([]float64, a.Len())
	}
	next := 0
	for i, count := range a.Counts {
		at := a.LastTimes[i]
		if count == 0 {
			at = a.Stales[i]
		}
		from := next
		for next < d.Samples.Len() && d.Samples.Times[next] < at {
			next++
		}
		if from < next {
			dst.AppendRange(&d.Samples, from, next)
		}
		if count > 1 && c.Reads&aggregate.First != 0 {
			for t, every := a.FirstTimes[i], repeatEvery(a, i, c.Lookback); t < at; t += every {
				dst.AppendFloat(t, firsts[i], 0)
			}
		}
		if count > 0 {
			dst.AppendFloat(at, lasts[i], 0)
		}
		if a.Stales[i] != 0 { // Range functions ignore it, but instant selectors and the resets of histograms do not.
			dst.AppendFloat(a.Stales[i], staleValue, 0)
		}
	}
	dst.AppendRange(&d.Samples, next, d.Samples.Len())
}

// repeatEvery returns how often the first sample of aggregate i is repeated, in milliseconds. An instant selector needs the
// repetitions to see the series throughout an interval that is longer than the lookback. Extending the lookback instead
// would keep series alive after their end. There are never many more repetitions than there were samples.
func repeatEvery(a *aggregate.Buckets, i int, lookback int64) int64 {
	span := a.LastTimes[i] - a.FirstTimes[i]
	if lookback == 0 {
		return span
	}
	return max(lookback, span/(a.Counts[i]-1))
}
