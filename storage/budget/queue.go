package budget

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// This file shares out the large lane. A query does not know in advance what it needs, so several can each get a part and
// then wait for each other. One order of all queries resolves that: memory goes to the first that waits, and is taken back
// from the last that hold some. The order is:
//
//  1. Overdue rules: those that have had their turn for a quarter of the time that they had left.
//  2. Queries that are responding, because they cannot be restarted.
//  3. Queries that have a turn, in the order in which they got it. The oldest rule of each tenant has one. Whenever a
//     rule is done, the oldest reader gets one, before that tenant's next rule.
//  4. Other rules, and then other readers, the oldest first. A restart does not change a query's age.
//
// There is no deadlock. If all holders are blocked, the first waiter is ahead of them all, and may displace them all. It needs
// no more than the lane has, or it would have been refused as too large. Holders that are not blocked end, become blocked,
// or wait for something else, such as a query slot or another node. So a blocked query must give up its slot (OnWait) or take
// it before any memory, and a waiter displaces running queries too, once it has waited for displaceAfter.
//
// No query is restarted for ever. Only a query that is ahead of it can displace it, so the first one ends. Older readers
// do not keep arriving, and new rules pass a reader only until it has a turn. The same holds for the rules of two tenants.
// An overdue rule does pass that reader, and can even abort a response, because nothing else bounds how long they keep their
// memory. A reader that needs that memory for longer than a rule can wait therefore runs into its deadline.

const (
	// displaceAfter gives running queries the chance to end, so that their work is not lost. It is well below the time for which
	// a read for another node waits, so the older of two queries that wait for each other's node displaces the younger.
	displaceAfter = time.Second
	// recheckEvery is how often the queue is looked at if nothing else happens.
	recheckEvery = displaceAfter / 4
	// overdueShare is the fraction of its remaining time after which a rule is overdue.
	overdueShare = 4
)

// contender is the place of a reservation in the order.
type contender struct {
	joined    bool   // It is in Budget.contenders.
	turn      uint64 // 0 if it has none.
	overdueAt time.Time
	overdue   bool
	// stalledAt is when this attempt first waited for memory that it could have taken back, or zero.
	stalledAt time.Time
}

// rank is the number of a query's class in the order.
func (r *Reservation) rank() int {
	switch {
	case r.overdue:
		return 1
	case r.responding:
		return 2
	case r.turn > 0:
		return 3
	case r.rule:
		return 4
	}
	return 5
}

// compare is negative if x is ahead of y.
func compare(x, y *Reservation) int {
	return cmp.Or(x.rank()-y.rank(), cmp.Compare(x.turn, y.turn), x.arrived.Compare(y.arrived), cmp.Compare(x.number, y.number))
}

func compareWaiters(x, y *waiter) int { return compare(x.Reservation, y.Reservation) }

// join notes that a query has asked for the large lane.
func (b *Budget) join(r *Reservation) {
	if r.joined {
		return
	}
	r.joined = true
	b.contenders = append(b.contenders, r)
	if r.rule {
		b.giveTurn(r.sameTenantsRule)
	}
}

// leave notes that a query has ended.
func (b *Budget) leave(r *Reservation) {
	if r.joined {
		r.joined = false
		b.contenders = without(b.contenders, r)
		b.passTurns(r)
	}
}

// passTurns takes the turn from a query that has been evaluated, and hands out those that follow.
func (b *Budget) passTurns(done *Reservation) {
	hadTurn := done.turn > 0
	done.turn, done.overdue = 0, false
	if hadTurn && done.rule {
		b.giveTurn(func(r *Reservation) bool { return !r.rule })
		b.giveTurn(done.sameTenantsRule)
	}
}

func (r *Reservation) sameTenantsRule(other *Reservation) bool {
	return other.rule && other.tenant == r.tenant
}

// giveTurn gives a turn to the oldest contender of a group, unless one of them has it.
func (b *Budget) giveTurn(inGroup func(*Reservation) bool) {
	var first *Reservation
	for _, r := range b.contenders {
		if inGroup(r) && !r.responding && (first == nil || compare(r, first) < 0) {
			first = r
		}
	}
	if first == nil || first.turn > 0 {
		return
	}
	b.turns++
	now := time.Now()
	first.turn, first.overdueAt = b.turns, now.Add(first.waitsEnd.Sub(now)/overdueShare)
	slices.SortStableFunc(b.queue, compareWaiters)
}

func (b *Budget) readersHoldMemory() bool {
	return slices.ContainsFunc(b.holders, func(r *Reservation) bool { return !r.rule })
}

// waiter is one call that waits. done is closed when granted or err is set.
type waiter struct {
	*Reservation
	bytes   int64 // That it adds.
	done    chan struct{}
	granted bool
	err     error
}

// needs is what the query has once w is granted.
func (w *waiter) needs() int64 { return max(w.used+w.bytes, w.claim) }

// enqueue asks for n more bytes. The waiter may be done at once.
func (b *Budget) enqueue(r *Reservation, n int64) *waiter {
	b.join(r)
	w := &waiter{Reservation: r, bytes: n, done: make(chan struct{})}
	at, _ := slices.BinarySearchFunc(b.queue, w, compareWaiters)
	b.queue = slices.Insert(b.queue, at, w)
	r.waiting++
	b.dispatch()
	return w
}

// dequeue ends a wait. Without an error, it is granted.
func (b *Budget) dequeue(w *waiter, err error) {
	b.queue = without(b.queue, w)
	w.waiting--
	w.granted, w.err = err == nil, err
	if w.granted {
		w.charge(&b.large, w.used+w.bytes)
	}
	close(w.done)
}

// stop makes all of a query's present and future waits fail.
func (b *Budget) stop(r *Reservation, err error) {
	r.refused = err
	for i := len(b.queue) - 1; i >= 0 && r.waiting > 0; i-- {
		if w := b.queue[i]; w.Reservation == r {
			b.dequeue(w, err)
		}
	}
}

// dispatch serves the queue in order. It passes a waiter only if that depends on memory that it may not take back, or may not
// start yet. Queries that have started can still grow behind it, because it can displace them later.
func (b *Budget) dispatch() {
	if len(b.queue) == 0 {
		b.scheduleRecheck()
		return
	}
	room := int64(math.MaxInt64) // For readers that start.
	holderWaits := slices.ContainsFunc(b.holders, func(h *Reservation) bool { return h.waiting > 0 })
	// Most of a long queue is readers that may not start, and it is looked at whenever memory is released.
	onlyStartsLeft := func(first *waiter) bool { return first.turn == 0 && !holderWaits }
	for next := 0; next < len(b.queue); {
		w := b.queue[next]
		needs := w.needs()
		fits := w.missing(needs) <= b.large.free()
		startsReader := !w.isLarge() && !w.rule && !w.responding
		switch {
		case needs > b.large.size: // Another of its goroutines has grown meanwhile.
			b.stop(w.Reservation, b.tooLarge(needs))
			next = 0
		case startsReader && room <= 0 && onlyStartsLeft(w):
			next = len(b.queue)
		case startsReader && next > 0 && (!fits || needs > room):
			if room > 0 {
				room = min(room, b.roomBehind(w))
			}
			next++
		case startsReader && fits && !b.paceAllows(w.Reservation, needs):
			room = 0
			next++
		case fits:
			if startsReader {
				room -= needs
			}
			b.dequeue(w, nil)
		case b.takeBackFor(w):
			next = len(b.queue)
		default:
			room = min(room, b.roomBehind(w))
			next++
		}
	}
	b.scheduleRecheck()
}

// takeBackFor reports whether w can get its memory from queries that are ending or that it may displace. It displaces them if
// waiting is pointless, or has taken too long.
func (b *Budget) takeBackFor(w *waiter) bool {
	deadlocked := !slices.ContainsFunc(b.holders, func(h *Reservation) bool { return h.waiting == 0 })
	mayAbort := w.overdue || deadlocked
	missing := w.missing(w.needs()) - b.large.free()
	var behind []*Reservation
	var heldBehind int64
	for _, h := range b.holders {
		switch {
		case h.refused != nil:
			missing -= h.charged
		case compare(w.Reservation, h) < 0 && (!h.responding || mayAbort):
			behind = append(behind, h)
			heldBehind += h.charged
		}
	}
	if missing <= 0 || missing > heldBehind {
		return missing <= 0
	}
	if w.stalledAt.IsZero() {
		w.stalledAt = time.Now()
	}
	if !mayAbort && time.Since(w.stalledAt) < displaceAfter {
		return true
	}
	slices.SortFunc(behind, compare)
	for i := len(behind) - 1; missing > 0; i-- {
		missing -= behind[i].charged
		b.displace(behind[i])
	}
	return true
}

// displace makes a holder give its memory back.
func (b *Budget) displace(r *Reservation) {
	if r.canRestart() {
		b.yield(r, restartDisplaced, ErrBusy)
		return
	}
	b.stop(r, b.refusal(reasonAborted, errAborted))
	if r.cancel != nil {
		r.cancel(errAborted)
	}
}

// scheduleRecheck makes sure that the passing of time is noticed while anything waits.
func (b *Budget) scheduleRecheck() {
	switch {
	case len(b.queue) > 0 && b.recheck == nil:
		b.recheck = time.AfterFunc(recheckEvery, b.recheckQueue)
	case len(b.queue) == 0 && b.recheck != nil:
		b.recheck.Stop()
		b.recheck = nil
	}
}

func (b *Budget) recheckQueue() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.recheck == nil {
		return
	}
	b.recheck.Reset(recheckEvery)
	b.still, b.moved = !b.moved, false
	now := time.Now()
	for _, r := range b.contenders {
		r.overdue = r.rule && r.turn > 0 && !now.Before(r.overdueAt)
	}
	slices.SortStableFunc(b.queue, compareWaiters)
	b.dispatch()
}
