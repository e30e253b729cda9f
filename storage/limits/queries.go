package limits

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/storage/budget"
	"herringbone/storage/queries"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// hasQueryLimits reports whether any limit applies to queries.
func (l *Limits) hasQueryLimits() bool {
	return l.ConcurrentQueries > 0 || l.SamplesPerQuery > 0 || l.SeriesPerQuery > 0 || l.MemoryPerQuery > 0 ||
		l.RowsPerQuery > 0 || l.SQLMemoryPerQuery > 0 || l.TimePerQuery > 0 || l.RangePerQuery > 0
}

// Query is an admitted read: its tenants, limits, memory reservation and entry in the list of active queries. Its
// methods may be called from any goroutine. Exceeding a limit is a *budget.TooLargeError: a retry would fail too.
//
// The counting methods do nothing on a nil Query, so that an evaluator can run on its own. They are not what keeps a
// read without admission from running: the data source does that, by calling Admitted.
type Query struct {
	limiter *Limiter
	tracker *queries.Tracker
	tenants series.TenantSet
	filter  restrict.Filter
	members []member // The tenants that have query limits, or all of them if CPU time is measured.
	limits  Limits   // The strictest per-query limits of the members.
	kind    queries.Kind
	text    string
	part    bool // See Request.Part.
	began   time.Time
	memory  *budget.Reservation
	running *queries.Running
	cancel  context.CancelFunc
	ended   sync.Once

	// Run changes these between two attempts. Each has a time limit and a series.ReadScope of its own.
	untimed       context.Context
	attempt       context.Context
	attemptBegan  time.Time
	stopTimer     context.CancelFunc
	restarted     bool
	beforeRestart func(context.Context) error

	exceeded atomic.Pointer[budget.TooLargeError] // The first limit that the query exceeded.
	outage   atomic.Pointer[error]                // The first status.Outage that WrapTimeout saw.

	samples atomic.Int64
	series  atomic.Int64
	cpu     atomic.Int64 // Nanoseconds.
	timed   bool         // They are measured.

	mu      sync.Mutex // Guards threads.
	threads []int      // That are in Work.
}

// AddCPU adds CPU time that was measured elsewhere.
func (q *Query) AddCPU(d time.Duration) {
	if q != nil {
		q.cpu.Add(int64(d))
	}
}

// CPU returns the CPU time of the query so far, or 0 if it is not measured.
func (q *Query) CPU() time.Duration {
	if q == nil {
		return 0
	}
	return time.Duration(q.cpu.Load())
}

// Fits reports whether the query can match so many more series and read so many more samples within its limits.
func (q *Query) Fits(series, samples int64) bool {
	within := func(n, limit int64) bool { return limit == 0 || n <= limit }
	return q == nil || within(q.series.Load()+series, q.limits.SeriesPerQuery) && within(q.samples.Load()+samples, q.limits.SamplesPerQuery)
}

type queryKey struct{}

// QueryOf returns the one that ctx belongs to, or nil.
func QueryOf(ctx context.Context) *Query {
	q, _ := ctx.Value(queryKey{}).(*Query)
	return q
}

// Memory returns the query's memory reservation.
func (q *Query) Memory() *budget.Reservation { return q.memory }

// Running returns the query's entry in the list of active queries, or nil if Admit did not list it.
func (q *Query) Running() *queries.Running { return q.running }

// Err returns the limit that the query exceeded, the outage that ended it or the reason that it was denied memory, or nil.
func (q *Query) Err() error {
	if err := q.exceeded.Load(); err != nil {
		return err
	}
	if err := q.outage.Load(); err != nil {
		return *err
	}
	return q.memory.Err()
}

// timeLimitError is the cancellation cause of a query that exceeded its time limit.
type timeLimitError struct{ query *Query }

func (*timeLimitError) Error() string { return "limits.time_per_query" }

// WrapTimeout returns the error for limits.time_per_query if the query failed because it exceeded that limit,
// and err otherwise. A query that spent the time waiting in an outage has exceeded no limit. Either cause is recorded
// for Err, because Prometheus' handlers do not return their errors.
func WrapTimeout(ctx context.Context, err error) error {
	if status.Outage(err) {
		if q := QueryOf(ctx); q != nil {
			outage := err // Only this path allocates.
			q.outage.CompareAndSwap(nil, &outage)
		}
		return err
	}
	var o *timeLimitError
	if err == nil || !errors.As(context.Cause(ctx), &o) {
		return err
	}
	if exceeded := o.query.exceeded.Load(); exceeded != nil && errors.Is(err, exceeded) { // An inner call has reported it.
		return exceeded
	}
	if wait, ok := errors.AsType[*status.WaitTimeoutError](err); ok {
		return o.query.tooLarge(timePerQuery, "ran longer than %v, and was waiting for %s", o.query.limits.TimePerQuery, wait.For)
	}
	return o.query.tooLarge(timePerQuery, "ran longer than %v", o.query.limits.TimePerQuery)
}

// recordUsage records how much of a limit the query used, for each tenant that has the limit.
func (q *Query) recordUsage(k kind, used int64) {
	for _, m := range q.members {
		if allowed := m.limits.of(k); allowed > 0 {
			m.recordUsage(k, float64(used), float64(allowed), time.Now())
		}
	}
}

// tooLarge returns the error for an exceeded limit. A query counts as one rejection, however often this is called.
func (q *Query) tooLarge(k kind, format string, args ...any) error {
	a := q.strictest(func(l *Limits) int64 { return l.of(k) })
	err := &budget.TooLargeError{Text: fmt.Sprintf("the query "+format+" (limits.%s for tenant %s): narrow the time range or use more specific selectors", append(args, k, a.tenant)...)}
	if q.exceeded.CompareAndSwap(nil, err) && !q.part {
		a.uses[k].rejected.Add(1)
	}
	return err
}

// AddSeries counts series that a selector matched. It fails if the query exceeds its series limit.
func (q *Query) AddSeries(n int) error {
	if q == nil || q.limits.SeriesPerQuery == 0 || q.series.Add(int64(n)) <= q.limits.SeriesPerQuery {
		return nil
	}
	return q.tooLarge(seriesPerQuery, "matches more than %d series", q.limits.SeriesPerQuery)
}

// AddSamples counts samples that were read. It fails if the query exceeds its sample limit.
func (q *Query) AddSamples(n int) error {
	if q == nil {
		return nil
	}
	if all := q.samples.Add(int64(n)); q.limits.SamplesPerQuery == 0 || all <= q.limits.SamplesPerQuery {
		return nil
	}
	return q.tooLarge(samplesPerQuery, "reads more than %d samples", q.limits.SamplesPerQuery)
}

// Checkpoint returns a function that resets the sample and series counts to their current values. A query calls
// it before it starts reading again.
func (q *Query) Checkpoint() (forget func()) {
	if q == nil {
		return func() {}
	}
	samples, found := q.samples.Load(), q.series.Load()
	return func() { q.samples.Store(samples); q.series.Store(found) }
}

// SeriesCheckpoint is Checkpoint for a query that selects the same series again at other times. Its samples keep counting.
func (q *Query) SeriesCheckpoint() (forget func()) {
	found := q.series.Load()
	return func() { q.series.Store(found) }
}

// CheckRange returns an error if a time range of length d exceeds the query's range limit.
func (q *Query) CheckRange(d time.Duration) error {
	if q == nil || q.limits.RangePerQuery == 0 || d == 0 {
		return nil
	}
	if d > q.limits.RangePerQuery {
		return q.tooLarge(rangePerQuery, "covers more than %v", q.limits.RangePerQuery)
	}
	q.recordUsage(rangePerQuery, int64(d))
	return nil
}

// CheckSelection checks the time range of a selection, up to the current time. It skips PromQL, whose engine
// calls CheckRange with the ranges in the expression, and label lookups without a start time, which only read
// indexes.
func (q *Query) CheckSelection(s series.Query) error {
	if q == nil || q.limits.RangePerQuery == 0 || q.kind == queries.PromQL || s.NoSamples && s.MinT < -series.MaxStoredTime {
		return nil
	}
	const longest = math.MaxInt64 / int64(time.Millisecond)
	millis := max(min(s.MaxT, time.Now().UnixMilli()), -series.MaxStoredTime) - max(s.MinT, -series.MaxStoredTime)
	return q.CheckRange(time.Duration(min(max(millis, 0), longest)) * time.Millisecond)
}

// RowLimit returns the maximum number of rows in a result, and the name of the setting that imposes it. That is
// the stricter of the tenant's limit and the given limit, where 0 means unlimited.
func (q *Query) RowLimit(allowed int64, otherwise string) (rows int64, by string) {
	if q == nil || q.limits.RowsPerQuery == 0 || allowed > 0 && allowed < q.limits.RowsPerQuery {
		return allowed, otherwise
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
