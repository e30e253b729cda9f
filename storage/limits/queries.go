package limits

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/storage/human"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// ofQueries reports whether any limit is to be looked at when a tenant asks.
func (l *Limits) ofQueries() bool {
	return l.ConcurrentQueries > 0 || l.SamplesPerQuery > 0 || l.SeriesPerQuery > 0 || l.MemoryPerQuery > 0 ||
		l.RowsPerQuery > 0 || l.SQLMemoryPerQuery > 0 || l.TimePerQuery > 0 || l.RangePerQuery > 0
}

// Query is what one query takes of the limits of its tenant. Its methods may be called from any goroutine; those of
// nil allow everything. Their errors are a *queries.TooLargeError: the same query would fail again.
type Query struct {
	gate    *Gate
	account *account // nil if there is no limit, and CPU time is not measured.
	limits  *Limits
	samples atomic.Int64
	series  atomic.Int64
	cpu     atomic.Int64 // Nanoseconds.
	timed   bool         // They are measured.

	mu      sync.Mutex // Guards threads.
	threads []*thread  // That are in Work.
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

// mostWaiting is how many queries of a tenant may wait for others of it.
const mostWaiting = 100

// Begin waits until a tenant may ask one thing more. What is asked runs under the context that is returned, and end is
// called when it is answered, also more than once. A nil Gate has no limits.
//
// Errors are that of ctx, or an *Error if too many wait already.
func (g *Gate) Begin(ctx context.Context, t series.Tenant) (_ context.Context, end func(), err error) {
	if g == nil {
		return ctx, func() {}, nil
	}
	l := g.opts.Of(t)
	g.company.meet(t)
	q := &Query{gate: g, limits: l, timed: g.opts.MeasureCPU}
	asked := func() { g.opts.Meter.Asked(t, q.samples.Load(), time.Duration(q.cpu.Load())) }
	if !l.ofQueries() {
		if g.opts.Meter == nil && !q.timed {
			return ctx, func() {}, nil
		}
		end := asked
		if q.timed {
			q.account = g.account(t, time.Now())
			end = func() { asked(); q.account.done() }
		}
		return context.WithValue(ctx, queryKey{}, q), sync.OnceFunc(end), nil
	}
	now := time.Now()
	a := g.account(t, now)
	if l.ConcurrentQueries > 0 {
		if own, _ := g.queries.Waiting(t); own >= mostWaiting {
			defer a.done()
			return ctx, nil, a.refuse(concurrentQueries, time.Second, "has reached its limit on concurrent queries: %d running, %d queued", l.ConcurrentQueries, own)
		}
		if err := g.queries.Take(ctx, t, 1); err != nil {
			defer a.done()
			return ctx, nil, fmt.Errorf("wait for a tenant query slot (limits.%s): %w", concurrentQueries, err)
		}
		used, _ := g.queries.Used(t)
		a.note(concurrentQueries, float64(used), float64(l.ConcurrentQueries), now)
	}
	q.account = a
	ctx, cancel := context.WithCancel(context.WithValue(ctx, queryKey{}, q))
	if l.TimePerQuery > 0 {
		ctx, cancel = withTimeout(ctx, cancel, l.TimePerQuery, q)
	}
	if l.MemoryPerQuery > 0 {
		queries.ReservationOf(ctx).Bound(l.MemoryPerQuery, func(needs int64) error {
			return q.tooLarge(memoryPerQuery, "needs at least %s of memory, exceeding the limit of %s", human.Bytes(needs), human.Bytes(l.MemoryPerQuery))
		})
	}
	return ctx, sync.OnceFunc(func() {
		cancel()
		if l.ConcurrentQueries > 0 {
			g.queries.Give(t, 1)
		}
		asked()
		q.note(time.Since(now))
		a.done()
	}), nil
}

// withTimeout ends ctx after a time, for a reason that Ended tells.
func withTimeout(ctx context.Context, before context.CancelFunc, d time.Duration, q *Query) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeoutCause(ctx, d, &overtime{q})
	return ctx, func() { cancel(); before() }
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

// note tells how near the query came to its limits.
func (q *Query) note(took time.Duration) {
	now, l := time.Now(), q.limits
	for _, u := range [...]struct {
		kind
		used, most int64
	}{
		{samplesPerQuery, q.samples.Load(), l.SamplesPerQuery}, {seriesPerQuery, q.series.Load(), l.SeriesPerQuery},
		{timePerQuery, int64(took), int64(l.TimePerQuery)},
	} {
		if u.most > 0 {
			q.account.note(u.kind, float64(u.used), float64(u.most), now)
		}
	}
}

// tooLarge counts a refusal and returns its error.
func (q *Query) tooLarge(k kind, format string, args ...any) error {
	q.account.uses[k].refused.Add(1)
	return &queries.TooLargeError{Text: fmt.Sprintf("the query "+format+" (limits.%s for tenant %s): narrow the time range or use more specific selectors", append(args, k, q.account.tenant)...)}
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
	q.account.note(rangePerQuery, float64(d), float64(q.limits.RangePerQuery), time.Now())
	return nil
}

// Rows is how many rows an answer may have: most, which may be 0 for no limit, or fewer. by names what bounds them.
func (q *Query) Rows(most int64, otherwise string) (rows int64, by string) {
	if q == nil || q.limits.RowsPerQuery == 0 || most > 0 && most < q.limits.RowsPerQuery {
		return most, otherwise
	}
	return q.limits.RowsPerQuery, "limits.rows_per_query for tenant " + string(q.account.tenant)
}

// SQLMemory is the memory in bytes that the process of an SQL query may have; 0: as much as others.
func (q *Query) SQLMemory() int64 {
	if q == nil {
		return 0
	}
	return q.limits.SQLMemoryPerQuery
}
