package block

import (
	"context"
	"math"
	"sync"

	"herringbone/storage/budget"
)

// PageBudget bounds the pages that the scans of one selection hold between reads, and counts them as the query's spare memory.
//
// A scan keeps its current page because the next series is often in it, and may decode further pages ahead. A query reads each
// series from all its files, so it has a scan for every file at once. A scan that gets no memory lets go of its page after each
// read, and relies on the page cache. It is safe for concurrent use. A nil PageBudget has no limit.
type PageBudget struct {
	memory *budget.Reservation
	limit  int64

	mu   sync.Mutex
	used int64
}

// NewPageBudget returns the budget for a selection of the context's query.
func NewPageBudget(ctx context.Context) *PageBudget {
	return &PageBudget{memory: budget.ReservationOf(ctx), limit: budget.Allowance(ctx, math.MaxInt64)}
}

// take reserves n bytes, unless the scans would then hold more than limit, or the node has none to spare.
func (b *PageBudget) take(n, limit int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+n > limit || !b.memory.TakeSpare(n) {
		return false
	}
	b.used += n
	return true
}

func (b *PageBudget) give(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
	b.memory.ReturnSpare(n)
}

// pageAccount is the part of a PageBudget that one scan has.
type pageAccount struct {
	budget *PageBudget
	held   int64
}

// keep reports whether the scan may hold pages of that size.
func (a *pageAccount) keep(bytes int64) bool {
	return a.budget == nil || a.growTo(bytes, a.budget.limit)
}

// decodeAhead is keep for pages that are not needed yet. They get only half of the budget, because keeping a page saves more.
func (a *pageAccount) decodeAhead(bytes int64) bool {
	return a.budget == nil || a.growTo(bytes, a.budget.limit/2)
}

func (a *pageAccount) growTo(bytes, limit int64) bool {
	if bytes > a.held && a.budget.take(bytes-a.held, limit) {
		a.held = bytes
	}
	return bytes <= a.held
}

// close returns the scan's memory.
func (a *pageAccount) close() {
	if a.held > 0 {
		a.budget.give(a.held)
		a.held = 0
	}
}
