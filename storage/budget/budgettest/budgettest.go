// Package budgettest creates memory budgets for tests.
package budgettest

import (
	"testing"
	"time"

	"herringbone/storage/budget"
)

// New returns a budget of the given size, in which queries wait for the given time.
func New(t testing.TB, size int64, wait time.Duration) *budget.Budget {
	t.Helper()
	b, err := budget.NewBudget(budget.BudgetOptions{Size: size, Wait: wait})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// FillLarge reserves all the memory of an idle budget that large queries can have, for a response that does not end.
func FillLarge(t testing.TB, b *budget.Budget) *budget.Reservation {
	t.Helper()
	return hold(t, b, b.Most())
}

// Fill reserves all the memory of an idle budget that readers can have. It returns the reservation of FillLarge. The rest is never released.
func Fill(t testing.TB, b *budget.Budget) *budget.Reservation {
	t.Helper()
	const piece = 4 << 10 // It divides the reserve for small queries, if the size is a whole number of MiB.
	large := FillLarge(t, b)
	for range (b.Size() - b.Most()) / 2 / piece {
		hold(t, b, piece)
	}
	return large
}

func hold(t testing.TB, b *budget.Budget, bytes int64) *budget.Reservation {
	t.Helper()
	r := b.Open()
	if err := r.Grow(t.Context(), bytes); err != nil {
		t.Fatal(err)
	}
	r.Respond()
	return r
}
