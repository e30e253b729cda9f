package budget

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/human"
	"herringbone/internal/instrument"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// This file bounds the memory of all queries of a process together.
//
// Life story of a query's memory: whoever takes the request opens a Reservation and
// puts it into the request's context. What allocates for the query (hits of indexes,
// samples, points of the engine, answers) lets it grow before it allocates. The first
// bytes of every query come from a part of the budget that large queries cannot take,
// the small lane: so a small query never waits for a large one. A query that outgrows
// them moves to the rest, where it may have to wait: queries that hold bytes there
// come first, the others in the order in which they asked. The end of the request
// gives everything back.
//
// A wait is bounded (ErrBusy). A query that cannot fit even alone is refused at once
// (TooLargeError). If every query that holds bytes waits for more, none would ever
// give any back; then the youngest of them is refused, and the others go on.
//
// Bytes are estimates of what stays allocated while the query runs. Garbage is not
// counted: the collector takes it before Go's memory limit is reached.
//
// Units: bytes. A nil *Reservation is valid: it never waits and never refuses.

// Budget is the bytes that all queries of a process share.
//
// Concurrency: all methods may be called from any goroutine.
type Budget struct {
	metrics *metrics
	heap    *heap

	mu      sync.Mutex // Guards what follows and all accounts.
	opts    BudgetOptions
	small   pool      // For queries that are small so far.
	large   pool      // For the others.
	first   int64     // Bytes up to which a query is small.
	opened  uint64    // Reservations so far.
	holders int       // Reservations with bytes of large.
	blocked int       // Those of them that wait.
	parked  int64     // Bytes of small whose queries wait for large.
	spare   int64     // Of all queries. See TakeSpare.
	queue   []*waiter // See before.
}

// pool is a number of bytes, some of them in use.
type pool struct{ size, used int64 }

func (p *pool) free() int64 { return p.size - p.used }

// account is what one query has of a Budget.
type account struct {
	number  uint64 // In the order of opening.
	small   int64  // Bytes of the small lane.
	large   int64  // Bytes of the rest; one of the two is 0.
	spare   int64  // Bytes of TakeSpare.
	peak    int64  // The most that it had.
	waiting int    // Calls of Grow that wait.
	parked  int64  // Its part of Budget.parked.
	refused error  // Why it gets no more; nil: it may.
}

// waiter is one Grow that waits. granted is closed when it has its bytes or err is set.
type waiter struct {
	*account
	bytes   int64 // What it takes of large when it is granted.
	granted chan struct{}
	err     error
}

// NewBudget makes a Budget; it starts nothing. Errors wrap series.ErrInvalid.
func NewBudget(o BudgetOptions) (*Budget, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	b := &Budget{opts: o, heap: processHeap}
	b.divide()
	f := instrument.New(o.Registerer, "herringbone_query_memory_")
	b.metrics = newMetrics(f)
	f.GaugeFunc("limit_bytes", "Memory limit shared by all queries (query.memory).", func() float64 { return float64(b.Size()) })
	f.GaugeFunc("reserved_bytes", "Memory reserved by running queries.", func() float64 { return float64(b.Reserved()) })
	f.GaugeFunc("queries_waiting", "Number of queries waiting for memory.", func() float64 { return float64(b.Waiting()) })
	return b, nil
}

// divide shares the size out between the lanes.
func (b *Budget) divide() {
	b.first = min(b.opts.Size/smallLane/smallQueries, maxSmall)
	b.small.size = b.first * smallQueries
	b.large.size = b.opts.Size - b.small.size
}

// Resize changes BudgetOptions.Size and BudgetOptions.Wait. What queries hold stays theirs until
// they end. Those that wait for more than there will be are refused. Errors wrap
// series.ErrInvalid; nothing has changed then.
func (b *Budget) Resize(size int64, wait time.Duration) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.opts
	o.Size, o.Wait = size, wait
	if err := o.Validate(); err != nil {
		return err
	}
	b.opts = o
	b.divide()
	for _, w := range slices.Clone(b.queue) {
		if need := w.large + w.bytes; need > b.large.size {
			w.refused = b.tooLarge(need)
			b.refuse(w, w.refused)
		}
	}
	b.dispatch()
	return nil
}

// tooLarge counts a query that needs more than one may have.
func (b *Budget) tooLarge(needs int64) error {
	b.metrics.refused.WithLabelValues(reasonTooLarge).Inc()
	return &TooLargeError{Needs: needs, Most: b.large.size, Size: b.opts.Size}
}

// patience is how long one query waits at a time.
func (b *Budget) patience() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.opts.Wait
}

// Size is the bytes of all queries together.
func (b *Budget) Size() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.opts.Size
}

// Most is the bytes that one query may have.
func (b *Budget) Most() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.large.size
}

// Reserved is the bytes that are in use.
func (b *Budget) Reserved() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.small.used + b.large.used + b.spare
}

// Waiting is how many queries wait.
func (b *Budget) Waiting() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.queue)
}

// before is the order of the queue: who holds bytes of large first, the oldest
// query first; then who holds none, in the order of asking. Whoever holds bytes
// must not wait for one that holds none: only holders can give back.
func before(x, y *waiter) int {
	switch xHolds, yHolds := x.large > 0, y.large > 0; {
	case xHolds && yHolds:
		return cmp.Compare(x.number, y.number)
	case xHolds:
		return -1
	case yHolds:
		return 1
	}
	return 0
}

// Busy reports whether a query is waiting for memory.
func (b *Budget) Busy() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.queue) > 0
}

// enqueue puts w into the queue.
func (b *Budget) enqueue(w *waiter) {
	at := len(b.queue)
	for at > 0 && before(w, b.queue[at-1]) < 0 {
		at--
	}
	b.queue = slices.Insert(b.queue, at, w)
	w.waiting++
	switch {
	case w.waiting > 1:
	case w.large > 0:
		b.blocked++
	default:
		w.parked = w.small
		b.parked += w.parked
	}
}

// dequeue takes w out, granted or not.
func (b *Budget) dequeue(w *waiter) {
	b.queue = slices.DeleteFunc(b.queue, func(other *waiter) bool { return other == w })
	w.waiting--
	if w.waiting > 0 {
		return
	}
	b.parked -= w.parked
	w.parked = 0
	if w.large > 0 {
		b.blocked--
	}
}

// takeLarge gives a query n bytes of large.
func (b *Budget) takeLarge(a *account, n int64) {
	if a.large == 0 {
		b.holders++
		if a.waiting > 0 {
			b.blocked++
		}
	}
	a.large += n
	a.peak = max(a.peak, a.large+a.spare)
	b.large.used += n
	b.small.used -= a.small
	a.small = 0
}

// release takes n bytes back.
func (b *Budget) release(a *account, n int64) {
	small := min(n, a.small)
	a.small -= small
	b.small.used -= small
	large := min(n-small, a.large)
	if large == 0 {
		return
	}
	a.large -= large
	b.large.used -= large
	if a.large > 0 {
		return
	}
	b.holders--
	if a.waiting > 0 {
		b.blocked--
	}
}

// dispatch grants what can be granted, in order, and resolves a deadlock if there
// is one: then every holder waits, so that none would give back.
func (b *Budget) dispatch() {
	for len(b.queue) > 0 && b.queue[0].bytes <= b.large.free() {
		w := b.queue[0]
		b.dequeue(w)
		b.takeLarge(w.account, w.bytes)
		close(w.granted)
	}
	if len(b.queue) > 0 && b.holders > 0 && b.blocked == b.holders {
		b.refuseYoungest()
	}
}

// refuseYoungest refuses all waits of the holder that was opened last. It is no
// waiting holder any more, so the next deadlock is only found after its Close.
func (b *Budget) refuseYoungest() {
	var youngest *account
	for _, w := range b.queue {
		if w.large > 0 && (youngest == nil || w.number > youngest.number) {
			youngest = w.account
		}
	}
	for _, w := range slices.Clone(b.queue) {
		if w.account == youngest {
			b.refuse(w, errYoungest)
		}
	}
	youngest.refused = errYoungest
	b.metrics.refused.WithLabelValues(reasonYoungest).Inc()
}

func (b *Budget) refuse(w *waiter, err error) {
	b.dequeue(w)
	w.err = err
	close(w.granted)
}

// Reservation is the bytes of one query. A nil one never waits and never refuses.
//
// Concurrency: all methods may be called from any goroutine, OnWait before the
// others.
type Reservation struct {
	budget *Budget

	// Guarded by budget.mu.
	account
	pause  func()
	resume func(context.Context) error
	// limit is set by SetLimit; 0 means no limit.
	limit      int64
	limitError func(needs int64) error
	// waitsEnd is set by StopWaitingAfter, or zero.
	waitsEnd time.Time
}

// StopWaitingAfter ends all waits for memory after d from now, even if BudgetOptions.Wait is longer. Grow then succeeds only if
// memory is free. StopWaitingAfter must be called before the other methods.
func (r *Reservation) StopWaitingAfter(d time.Duration) {
	if r != nil {
		r.waitsEnd = time.Now().Add(d)
	}
}

// SetLimit makes Grow fail if the query would hold more than limit bytes. limitError creates the error, a
// *TooLargeError. SetLimit must be called before the other methods.
func (r *Reservation) SetLimit(most int64, limitError func(needs int64) error) {
	if r != nil {
		r.limit, r.limitError = most, limitError
	}
}

// Open opens the reservation of one query; the caller closes it. A nil Budget
// returns nil.
func (b *Budget) Open() *Reservation {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.opened++
	return &Reservation{budget: b, account: account{number: b.opened}}
}

// OnWait makes pause be called before the query waits, and resume after that, also
// when it leaves the small lane: a large query thus gives its slot to others, and
// asks for one as a large query. Both are called by the goroutine that called Grow,
// of which there may be several at once. resume's error is one of Grow.
func (r *Reservation) OnWait(pause func(), resume func(context.Context) error) {
	if r == nil {
		return
	}
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	r.pause, r.resume = pause, resume
}

// Grow adds n bytes. It waits if there are none; when it returns an error nothing
// was added, and the query must end.
//
// Errors: ErrBusy after BudgetOptions.Wait, because this query made way for others, because
// too many wait already, or because the process is short of memory, whatever of the budget
// is free; a *TooLargeError at once; that of ctx. After one of
// the budget's all calls that follow return it.
func (r *Reservation) Grow(ctx context.Context, n int64) error {
	if r == nil || n <= 0 {
		return nil
	}
	w, grown, err := r.take(n)
	switch {
	case err != nil:
		return err
	case w != nil:
		return r.wait(ctx, w)
	case grown:
		pause, resume := r.hooks()
		pause()
		if err := resume(ctx); err != nil {
			r.Shrink(n)
			return err
		}
	}
	return nil
}

// hooks are the functions of OnWait.
func (r *Reservation) hooks() (pause func(), resume func(context.Context) error) {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	if r.pause == nil {
		return func() {}, func(context.Context) error { return nil }
	}
	return r.pause, r.resume
}

// take adds n bytes, or returns what is to be waited for. grown says that the query
// left the small lane.
func (r *Reservation) take(n int64) (w *waiter, grown bool, err error) {
	b := r.budget
	full := b.heap.isFull()
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.refused != nil {
		return nil, false, r.refused
	}
	held := r.small + r.large
	if r.limit > 0 && held+n > r.limit {
		b.metrics.refused.WithLabelValues(reasonTooLarge).Inc()
		r.refused = r.limitError(held + n)
		return nil, false, r.refused
	}
	if r.large == 0 && held+n <= b.first && n <= b.small.free() {
		r.small += n
		r.peak = max(r.peak, r.small+r.spare)
		b.small.used += n
		return nil, false, nil
	}
	if held+n > b.large.size {
		r.refused = b.tooLarge(held + n)
		return nil, false, r.refused
	}
	if full {
		b.metrics.refused.WithLabelValues(reasonFull).Inc()
		r.refused = errFull
		return nil, false, r.refused
	}
	// All that is not in large moves there.
	w = &waiter{account: &r.account, bytes: n + r.small, granted: make(chan struct{})}
	if len(b.queue) == 0 && w.bytes <= b.large.free() {
		grown = r.large == 0
		b.takeLarge(&r.account, w.bytes)
		return nil, grown, nil
	}
	if r.large == 0 && b.parked+r.small > b.small.size/2 {
		b.metrics.refused.WithLabelValues(reasonQueue).Inc()
		r.refused = errQueue
		return nil, false, r.refused
	}
	b.enqueue(w)
	b.dispatch()
	return w, false, nil
}

// wait waits for w within the bounds of ctx and of BudgetOptions.Wait.
func (r *Reservation) wait(ctx context.Context, w *waiter) error {
	b := r.budget
	b.metrics.waits.Inc()
	pause, resume := r.hooks()
	pause()
	patience := b.patience()
	if !r.waitsEnd.IsZero() {
		patience = min(patience, time.Until(r.waitsEnd))
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	var err error
	select {
	case <-w.granted:
		err = w.err
	case <-ctx.Done():
		err = r.giveUp(w, ctx.Err(), "")
	case <-timer.C:
		err = r.giveUp(w, ErrBusy, reasonTimeout)
	}
	resumeErr := resume(ctx)
	if err == nil && resumeErr != nil {
		r.Shrink(w.bytes)
		err = resumeErr
	}
	return err
}

// giveUp ends the wait for w, unless it was granted at the same time.
func (r *Reservation) giveUp(w *waiter, err error, reason string) error {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-w.granted:
		return w.err
	default:
	}
	b.refuse(w, err)
	if r.refused == nil && reason != "" {
		r.refused = err
		b.metrics.refused.WithLabelValues(reason).Inc()
	}
	b.dispatch() // Whoever stood behind it may fit.
	return err
}

// Shrink gives n bytes back, at most what it has.
func (r *Reservation) Shrink(n int64) {
	if r == nil || n <= 0 {
		return
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.release(&r.account, n)
	b.dispatch()
}

// Settle gives back all but n bytes. Spare memory stays until it is returned.
func (r *Reservation) Settle(n int64) {
	if r == nil {
		return
	}
	r.Shrink(r.Held() - n)
}

// Held is the bytes that it has, without spare memory.
func (r *Reservation) Held() int64 {
	if r == nil {
		return 0
	}
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	return r.small + r.large
}

// Peak is the most that it had at once.
func (r *Reservation) Peak() int64 {
	if r == nil {
		return 0
	}
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	return r.peak
}

// Err is why the query was refused, nil if it was not.
func (r *Reservation) Err() error {
	if r == nil {
		return nil
	}
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	return r.refused
}

// Left is by how many bytes it can grow at most.
func (r *Reservation) Left() int64 {
	if r == nil {
		return 0
	}
	most := r.budget.Most()
	if r.limit > 0 {
		most = min(most, r.limit)
	}
	return most - r.Held()
}

// Close gives everything back. No Grow may wait then; one that follows, of a
// goroutine that has not noticed the end, takes nothing. Closing twice is harmless.
func (r *Reservation) Close() {
	if r == nil {
		return
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	r.refused = context.Canceled
	b.release(&r.account, r.small+r.large)
	b.releaseSpare(&r.account, r.spare)
	b.dispatch()
}

type reservationKey struct{}

// WithReservation returns a context that carries r.
func WithReservation(ctx context.Context, r *Reservation) context.Context {
	return context.WithValue(ctx, reservationKey{}, r)
}

// ReservationOf returns the reservation that ctx carries, or nil.
func ReservationOf(ctx context.Context) *Reservation {
	r, _ := ctx.Value(reservationKey{}).(*Reservation)
	return r
}

// Reserve adds n bytes to the reservation that ctx carries, if there is one.
func Reserve(ctx context.Context, n int64) error { return ReservationOf(ctx).Grow(ctx, n) }

// BudgetOptions steer NewBudget.
type BudgetOptions struct {
	Size       int64                 // Bytes of all queries together, at least MinMemory.
	Wait       time.Duration         // How long one query waits at a time; 0: not at all.
	Registerer prometheus.Registerer // nil: metrics are not registered.
}

// DefaultMemoryWait is how long a query waits for memory.
const DefaultMemoryWait = 10 * time.Second

// MinMemory is the smallest budget: with less, hardly any query is answered.
const MinMemory = 16 << 20

// MemoryShare of Go's memory limit that queries get by default.
const MemoryShare = 0.4

// The small lane is a part of the budget, and each query's part of it is one of
// smallQueries parts.
const (
	smallLane    = 4 // One of so many parts of the budget.
	smallQueries = 64
	maxSmall     = 8 << 20 // Bytes of one query.
)

// Validate checks what NewBudget needs. Errors wrap series.ErrInvalid.
func (o *BudgetOptions) Validate() error {
	switch {
	case o.Size < MinMemory:
		return series.Errorf(series.ErrInvalid, "query memory is %s, below the minimum of %s", human.Bytes(o.Size), human.Bytes(MinMemory))
	case o.Wait < 0:
		return series.Errorf(series.ErrInvalid, "invalid wait time for query memory: %v", o.Wait)
	}
	return nil
}

// ErrBusy: other queries hold the budget. The same query may succeed later.
var ErrBusy = series.Errorf(status.ErrSaturated, "query memory (query.memory) is in use by other queries; try again later")

// errYoungest is ErrBusy for the query that made way, because all waited.
var errYoungest = fmt.Errorf("all running queries are waiting for more memory, so the newest was cancelled: %w", ErrBusy)

// errQueue is ErrBusy for a query that would wait, but what waits already holds half
// of what small queries live from.
var errQueue = fmt.Errorf("too many queries are already waiting for memory: %w", ErrBusy)

// errFull is ErrBusy for a large query while all parts of the process together leave none.
var errFull = series.Errorf(status.ErrSaturated, "the node is close to its memory limit (runtime.memory_limit) and is temporarily rejecting large queries")

// TooLargeError: a query needs more than any one query can have. A retry fails
// alike, so it is a series.ErrInvalid.
type TooLargeError struct {
	Needs int64 // Bytes, at least.
	Most  int64 // Bytes that one query may have.
	Size  int64 // Bytes of the budget.

	Text string // Says it all where it is not about these bytes.
}

func (e *TooLargeError) Error() string {
	if e.Text != "" {
		return e.Text
	}
	return fmt.Sprintf("the query needs at least %s of memory, exceeding the per-query limit of %s (query.memory is %s): narrow the time range, use more specific selectors, increase the step, or raise query.memory",
		human.Bytes(e.Needs), human.Bytes(e.Most), human.Bytes(e.Size))
}

// HTTPStatus is used by status.Of.
func (e *TooLargeError) HTTPStatus() int { return http.StatusUnprocessableEntity }

// Unwrap makes it a series.ErrInvalid.
func (e *TooLargeError) Unwrap() error { return series.ErrInvalid }

// Reasons for which a query is refused, as label values.
const (
	reasonTimeout  = "timeout"  // It waited as long as it may.
	reasonYoungest = "youngest" // All waited and it was the youngest.
	reasonQueue    = "queue"    // Too many waited already.
	reasonTooLarge = "too_large"
	reasonFull     = "full" // The process is short of memory.
)

type metrics struct {
	refused *prometheus.CounterVec
	waits   prometheus.Counter
}

func newMetrics(f instrument.Factory) *metrics {
	m := &metrics{
		refused: f.CounterVec("refused_total", "Total number of queries rejected for lack of memory, by reason: timeout (waited too long), youngest (cancelled to resolve a deadlock), queue (too many queries waiting), too_large (over the per-query limit) or full (node close to its memory limit).", "reason"),
		waits:   f.Counter("waits_total", "Total number of times a query waited for memory."),
	}
	for _, reason := range []string{reasonTimeout, reasonYoungest, reasonQueue, reasonTooLarge, reasonFull} {
		m.refused.WithLabelValues(reason)
	}
	return m
}
