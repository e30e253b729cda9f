package block

import (
	"context"
	"math"
	"sync"

	"herringbone/storage/queries"
)

// PageBudget bounds the pages that the scans of one selection hold between reads, and adds them to the query's reservation.
//
// A scan keeps its current page because the next series is often in it, and may decode further pages ahead. A query reads each
// series from all its files, so it has a scan for every file at once. A scan that gets no memory lets go of its page after each
// read, and relies on the page cache. It is safe for concurrent use. A nil PageBudget has no limit.
type PageBudget struct {
	ctx   context.Context
	limit int64

	mu   sync.Mutex
	used int64
}

// NewPageBudget returns the budget for a selection of the context's query.
func NewPageBudget(ctx context.Context) *PageBudget {
	return &PageBudget{ctx: ctx, limit: queries.Allowance(ctx, math.MaxInt64)}
}

// busyPageShare is the fraction of a query's memory that its pages may take while the node has none to spare.
const busyPageShare = 8

// take reserves n bytes, unless the scans would then hold more than limit. Queries that fit together without pages must not fail
// because each of them keeps its share, so the limit is lower on a busy node.
func (b *PageBudget) take(n, limit int64) (bool, error) {
	memory := queries.ReservationOf(b.ctx)
	if !memory.HasSpare(n) {
		limit = min(limit, memory.Held()/busyPageShare)
	}
	b.mu.Lock()
	fits := b.used+n <= limit
	if fits {
		b.used += n
	}
	b.mu.Unlock()
	if !fits {
		return false, nil
	}
	err := memory.Grow(b.ctx, n) // An error ends the query, so used no longer matters.
	return err == nil, err
}

// pageAccount is the part of a PageBudget that one scan has.
type pageAccount struct {
	budget *PageBudget
	held   int64
}

// keep reports whether the scan may hold pages of that size.
func (a *pageAccount) keep(bytes int64) (bool, error) {
	if a.budget == nil {
		return true, nil
	}
	return a.growTo(bytes, a.budget.limit)
}

// decodeAhead is keep for pages that are not needed yet. They get only half of the budget, because keeping a page saves more.
func (a *pageAccount) decodeAhead(bytes int64) (bool, error) {
	if a.budget == nil {
		return true, nil
	}
	return a.growTo(bytes, a.budget.limit/2)
}

func (a *pageAccount) growTo(bytes, limit int64) (bool, error) {
	if bytes <= a.held {
		return true, nil
	}
	granted, err := a.budget.take(bytes-a.held, limit)
	if granted {
		a.held = bytes
	}
	return granted, err
}

// close returns the scan's memory.
func (a *pageAccount) close() {
	if a.held == 0 {
		return
	}
	b := a.budget
	b.mu.Lock()
	b.used -= a.held
	b.mu.Unlock()
	queries.ReservationOf(b.ctx).Shrink(a.held)
	a.held = 0
}
