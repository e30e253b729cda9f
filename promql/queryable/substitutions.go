package queryable

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// Choice is what one selector is answered from.
type Choice struct {
	// Resolution is that of the coarsest aggregates that are read, in milliseconds;
	// 0: samples only.
	Resolution int64
	// Combined is the resolution of the buckets that are made of them: as long as
	// fit into the selector's windows.
	Combined int64
	Reads    aggregate.Columns
	// Approximate is set if the windows of the selector cut intervals, or if its function needs more than aggregates hold.
	Approximate bool
	// RawEnds is set if the selector has one window, and reads raw samples for the two intervals that it cuts. The result is exact.
	RawEnds bool
	// AtIntervalStart gives an approximate instant vector selector the value that it had at the start of each interval.
	AtIntervalStart bool
	// HoldUntil is the boundary of an interval at which AtIntervalStart ends, because only raw samples follow.
	HoldUntil int64
	// OnlyDropped restricts aggregates to the series and times whose raw samples were dropped.
	OnlyDropped bool
	// UseStarts makes the start timestamps of raw samples show counter resets.
	UseStarts bool
	// DroppedBelow is the coarsest resolution, in milliseconds, that is all that is
	// kept for part of the time; 0: all samples are kept.
	DroppedBelow int64
	// Why says, for people, why nothing coarser was chosen; "": nothing is coarser.
	Why string

	// Function is the name of the range function that the selector is an argument of, if any.
	Function string
	// Range is that of a range vector selector, and 0 for an instant vector selector.
	Range time.Duration
	// Lookback is that of an instant vector selector in milliseconds, and 0 for a range vector selector.
	Lookback int64

	// Used is set while the query runs, once it has read an aggregate. The selected series may have none.
	Used atomic.Bool
}

// CanRead reports whether the selector can use aggregates of a resolution in place of all their raw samples.
func (c *Choice) CanRead(resolution int64) bool {
	return !c.RawEnds && resolution <= c.Resolution && c.Combined%resolution == 0
}

// Reach returns how far a range function may look back from the end of its window. See Window.WidenedStart.
func (c *Choice) Reach() time.Duration {
	if !c.Approximate || c.Function == "" {
		return c.Range
	}
	return max(c.Range, 2*time.Duration(c.Combined)*time.Millisecond)
}

// wholeIntervals extends a query to the intervals that its range begins in and, for an approximate result, ends in.
func (c *Choice) wholeIntervals(q series.Query) series.Query {
	if c.RawEnds {
		return q
	}
	q.MinT = FloorTo(q.MinT-1, c.Combined) + 1
	if c.AtIntervalStart { // The lookback begins up to an interval earlier.
		q.MinT -= c.Combined
	}
	if c.Approximate {
		q.MaxT = CeilTo(q.MaxT, c.Combined)
	} else {
		q.MaxT = FloorTo(q.MaxT, c.Combined)
	}
	return q
}

func (c *Choice) aggregateQuery(q series.Query) aggregate.Query {
	return aggregate.Query{Query: q, Resolution: c.Combined, Coarsest: c.Resolution, Columns: c.Reads, OnlyDropped: c.OnlyDropped}
}

// From describes for people what the selector is answered from.
func (c *Choice) From() string {
	switch {
	case c.Resolution == 0:
		return "samples"
	case c.RawEnds:
		return "aggregates of " + MillisText(c.Resolution) + ", with raw samples at both ends"
	case c.AtIntervalStart:
		return "aggregates of " + MillisText(c.Resolution) + ", at the start of each interval"
	case c.Approximate:
		return "aggregates of " + MillisText(c.Resolution) + ", approximately"
	case c.Combined != c.Resolution:
		return "aggregates of " + MillisText(c.Resolution) + ", combined to " + MillisText(c.Combined)
	default:
		return "aggregates of " + MillisText(c.Resolution)
	}
}

// Kind is the value of a metric's label.
func (c *Choice) Kind() string {
	switch {
	case c.Resolution == 0:
		return "samples"
	case c.Approximate:
		return "approximate"
	default:
		return "exact"
	}
}

// MillisText is a duration in milliseconds as Prometheus writes it.
func MillisText(ms int64) string {
	return model.Duration(time.Duration(ms) * time.Millisecond).String()
}

// Substitutions say which Selects of a query are answered from aggregates. A selector is
// known by its first matcher, which the engine hands to Select as it is; so
// nothing that a user writes can be taken for one, and texts stay the user's.
//
// Concurrency: they are set before the query runs and only read by it.
type Substitutions struct {
	Source Tenants
	Chosen map[*labels.Matcher]*Choice

	Fallback series.Tenant // Of contexts that carry none.
}

// Of returns what was chosen for a Select, nil: samples.
func (m *Substitutions) Of(matchers []*labels.Matcher) *Choice {
	if m == nil || len(matchers) == 0 {
		return nil
	}
	return m.Chosen[matchers[0]]
}
