package limits

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// ofQueries reports whether any limit is to be looked at when a tenant asks.
func (l *Limits) ofQueries() bool {
	return l.ConcurrentQueries > 0 || l.SamplesPerQuery > 0 || l.SeriesPerQuery > 0 || l.MemoryPerQuery > 0 ||
		l.RowsPerQuery > 0 || l.SQLMemoryPerQuery > 0 || l.TimePerQuery > 0 || l.RangePerQuery > 0
}

// Query is an admitted read: its tenants, limits, memory reservation and entry in the list of active queries. Its
// methods may be called from any goroutine. Exceeding a limit is a *queries.TooLargeError: a retry would fail too.
//
// The counting methods do nothing on a nil Query, so that an evaluator can run on its own. They are not what keeps a
// read without admission from running: the data source does that, by calling Admitted.
type Query struct {
	gate    *Gate
	tracker *queries.Tracker
	tenants series.TenantSet
	members []member // The tenants that have query limits, or all of them if CPU time is measured.
	limits  Limits   // The strictest per-query limits of the members.
	kind    queries.Kind
	began   time.Time
	memory  *queries.Reservation
	running *queries.Running
	cancel  context.CancelFunc
	ended   sync.Once

	exceeded atomic.Pointer[queries.TooLargeError] // The first limit that the query exceeded.

	samples atomic.Int64
	series  atomic.Int64
	cpu     atomic.Int64 // Nanoseconds.
	timed   bool         // They are measured.

	mu      sync.Mutex // Guards threads.
	threads []int      // That are in Work.
}

// Took adds CPU time that was measured elsewhere.
func (q *Query) Took(d time.Duration) {
	if q != nil {
		q.cpu.Add(int64(d))
	}
}

type queryKey struct{}

// QueryOf returns the one that ctx belongs to, or nil.
func QueryOf(ctx context.Context) *Query {
	q, _ := ctx.Value(queryKey{}).(*Query)
	return q
}

// Memory returns the query's memory reservation.
func (q *Query) Memory() *queries.Reservation { return q.memory }

// Running returns the query's entry in the list of active queries, or nil if Admit did not list it.
func (q *Query) Running() *queries.Running { return q.running }

// Err returns the limit that the query exceeded or the reason that it was denied memory, or nil.
func (q *Query) Err() error {
	if err := q.exceeded.Load(); err != nil {
		return err
	}
	return q.memory.Err()
}

// overtime is the cause of the end of a query's context.
type overtime struct{ query *Query }

func (*overtime) Error() string { return "limits.time_per_query" }

// Ended returns why a query failed with err: its own time was over, or else err.
func Ended(ctx context.Context, err error) error {
	var o *overtime
	if err == nil || !errors.As(context.Cause(ctx), &o) {
		return err
	}
	return o.query.tooLarge(timePerQuery, "ran longer than %v", o.query.limits.TimePerQuery)
}

// note records how much of a limit the query used, for each tenant that has the limit.
func (q *Query) note(k kind, used int64) {
	for _, m := range q.members {
		if most := m.limits.of(k); most > 0 {
			m.note(k, float64(used), float64(most), time.Now())
		}
	}
}

// tooLarge returns the error for an exceeded limit. A query counts as one rejection, however often this is called.
func (q *Query) tooLarge(k kind, format string, args ...any) error {
	a := q.strictest(func(l *Limits) int64 { return l.of(k) })
	err := &queries.TooLargeError{Text: fmt.Sprintf("the query "+format+" (limits.%s for tenant %s): narrow the time range or use more specific selectors", append(args, k, a.tenant)...)}
	if q.exceeded.CompareAndSwap(nil, err) {
		a.uses[k].refused.Add(1)
	}
	return err
}

// Found counts series that a selector has found.
func (q *Query) Found(n int) error {
	if q == nil || q.limits.SeriesPerQuery == 0 || q.series.Add(int64(n)) <= q.limits.SeriesPerQuery {
		return nil
	}
	return q.tooLarge(seriesPerQuery, "matches more than %d series", q.limits.SeriesPerQuery)
}

// Read counts samples that were read.
func (q *Query) Read(n int) error {
	if q == nil {
		return nil
	}
	if all := q.samples.Add(int64(n)); q.limits.SamplesPerQuery == 0 || all <= q.limits.SamplesPerQuery {
		return nil
	}
	return q.tooLarge(samplesPerQuery, "reads more than %d samples", q.limits.SamplesPerQuery)
}

// Again returns a function for queries that are read again from the beginning: what was counted since does not count.
func (q *Query) Again() (forget func()) {
	if q == nil {
		return func() {}
	}
	samples, found := q.samples.Load(), q.series.Load()
	return func() { q.samples.Store(samples); q.series.Store(found) }
}

// Covers is told the time between the ends of what is asked for.
func (q *Query) Covers(d time.Duration) error {
	if q == nil || q.limits.RangePerQuery == 0 || d == 0 {
		return nil
	}
	if d > q.limits.RangePerQuery {
		return q.tooLarge(rangePerQuery, "covers more than %v", q.limits.RangePerQuery)
	}
	q.note(rangePerQuery, int64(d))
	return nil
}

// Selects checks the time range of a selection, up to the current time. It skips PromQL, whose engine calls Covers
// with the ranges in the expression, and label lookups without a start time, which only read indexes.
func (q *Query) Selects(s series.Query) error {
	if q == nil || q.limits.RangePerQuery == 0 || q.kind == queries.PromQL || s.NoSamples && s.MinT < -series.MaxStoredTime {
		return nil
	}
	const longest = math.MaxInt64 / int64(time.Millisecond)
	millis := max(min(s.MaxT, time.Now().UnixMilli()), -series.MaxStoredTime) - max(s.MinT, -series.MaxStoredTime)
	return q.Covers(time.Duration(min(max(millis, 0), longest)) * time.Millisecond)
}

// Rows is how many rows an answer may have: most, which may be 0 for no limit, or fewer. by names what bounds them.
func (q *Query) Rows(most int64, otherwise string) (rows int64, by string) {
	if q == nil || q.limits.RowsPerQuery == 0 || most > 0 && most < q.limits.RowsPerQuery {
		return most, otherwise
	}
	return q.limits.RowsPerQuery, "limits.rows_per_query for tenant " + string(q.strictest(func(l *Limits) int64 { return l.RowsPerQuery }).tenant)
}

// SQLMemory is the memory in bytes that the process of an SQL query may have; 0: as much as others.
func (q *Query) SQLMemory() int64 {
	if q == nil {
		return 0
	}
	return q.limits.SQLMemoryPerQuery
}
