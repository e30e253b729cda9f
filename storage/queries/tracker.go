package queries

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/storage/budget"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// ErrCancelled is the cause of the end of a query's context after Cancel.
var ErrCancelled = errors.New("the query was cancelled by an administrator")

// Tracker knows the queries that run and sums up those that have ended.
//
// Concurrency: all methods may be called from any goroutine.
type Tracker struct {
	Log *Log // May be set before the first query.

	mu     sync.Mutex // Guards what follows.
	last   int64
	active map[int64]*Running
	sums   sums // By text.
	owners sums // By Source.owner.
}

// NewTracker makes a Tracker without queries.
func NewTracker() *Tracker { return &Tracker{active: map[int64]*Running{}} }

// Running is one query from Begin to End. The methods of nil do nothing.
//
// Concurrency: all methods may be called from any goroutine, End once.
type Running struct {
	Query
	Source
	ID    int64
	Began time.Time

	nested  bool // It is part of another query, whose cost includes it.
	tracker *Tracker
	cancel  context.CancelCauseFunc
	memory  *budget.Reservation
	samples atomic.Int64
	rows    atomic.Int64
	bytes   atomic.Int64
	done    atomic.Int64 // In percent, plus one; 0: it is not known.
}

type runningKey struct{}

// Begin adds a query; its caller calls End. The query runs under the context that is
// returned, which Cancel ends, and reserves its memory where ctx says. A nil Tracker
// adds nothing.
func (t *Tracker) Begin(ctx context.Context, q Query) (context.Context, *Running) {
	return t.BeginAt(ctx, q, time.Now())
}

// BeginAt is Begin for a query that began earlier.
func (t *Tracker) BeginAt(ctx context.Context, q Query, began time.Time) (context.Context, *Running) {
	if t == nil {
		return ctx, nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	r := &Running{Query: q, Source: SourceOf(ctx), Began: began, nested: Of(ctx) != nil, tracker: t, cancel: cancel, memory: budget.ReservationOf(ctx)}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last++
	r.ID = t.last
	t.active[r.ID] = r
	return context.WithValue(ctx, runningKey{}, r), r
}

// Of returns the query that ctx belongs to, or nil.
func Of(ctx context.Context) *Running {
	r, _ := ctx.Value(runningKey{}).(*Running)
	return r
}

// Read counts samples that the query has read.
func (r *Running) Read(samples int) {
	if r != nil {
		r.samples.Add(int64(samples))
	}
}

// Returned counts rows of the answer, and their bytes.
func (r *Running) Returned(rows, bytes int64) {
	if r != nil {
		r.rows.Add(rows)
		r.bytes.Add(bytes)
	}
}

// Progressed says how many percent of the query are done.
func (r *Running) Progressed(percent int) {
	if r != nil {
		r.done.Store(int64(min(max(percent, 0), 100)) + 1)
	}
}

// Percent is how much of the query is done; nil if that is not known.
func (r *Running) Percent() *int64 {
	done := r.done.Load() - 1
	if done < 0 {
		return nil
	}
	return &done
}

// Samples is how many samples were read so far.
func (r *Running) Samples() int64 { return r.samples.Load() }

// Rows is how many rows were returned so far.
func (r *Running) Rows() int64 { return r.rows.Load() }

// Bytes is the size of these rows.
func (r *Running) Bytes() int64 { return r.bytes.Load() }

// End removes the query and adds what it took to the sums. err is how it ended. Its
// context ends as well.
func (r *Running) End(err error) {
	if r == nil {
		return
	}
	t, now := r.tracker, time.Now()
	r.cancel(nil)
	took := now.Sub(r.Began).Seconds()
	one := Sum{Source: r.Source, Count: 1, Seconds: took, Longest: took, Samples: r.Samples(), Rows: r.Rows(), Memory: r.memory.Peak()}
	one.Last = seconds(now.UnixMilli())
	if err != nil {
		one.Failed = 1
	}
	if !r.nested {
		t.Log.record(&r.Query, &one, err)
	}
	if status.Outage(err) { // The wait must not rank it among the expensive queries.
		one.Seconds, one.Longest = 0, 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.active, r.ID)
	switch r.Kind {
	case RemoteRead, Export, Federation, Cardinality, Lookup: // Only PromQL and SQL queries are summed up by text.
	default:
		t.sums.add(now, &r.Query, &one)
	}
	if !r.nested {
		one.Source = r.owner()
		t.owners.at(now).add(sumKey{tenants: r.Tenants.String(), owner: one.Source.withoutForwardedFor()}, r.Tenants, &one)
	}
}

// Discard is End for an entry that another one will continue, so it is neither logged nor summed up.
func (r *Running) Discard() {
	if r == nil {
		return
	}
	r.cancel(nil)
	r.tracker.mu.Lock()
	defer r.tracker.mu.Unlock()
	delete(r.tracker.active, r.ID)
}

// Rejected logs a query that failed before Begin, after it had waited for some time.
func (t *Tracker) Rejected(ctx context.Context, q Query, waited time.Duration, err error) {
	if t != nil {
		t.Log.record(&q, &Sum{Source: SourceOf(ctx), Seconds: waited.Seconds()}, err)
	}
}

// Viewer is a caller who lists or cancels queries. The zero value sees none.
type Viewer struct {
	Tenants series.TenantSet `json:"tenants"`
	All     bool             `json:"all"` // The caller has access to every tenant.
}

// ViewerOf returns a Viewer with access to the given tenants.
func ViewerOf(tenants ...series.Tenant) Viewer {
	return Viewer{Tenants: series.NewTenantSet(tenants...)}
}

// sees reports whether v may see a query. A query over several tenants requires access to all of them, because its text
// may refer to any of them.
func (v Viewer) sees(query series.TenantSet) bool {
	return v.All || len(query) > 0 && v.Tenants.Contains(query...)
}

// label returns the tenants to show next to a query, or "" if they are the viewer's own.
func (v Viewer) label(query series.TenantSet) string {
	if slices.Equal(query, v.Tenants) {
		return ""
	}
	return query.String()
}

// Top returns the viewer's n greatest sums of the queries that ended within the window,
// which is rounded up to slots of five minutes.
func (t *Tracker) Top(v Viewer, by Order, window time.Duration, n int) Top {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sums.top(v, by, window, n, false)
}

// TopSources is Top for dashboards, rule groups and other callers. With byPanel, each panel of a dashboard has its own sum.
func (t *Tracker) TopSources(v Viewer, by Order, window time.Duration, n int, byPanel bool) Top {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.owners.top(v, by, window, n, !byPanel)
}

// Forget drops the finished queries of a deleted tenant, including cross-tenant queries.
func (t *Tracker) Forget(tenant series.Tenant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, slot := range slices.Concat(t.sums.slots, t.owners.slots) {
		delete(slot.pruned.tenants, tenant)
		for k := range slot.sums {
			if slot.sums[k].tenants.Contains(tenant) {
				slot.bytes -= len(k.text) + len(k.tenants)
				delete(slot.sums, k)
			}
		}
	}
}

// Active returns the viewer's queries that run, the oldest first.
func (t *Tracker) Active(v Viewer) []*Running {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out []*Running
	for _, r := range t.active {
		if v.sees(r.Tenants) {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b *Running) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// Cancel ends the viewer's query of that number. It returns false if none runs.
func (t *Tracker) Cancel(v Viewer, id int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.active[id]
	if r == nil || !v.sees(r.Tenants) {
		return false
	}
	r.cancel(ErrCancelled)
	return true
}

// Kind is the language or API of a query.
type Kind string

// The kinds.
const (
	PromQL Kind = "promql"
	SQL    Kind = "sql"

	RemoteRead  Kind = "remote_read"
	Export      Kind = "export"
	Federation  Kind = "federation"
	Cardinality Kind = "cardinality"
	Lookup      Kind = "lookup" // Series, labels, exemplars or metadata.
)

// Query is what is known of a query when it begins.
type Query struct {
	Tenants series.TenantSet
	Kind    Kind
	Text    string
	// From, To and Step are those of a range query in milliseconds; others have none.
	From, To, Step int64
}
