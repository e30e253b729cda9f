// Package aggregate is the vocabulary of downsampled data: buckets of one
// resolution that summarise a series' float samples, how they are made of
// samples, and how finer ones are combined to coarser ones.
//
// Life story: the compactor makes Buckets of samples (Append) and writes them into
// files of their own. A query that can use them asks a Source and combines what it gets
// to the resolution that it wants (Coarsen). Everything here is pure: no I/O, no
// goroutines, no clock.
package aggregate

import (
	"context"
	"math"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// Buckets summarise one series' float samples, a row a bucket, as columns of equal
// length, in the order of time. A bucket of resolution r (milliseconds) that
// ends at End holds the samples in (End-r, End], as PromQL's windows do; Ends are
// multiples of r since the Unix epoch. Buckets without a row are left out.
//
// A bucket with Counts 0 holds nothing but a staleness marker: its Mins to
// LastTimes mean nothing and are 0.
//
// Columns that were not asked for (see Columns) have no elements. All
// functions leave them alone.
type Buckets struct {
	Ends   []int64 // Milliseconds.
	Counts []int64 // Of samples; staleness markers are not counted.
	// Mins and Maxs are over the numbers, NaN only if there is no number. Sums
	// are NaN if any sample is.
	Mins, Maxs, Sums []float64
	Firsts, Lasts    []float64 // Values of the first and last sample …
	FirstTimes       []int64   // … and their times.
	LastTimes        []int64
	// Increases is how much a counter grew from the first to the last sample of
	// the bucket, resets taken into account as PromQL's increase does, without
	// extrapolation. Resets takes them out of it.
	Increases []float64
	// Stales is the time of the first staleness marker after the last sample; 0 is
	// none.
	Stales []int64
}

// Len is the number of buckets.
func (a *Buckets) Len() int { return len(a.Ends) }

// Resolution is one that there are aggregates of.
type Resolution struct {
	Millis int64
	// SamplesDropped: of some matching series and times, only aggregates are left.
	SamplesDropped bool
}

// Source answers reads that can use aggregates.
type Source interface {
	// Resolutions returns the resolutions that matching series may have aggregates of
	// in the query's range, in rising order. Where samples were dropped, it asks files
	// whether that were some of these series.
	Resolutions(ctx context.Context, t series.Tenant, q series.Query) ([]Resolution, error)
	// SelectAggregates is Source.Select, but returns aggregates instead of samples
	// where they cover all samples of a series' day and can be combined to the wanted
	// resolution. Only buckets that lie whole in the query's range are returned. For the rest of
	// the range, it returns the raw samples that still exist.
	SelectAggregates(ctx context.Context, t series.Tenant, q Query) (Set, error)
}

// Query is what a read of aggregates asks for.
type Query struct {
	series.Query
	// Resolution is that of the buckets to return, in milliseconds.
	Resolution int64
	// Coarsest bounds the resolution of aggregates that are read; 0 does not.
	Coarsest int64
	Columns  Columns
	// OnlyDropped returns raw samples wherever they still exist.
	OnlyDropped bool
}

// Uses reports whether buckets that are asked for may be made of aggregates of
// the resolution.
func (q *Query) Uses(resolution int64) bool {
	return resolution > 0 && q.Resolution%resolution == 0 && (q.Coarsest == 0 || resolution <= q.Coarsest)
}

// Columns is a set of columns of Buckets. Ends, Counts, LastTimes and
// Stales are always read.
type Columns uint8

// The columns that are read if they are asked for.
const (
	Min Columns = 1 << iota
	Max
	Sum
	First    // Firsts and FirstTimes.
	Last     // Lasts.
	Increase // Only together with First and Last.

	AllColumns Columns = 1<<iota - 1
)

// Set is a Set of Series.
type Set interface {
	Next() bool
	At() Series // Valid until the set is closed, also after Next.
	Err() error
	// Close lets go of files. It must be called once, after the last Read.
	Close() error
}

// Series is one label set and access to its samples and aggregates.
type Series interface {
	Labels() labels.Labels
	// Read replaces what is in samples and buckets, each in the order of time. No
	// sample lies inside of a bucket's first to last time; where some lie between
	// two parts of a bucket, the parts come as two rows with the same end. Buckets
	// next to one whose increase is asked for and not known (see TellsResets) come
	// with the resolution they are stored with. Read may be called from any
	// goroutine.
	Read(samples *series.Samples, buckets *Buckets) error
}

// bucket is one row of Buckets.
type bucket struct {
	end, count          int64
	min, max, sum       float64
	first, last         float64
	firstTime, lastTime int64
	increase            float64
	stale               int64
}

// at returns row i; of columns that were not read it has zeros.
func (a *Buckets) at(i int) bucket {
	return bucket{
		end: a.Ends[i], count: a.Counts[i], min: cell(a.Mins, i), max: cell(a.Maxs, i), sum: cell(a.Sums, i),
		first: cell(a.Firsts, i), last: cell(a.Lasts, i), firstTime: cell(a.FirstTimes, i), lastTime: a.LastTimes[i],
		increase: cell(a.Increases, i), stale: a.Stales[i],
	}
}

func cell[T any](column []T, i int) (v T) {
	if len(column) == 0 {
		return v
	}
	return column[i]
}

// columns are those that a, which has a row, has.
func (a *Buckets) columns() (c Columns) {
	for i, n := range [...]int{len(a.Mins), len(a.Maxs), len(a.Sums), len(a.Firsts), len(a.Lasts), len(a.Increases)} {
		if n > 0 {
			c |= 1 << i
		}
	}
	return c
}

// add appends the columns c of b, or joins it to the last bucket if that has the
// same end.
func (a *Buckets) add(b bucket, c Columns) {
	if n := a.Len(); n > 0 && a.Ends[n-1] == b.end {
		b = a.at(n - 1).join(b)
		a.truncate(n - 1)
	}
	a.Ends, a.Counts = append(a.Ends, b.end), append(a.Counts, b.count)
	a.LastTimes, a.Stales = append(a.LastTimes, b.lastTime), append(a.Stales, b.stale)
	if c&Min != 0 {
		a.Mins = append(a.Mins, b.min)
	}
	if c&Max != 0 {
		a.Maxs = append(a.Maxs, b.max)
	}
	if c&Sum != 0 {
		a.Sums = append(a.Sums, b.sum)
	}
	if c&First != 0 {
		a.Firsts, a.FirstTimes = append(a.Firsts, b.first), append(a.FirstTimes, b.firstTime)
	}
	if c&Last != 0 {
		a.Lasts = append(a.Lasts, b.last)
	}
	if c&Increase != 0 {
		a.Increases = append(a.Increases, b.increase)
	}
}

// join returns the bucket of the samples of b and, later, o. It is associative,
// but for the rounding of sums, and of increases with resets.
func (b bucket) join(o bucket) bucket {
	switch {
	case o.count == 0:
		if b.stale == 0 {
			b.stale = o.stale
		}
		return b
	case b.count == 0:
		o.end = b.end
		return o
	}
	resets := Resets(b.increase, b.first, b.last) + Resets(o.increase, o.first, o.last)
	if o.first < b.last {
		resets += b.last
	}
	if o.min < b.min || math.IsNaN(b.min) {
		b.min = o.min
	}
	if o.max > b.max || math.IsNaN(b.max) {
		b.max = o.max
	}
	b.sum += o.sum
	b.count += o.count
	b.last, b.lastTime, b.stale = o.last, o.lastTime, o.stale
	b.increase = increaseOf(b.first, b.last, resets)
	return b
}

// Reset empties a and keeps its memory.
func (a *Buckets) Reset() { a.truncate(0) }

func (a *Buckets) truncate(n int) {
	a.Ends, a.Counts = shorten(a.Ends, n), shorten(a.Counts, n)
	a.Mins, a.Maxs, a.Sums = shorten(a.Mins, n), shorten(a.Maxs, n), shorten(a.Sums, n)
	a.Firsts, a.Lasts = shorten(a.Firsts, n), shorten(a.Lasts, n)
	a.FirstTimes, a.LastTimes = shorten(a.FirstTimes, n), shorten(a.LastTimes, n)
	a.Increases, a.Stales = shorten(a.Increases, n), shorten(a.Stales, n)
}

func shorten[T any](column []T, n int) []T { return column[:min(n, len(column))] }

// AppendRange adds the buckets from up to, not including, to of o, as they are.
func (a *Buckets) AppendRange(o *Buckets, from, to int) {
	a.Ends = extend(a.Ends, o.Ends, from, to)
	a.Counts = extend(a.Counts, o.Counts, from, to)
	a.Mins = extend(a.Mins, o.Mins, from, to)
	a.Maxs = extend(a.Maxs, o.Maxs, from, to)
	a.Sums = extend(a.Sums, o.Sums, from, to)
	a.Firsts = extend(a.Firsts, o.Firsts, from, to)
	a.Lasts = extend(a.Lasts, o.Lasts, from, to)
	a.FirstTimes = extend(a.FirstTimes, o.FirstTimes, from, to)
	a.LastTimes = extend(a.LastTimes, o.LastTimes, from, to)
	a.Increases = extend(a.Increases, o.Increases, from, to)
	a.Stales = extend(a.Stales, o.Stales, from, to)
}

func extend[T any](dst, column []T, from, to int) []T {
	if len(column) == 0 {
		return dst
	}
	return append(dst, column[from:to]...)
}

// Slice returns the buckets from up to, not including, to. They share their memory
// with a.
func (a *Buckets) Slice(from, to int) Buckets {
	return Buckets{
		Ends: cut(a.Ends, from, to), Counts: cut(a.Counts, from, to),
		Mins: cut(a.Mins, from, to), Maxs: cut(a.Maxs, from, to), Sums: cut(a.Sums, from, to),
		Firsts: cut(a.Firsts, from, to), Lasts: cut(a.Lasts, from, to),
		FirstTimes: cut(a.FirstTimes, from, to), LastTimes: cut(a.LastTimes, from, to),
		Increases: cut(a.Increases, from, to), Stales: cut(a.Stales, from, to),
	}
}

func cut[T any](column []T, from, to int) []T {
	if len(column) == 0 {
		return nil
	}
	return column[from:to]
}

// Keep drops all columns that are not always read but those in c.
func (a *Buckets) Keep(c Columns) {
	if c&Min == 0 {
		a.Mins = a.Mins[:0]
	}
	if c&Max == 0 {
		a.Maxs = a.Maxs[:0]
	}
	if c&Sum == 0 {
		a.Sums = a.Sums[:0]
	}
	if c&First == 0 {
		a.Firsts, a.FirstTimes = a.Firsts[:0], a.FirstTimes[:0]
	}
	if c&Last == 0 {
		a.Lasts = a.Lasts[:0]
	}
	if c&Increase == 0 {
		a.Increases = a.Increases[:0]
	}
}

// Range returns the indexes [from, to) of the buckets that end in minEnd …
// maxEnd, both included.
func (a *Buckets) Range(minEnd, maxEnd int64) (from, to int) {
	return series.Between(a.Ends, minEnd, maxEnd)
}

// Times returns when the first and the last of the things in bucket i was:
// samples, or a marker.
func (a *Buckets) Times(i int) (first, last int64) {
	switch {
	case a.Counts[i] == 0:
		return a.Stales[i], a.Stales[i]
	case a.Stales[i] != 0:
		return a.FirstTimes[i], a.Stales[i]
	default:
		return a.FirstTimes[i], a.LastTimes[i]
	}
}
