package budget

import (
	"context"
	"math"
	"slices"
	"time"

	"herringbone/storage/series"
	"herringbone/storage/status"
)

// Whoever accepts a request opens a Reservation and puts it into the request's context. Whatever allocates for the query lets it
// grow first. These are its states:
//
//	State       Holds                     Becomes
//	small       some of its first lane    large, if it outgrows that lane and can have memory at once. Otherwise yielding.
//	large       some of the large lane    blocked, if it needs more than it can have now. Yielding, if it is displaced.
//	blocked     the same                  large, when it gets the memory. Yielding, if it is displaced.
//	yielding    the same as before        queued, once its cancelled attempt has returned
//	queued      only its request's text   large, when it gets all that it has needed so far. It then runs again from the start.
//	responding  some of either lane       Like large and blocked, but displacing it aborts it, because its client has seen a part.
//	refused     the same as before        Its error is final.
//
// Every state ends with Close. A query that does not run by Attempt cannot be restarted: it waits in its first lane instead of
// yielding, and is refused if it is displaced. queue.go says who displaces whom.

// Priority decides where a query stands in the queue. It is relative to the present, so it can be sent to another node.
type Priority struct {
	Rule bool          `json:"rule,omitempty"` // It is the live evaluation of a rule.
	Age  time.Duration `json:"age,omitempty"`
}

// Reservation is the bytes of one query. A nil one never waits and never refuses.
//
// Concurrency: all methods may be called from any goroutine, except where they say otherwise.
type Reservation struct {
	budget *Budget

	// The settings do not change once it has grown.
	number     uint64 // In the order of opening.
	arrived    time.Time
	rule       bool
	tenant     series.Tenant // Of a rule.
	limit      int64         // 0 means no limit.
	limitError func(needs int64) error
	maxWait    time.Duration // Of one wait.

	// The rest is guarded by budget.mu.
	waitsEnd time.Time // Or zero.
	pause    func()
	resume   func(context.Context) error

	request int64 // Bytes of HoldRequest.
	used    int64 // Bytes of Grow.
	claim   int64 // What earlier attempts have shown it to need.
	lane    *lane // Where it has charged bytes, or nil if it has none.
	charged int64 // The greater of used and claim, unless it is queued.
	needed  int64 // The most that it has asked for.
	spare   int64 // Bytes of TakeSpare.
	peak    int64 // The most that it had.

	waiting    int   // Calls that wait.
	refused    error // Why it gets no more; nil: it may.
	responding bool
	cancel     context.CancelCauseFunc // Of the latest attempt, or nil.
	restart    string                  // Why it is yielding, or "".
	restarts   int

	contender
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
	return &Reservation{budget: b, number: b.opened, arrived: time.Now(), maxWait: b.opts.Wait}
}

// SetPriority must be called before Grow.
func (r *Reservation) SetPriority(t series.Tenant, p Priority) {
	if r != nil {
		r.tenant, r.rule, r.arrived = t, p.Rule, r.arrived.Add(-p.Age)
	}
}

// Priority returns the priority for the work that other nodes do for the query.
func (r *Reservation) Priority() Priority {
	if r == nil {
		return Priority{}
	}
	return Priority{Rule: r.rule, Age: time.Since(r.arrived)}
}

// untilDeadline is the maxWait of a query that only its deadline stops.
const untilDeadline = time.Duration(math.MaxInt64)

// WaitUntil lets the query wait for memory up to a deadline, or without one if it is zero, instead of for BudgetOptions.Wait.
// The deadline ends with Respond, because a response may take longer. WaitUntil must be called before Grow.
func (r *Reservation) WaitUntil(deadline time.Time) {
	if r != nil {
		r.maxWait, r.waitsEnd = untilDeadline, deadline
	}
}

// StopWaitingAfter ends all waits for memory after d from now, even if BudgetOptions.Wait is longer. Grow then succeeds only if
// memory is free. StopWaitingAfter must be called before Grow.
func (r *Reservation) StopWaitingAfter(d time.Duration) {
	if r != nil {
		r.waitsEnd = time.Now().Add(d)
	}
}

// SetLimit makes Grow fail if the query would hold more than limit bytes. limitError creates the error, a
// *TooLargeError. SetLimit must be called before Grow.
func (r *Reservation) SetLimit(most int64, limitError func(needs int64) error) {
	if r != nil {
		r.limit, r.limitError = most, limitError
	}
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

// HoldRequest adds n bytes that the request keeps until Close, even while it is queued. It never waits, and fails with ErrBusy
// if the queue is full. A request must leave as much free as it takes, so long ones cannot keep short ones out.
func (r *Reservation) HoldRequest(n int64) error {
	if r == nil || n <= 0 {
		return nil
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	alone := b.requests.used == r.request
	if !alone && r.request+n > b.requests.free()-n {
		return b.refusal(reasonQueue, errQueueFull)
	}
	r.request += n
	b.requests.used += n
	return nil
}

// SettleRequest changes the bytes of HoldRequest to n. Only an increase can fail.
func (r *Reservation) SettleRequest(n int64) error {
	if r == nil {
		return nil
	}
	b := r.budget
	b.mu.Lock()
	released := max(r.request-n, 0)
	r.request -= released
	b.requests.used -= released
	missing := n - r.request
	b.mu.Unlock()
	return r.HoldRequest(missing)
}

// Grow adds n bytes. It waits if there are none; when it returns an error nothing
// was added, and the query or its attempt must end.
//
// Errors: ErrBusy when it may wait no longer, because this query must give its memory back, or
// because the process is short of memory, whatever of the budget
// is free; a *TooLargeError at once; that of ctx. After one of
// the budget's all calls that follow return it.
func (r *Reservation) Grow(ctx context.Context, n int64) error {
	if r == nil || n <= 0 {
		return nil
	}
	w, grown, err := r.take(n)
	if err != nil || (w == nil && !grown) {
		return err
	}
	pause, resume := r.hooks()
	pause()
	if w != nil {
		err = r.wait(ctx, w)
	}
	resumeErr := resume(ctx)
	if err == nil && resumeErr != nil {
		r.Shrink(n)
		return resumeErr
	}
	return err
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
// left its first lane.
func (r *Reservation) take(n int64) (w *waiter, grown bool, err error) {
	b := r.budget
	full := b.heap.isFull()
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.refused != nil {
		return nil, false, r.refused
	}
	needs, wasLarge, first := r.used+n, r.isLarge(), r.firstLane()
	staysSmall := !wasLarge && needs <= first.each && n <= first.free()
	r.needed = max(r.needed, needs)
	switch {
	case r.limit > 0 && needs > r.limit:
		b.stop(r, b.refusal(reasonTooLarge, r.limitError(needs)))
	case staysSmall:
		r.charge(first, needs)
		return nil, false, nil
	case needs > b.large.size:
		b.stop(r, b.tooLarge(needs))
	case full && (!r.rule || !b.readersHoldMemory()): // Those readers are refused instead, which makes room for the rule.
		b.stopForFullHeap(r)
	case needs <= r.charged, b.isFreeFor(r, needs):
		b.join(r)
		r.charge(&b.large, needs)
		return nil, !wasLarge, nil
	default:
		w = b.enqueue(r, n)
		if w.granted {
			return nil, !wasLarge, nil
		}
		if wasLarge || !r.canRestart() {
			return w, false, nil
		}
		b.queueOrRefuse(r)
		return nil, false, r.refused
	}
	b.dispatch()
	return nil, false, r.refused
}

// queueOrRefuse ends the attempt of a query that has turned out to be large, so that it does not fill its first lane while it waits.
// Waiting readers must leave a quarter of the requests' lane to small ones, which pass through it quickly.
func (b *Budget) queueOrRefuse(r *Reservation) {
	if others := b.requests.used - r.request; !r.rule && others > b.requests.size/4*3 {
		b.stop(r, b.refusal(reasonQueue, errQueueFull))
		return
	}
	b.yield(r, restartQueued, ErrBusy)
}

// stopForFullHeap refuses a reader. A rule tries again, because the readers that have filled the heap may only just have ended.
func (b *Budget) stopForFullHeap(r *Reservation) {
	if r.rule && r.canRestart() {
		b.yield(r, restartFull, errFull)
	} else {
		b.stop(r, b.refusal(reasonFull, errFull))
	}
}

// isFreeFor reports whether a query can have so many bytes of the large lane without entering the queue.
func (b *Budget) isFreeFor(r *Reservation, needs int64) bool {
	switch {
	case r.missing(needs) > b.large.free():
		return false
	case r.isLarge():
		return len(b.queue) == 0 || compare(r, b.queue[0].Reservation) < 0
	}
	return len(b.queue) == 0 && b.paceAllows(r, needs)
}

func (r *Reservation) firstLane() *lane {
	if r.rule {
		return &r.budget.rules
	}
	return &r.budget.small
}

func (r *Reservation) isLarge() bool { return r.lane == &r.budget.large }

// missing is how much more of the large lane it takes to have so many bytes there.
func (r *Reservation) missing(needs int64) int64 {
	if r.isLarge() {
		return needs - r.charged
	}
	return needs
}

// charge sets the bytes that the query uses, and moves them all to a lane.
func (r *Reservation) charge(to *lane, used int64) {
	b, wasLarge := r.budget, r.isLarge()
	if r.lane != nil {
		r.lane.used -= r.charged
	}
	r.used, r.charged, r.lane = used, max(used, r.claim), nil
	if r.charged > 0 {
		r.lane = to
		to.used += r.charged
	}
	r.peak = max(r.peak, r.used+r.spare)
	isLarge := r.isLarge()
	if isLarge || wasLarge {
		b.moved, b.still = true, false
	}
	switch {
	case isLarge && !wasLarge:
		b.holders = append(b.holders, r)
	case wasLarge && !isLarge:
		b.holders = without(b.holders, r)
	}
}

func without[T comparable](list []T, item T) []T {
	if i := slices.Index(list, item); i >= 0 {
		return slices.Delete(list, i, i+1)
	}
	return list
}

// wait waits for w within the bounds of ctx and of the reservation.
func (r *Reservation) wait(ctx context.Context, w *waiter) error {
	b := r.budget
	b.metrics.waits.Inc()
	timer := time.NewTimer(r.waitLeft())
	defer timer.Stop()
	select {
	case <-w.done:
		return w.err
	case <-ctx.Done():
	case <-timer.C:
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case w.granted || w.err != nil: // At the same time.
		return w.err
	case ctx.Err() != nil && r.maxWait == untilDeadline:
		b.dequeue(w, b.refusal(reasonTimeout, status.WaitEnded(ctx, "query memory (query.memory)")))
	case ctx.Err() != nil: // No query need fail: a read for another node is cancelled as soon as another replica responds.
		b.dequeue(w, ctx.Err())
	default:
		b.stop(r, b.refusal(reasonTimeout, errTimeout))
	}
	b.dispatch() // Whoever stood behind it may fit.
	return w.err
}

// waitLeft is how long a wait may take that starts now.
func (r *Reservation) waitLeft() time.Duration {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	if r.waitsEnd.IsZero() {
		return r.maxWait
	}
	return min(r.maxWait, time.Until(r.waitsEnd))
}

// Shrink gives n bytes back, at most what it has.
func (r *Reservation) Shrink(n int64) {
	if r == nil || n <= 0 {
		return
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.used > 0 {
		r.charge(r.lane, max(r.used-n, 0))
		b.dispatch()
	}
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
	return r.used
}

// IsLarge reports whether the query has outgrown its first lane.
func (r *Reservation) IsLarge() bool {
	if r == nil {
		return false
	}
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	return r.isLarge()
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

// Close gives everything back. A Grow that follows, of a goroutine that has not noticed the end, takes nothing.
// Closing twice is harmless.
func (r *Reservation) Close() {
	if r == nil {
		return
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stop(r, context.Canceled)
	if r.cancel != nil {
		r.cancel(nil)
	}
	r.releaseAll()
	b.requests.used -= r.request
	r.request, r.restart = 0, ""
	b.leave(r)
	b.dispatch()
}

// releaseAll returns everything but the request's text.
func (r *Reservation) releaseAll() {
	r.claim = 0
	r.charge(nil, 0)
	r.budget.releaseSpare(r, r.spare)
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
