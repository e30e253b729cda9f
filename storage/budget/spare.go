package budget

import "context"

// This file accounts for spare memory: what a query takes only to be faster, such as pages that it keeps between reads and the
// buffers of concurrent requests.
//
// Spare memory must never make a query wait, fail or leave the small lane, so it is counted beside the lanes, and Grow ignores it.
// It is bounded by its own rule instead. While the large lane is half empty, all queries together can have a quarter of its size.
// Otherwise a query gets only an eighth of what it needs anyway, and what was granted earlier drains as queries end.

const (
	// spareShare is the fraction of the large lane's size that all queries can have while memory is plentiful.
	spareShare = 4
	// ownSpareShare is the fraction of its reserved memory that a query can always have.
	ownSpareShare = 8
	// allowanceShare is the fraction of a query's remaining memory that Allowance gives to one purpose.
	allowanceShare = 8
)

// TakeSpare adds n bytes of spare memory, if there are any now. It never waits, and the query can continue without them.
func (r *Reservation) TakeSpare(n int64) bool {
	if r == nil {
		return true
	}
	b := r.budget
	full := b.heap.isFull()
	b.mu.Lock()
	defer b.mu.Unlock()
	needed := r.used
	if full || r.refused != nil || r.limit > 0 && needed+r.spare+n > r.limit {
		return false
	}
	plentiful := b.spare+n <= b.large.size/spareShare && b.large.used+b.spare+n <= b.large.size/2
	if !plentiful && r.spare+n > needed/ownSpareShare {
		return false
	}
	r.spare += n
	b.spare += n
	r.peak = max(r.peak, needed+r.spare)
	return true
}

// ReturnSpare gives back n bytes of TakeSpare, at most what the query has.
func (r *Reservation) ReturnSpare(n int64) {
	if r == nil {
		return
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.releaseSpare(r, n)
}

// InUse is Held with the query's spare memory.
func (r *Reservation) InUse() int64 {
	if r == nil {
		return 0
	}
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	return r.used + r.spare
}

func (b *Budget) releaseSpare(a *Reservation, n int64) {
	n = min(n, a.spare)
	a.spare -= n
	b.spare -= n
}

// Allowance returns how much spare memory the context's query should ask for, for one purpose. It is at most limit.
func Allowance(ctx context.Context, limit int64) int64 {
	r := ReservationOf(ctx)
	if r == nil {
		return limit
	}
	return max(min(r.Left()/allowanceShare, limit), 0)
}
