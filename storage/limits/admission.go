package limits

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"herringbone/internal/human"
	"herringbone/storage/budget"
	"herringbone/storage/queries"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// Admitter is the step that every read passes before it touches stored data, whatever its protocol.
type Admitter struct {
	Limits  *Limiter         // If nil, tenants have no limits.
	Memory  *budget.Budget   // If nil, memory is not accounted for.
	Tracker *queries.Tracker // If nil, queries are not listed.
}

// Request describes a read that asks for admission.
type Request struct {
	Tenants series.TenantSet
	// Filter restricts the read to some series of each tenant. The data sources get it from FilterOf.
	Filter restrict.Filter
	// Kind and Text are shown in the list of active queries. A read without a Kind is not listed, and a PromQL query is
	// listed by Query.Track once it has been parsed. Limits.BlockedQueries are matched against Text.
	Kind queries.Kind
	Text string
	// Bytes is the memory of the request's text and parameters, apart from what Memory holds already.
	Bytes int64
	// MaxWait is the time after which the read stops waiting for a slot or for memory. If it is 0, only the context ends that.
	MaxWait time.Duration
	// Memory is a reservation that the caller has opened, to hold the request while it was received. If it is nil, Admit opens one.
	Memory *budget.Reservation
	// Part marks a part of a query that another node coordinates. It fails with series.ErrOverload instead of waiting for
	// a slot, and leaves usage accounting to that node.
	Part bool
}

// requestBytes is the memory of an admitted request, without its text and its connection.
const requestBytes = 4 << 10

// maxQueuedQueries is how many queries of a tenant may wait for one of its query slots.
const maxQueuedQueries = 100

// noLimits is the Limiter of an Admitter that has none.
var noLimits = func() *Limiter {
	none := &Limits{}
	return New(Options{Of: func(series.Tenant) *Limits { return none }})
}()

// Admit waits for a query slot of each tenant, opens a memory reservation and lists the query. The strictest value of
// each limit applies. The read runs under the returned context, by Query.Run, and the caller calls Query.End after it has sent the
// result. The context starts a series.ReadScope.
//
// It fails with the error of ctx or with queries.ErrBlocked. If too many queries are waiting already, it fails with an *Error
// for those of the tenant, and with budget.ErrBusy for those of the node.
func (a Admitter) Admit(ctx context.Context, r Request) (context.Context, *Query, error) {
	if len(r.Tenants) == 0 {
		return ctx, nil, errors.New("query has no tenant")
	}
	g := a.Limits
	if g == nil {
		g = noLimits
	}
	g.active.observe(r.Tenants[0])
	q := &Query{limiter: g, tracker: a.Tracker, tenants: r.Tenants, filter: r.Filter, kind: r.Kind, text: r.Text, part: r.Part, timed: g.opts.MeasureCPU}
	for _, t := range r.Tenants {
		q.join(t)
	}
	arrived := time.Now()
	q.openMemory(ctx, a.Memory, &r)
	err := g.checkBlocked(ctx, &r)
	if err == nil && !IsLiveRule(ctx) {
		if err = q.memory.HoldRequest(requestBytes + r.Bytes); err == nil {
			err = q.takeSlots(ctx, r.MaxWait)
		}
	}
	if err != nil {
		q.memory.Close()
		q.release()
		if !r.Part { // The coordinator evaluates a rejected part itself.
			a.Tracker.Rejected(ctx, queries.Query{Tenants: r.Tenants, Kind: r.Kind, Text: r.Text}, time.Since(arrived), err)
		}
		return ctx, nil, err
	}
	q.began = time.Now()
	ctx = context.WithValue(budget.WithReservation(ctx, q.memory), queryKey{}, q)
	ctx, q.cancel = context.WithCancel(ctx)
	if r.Kind != "" && r.Kind != queries.PromQL {
		ctx, q.running = q.Track(ctx, queries.Query{Kind: r.Kind, Text: r.Text})
	}
	q.untimed = ctx
	q.startAttempt()
	return q.attempt, q, nil
}

// openMemory gives the query its reservation, with its priority, deadline and limit.
func (q *Query) openMemory(ctx context.Context, from *budget.Budget, r *Request) {
	q.memory = r.Memory
	if q.memory == nil {
		q.memory = from.Open()
	}
	q.memory.SetPriority(r.Tenants[0], budget.Priority{Rule: IsLiveRule(ctx)})
	switch {
	case r.Part: // The coordinator evaluates it if it waits for long.
	case IsLiveRule(ctx) && q.limits.TimePerQuery > 0: // Its deadline decides when it is overdue.
		q.memory.WaitUntil(time.Now().Add(stricter(r.MaxWait, q.limits.TimePerQuery)))
	case r.MaxWait > 0:
		q.memory.WaitUntil(time.Now().Add(r.MaxWait))
	default:
		q.memory.WaitUntil(time.Time{})
	}
	if allowed := q.limits.MemoryPerQuery; allowed > 0 {
		q.memory.SetLimit(allowed, func(needs int64) error {
			return q.tooLarge(memoryPerQuery, "needs at least %s of memory, exceeding the limit of %s", human.Bytes(needs), human.Bytes(allowed))
		})
	}
}

// member is one tenant of a query.
type member struct {
	*account
	limits  *Limits
	hasSlot bool
}

// join adds a tenant to the query.
func (q *Query) join(t series.Tenant) {
	if l := q.limiter.opts.Of(t); l.hasQueryLimits() || q.timed {
		q.members = append(q.members, member{account: q.limiter.account(t, time.Now()), limits: l})
		q.limits.tighten(l)
	}
}

// takeSlots takes a slot of each tenant that limits concurrent queries. It holds no slot while it waits, so a busy
// tenant does not block the others.
func (q *Query) takeSlots(ctx context.Context, maxWait time.Duration) error {
	if maxWait > 0 && len(q.members) > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, maxWait)
		defer cancel()
	}
	slots := q.limiter.queries
	for m := q.tryTakeSlots(); m != nil; m = q.tryTakeSlots() {
		q.releaseSlots()
		if q.part {
			return series.Errorf(status.ErrSaturated, "the tenant has no free query slot (limits.%s)", concurrentQueries)
		}
		if own, _ := slots.Waiting(m.tenant); own >= maxQueuedQueries {
			return m.reject(concurrentQueries, time.Second, "has reached its limit on concurrent queries: %d running, %d queued", m.limits.ConcurrentQueries, own)
		}
		if err := slots.Acquire(ctx, m.tenant, 1); err != nil {
			return fmt.Errorf("wait for a tenant query slot (limits.%s): %w", concurrentQueries, err)
		}
		m.hasSlot = true
	}
	for _, m := range q.members {
		if m.hasSlot {
			used, _ := slots.Used(m.tenant)
			m.recordUsage(concurrentQueries, float64(used), float64(m.limits.ConcurrentQueries), time.Now())
		}
	}
	return nil
}

// Busy reports whether a query is waiting for a slot of its tenant.
func (g *Limiter) Busy() bool {
	_, waiting := g.queries.Waiting("")
	return waiting > 0
}

// tryTakeSlots takes the missing slots without waiting. It returns the first tenant that has no free slot, or nil.
func (q *Query) tryTakeSlots() *member {
	for i := range q.members {
		if m := &q.members[i]; m.limits.ConcurrentQueries > 0 && !m.hasSlot {
			if m.hasSlot = q.limiter.queries.TryAcquire(m.tenant, 1); !m.hasSlot {
				return m
			}
		}
	}
	return nil
}

// releaseSlots returns the slots of a query that has not been admitted yet.
func (q *Query) releaseSlots() {
	for i := range q.members {
		if m := &q.members[i]; m.hasSlot {
			m.hasSlot = false
			q.limiter.queries.Release(m.tenant, 1)
		}
	}
}

// tighten lowers each per-query limit to the value in other, if that is stricter.
func (l *Limits) tighten(other *Limits) {
	l.SamplesPerQuery = stricter(l.SamplesPerQuery, other.SamplesPerQuery)
	l.SeriesPerQuery = stricter(l.SeriesPerQuery, other.SeriesPerQuery)
	l.MemoryPerQuery = stricter(l.MemoryPerQuery, other.MemoryPerQuery)
	l.RowsPerQuery = stricter(l.RowsPerQuery, other.RowsPerQuery)
	l.SQLMemoryPerQuery = stricter(l.SQLMemoryPerQuery, other.SQLMemoryPerQuery)
	l.TimePerQuery = stricter(l.TimePerQuery, other.TimePerQuery)
	l.RangePerQuery = stricter(l.RangePerQuery, other.RangePerQuery)
}

// stricter returns the lower of two limits, where 0 means no limit.
func stricter[N ~int64](a, b N) N {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// strictest returns the tenant whose value of a limit applies to the query. The limit must be set.
func (q *Query) strictest(of func(*Limits) int64) *account {
	return q.members[slices.IndexFunc(q.members, func(m member) bool { return of(m.limits) == of(&q.limits) })].account
}

// Track adds the query to the list of active queries. The caller ends the entry.
func (q *Query) Track(ctx context.Context, about queries.Query) (context.Context, *queries.Running) {
	if q == nil {
		return ctx, nil
	}
	about.Tenants = q.tenants
	if q.restarted && q.running == nil { // The entry stands for the whole query, with its earlier attempts.
		return q.tracker.BeginAt(ctx, about, q.began)
	}
	return q.tracker.Begin(ctx, about)
}

// End releases the query's slots and memory, and records its usage. err is the query's result. Further calls do nothing.
func (q *Query) End(err error) {
	q.ended.Do(func() {
		q.memory.Close()
		q.running.End(err)
		q.cancel()
		q.stopTimer()
		if !q.part {
			q.limiter.opts.Meter.RecordQuery(q.tenants, q.samples.Load(), q.CPU())
		}
		q.recordUsage(samplesPerQuery, q.samples.Load())
		q.recordUsage(seriesPerQuery, q.series.Load())
		if endedInQueue := q.attemptBegan.IsZero(); q.outage.Load() == nil && !endedInQueue {
			q.recordUsage(timePerQuery, int64(time.Since(q.attemptBegan)))
		}
		q.release()
	})
}

func (q *Query) release() {
	for _, m := range q.members {
		if m.hasSlot {
			q.limiter.queries.Release(m.tenant, 1)
		}
		m.done()
	}
}

// ErrNotAdmitted means that code tried to read a tenant's data without calling Admit for that tenant. It is a bug.
var ErrNotAdmitted = errors.New("internal error: the read did not pass admission control")

// Admitted returns the query that ctx belongs to. It fails unless the query was admitted for t and is still allowed to
// run.
func Admitted(ctx context.Context, t series.Tenant) (*Query, error) {
	q := QueryOf(ctx)
	if q == nil || !q.tenants.Contains(t) {
		return nil, ErrNotAdmitted
	}
	return q, WrapTimeout(ctx, ctx.Err())
}

// TenantsOf returns the tenants that the query of ctx was admitted for, or nil if there is no query.
func TenantsOf(ctx context.Context) series.TenantSet {
	if q := QueryOf(ctx); q != nil {
		return q.tenants
	}
	return nil
}

// FilterOf returns the filter that the query of ctx was admitted with. It does not replace the check by Admitted.
func FilterOf(ctx context.Context) restrict.Filter {
	if q := QueryOf(ctx); q != nil {
		return q.filter
	}
	return restrict.Filter{}
}
