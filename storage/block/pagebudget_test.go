package block

import (
	"bytes"
	"slices"
	"testing"

	"herringbone/storage/budget"
	"herringbone/storage/series"
)

func TestPagesBetweenReadsStayWithinTheBudget(t *testing.T) {
	t.Parallel()
	all := podSeries(100)
	f := write(t, Options{PageRows: 200}, all)
	const limit = 200 << 10
	for _, cache := range []*Cache{nil, NewCache(0)} {
		r := OpenCached(bytes.NewReader(f.bytes), f.meta.Size, "test.parquet", f.meta.Tail, f.meta.TailCRC, NewIndexCache(1<<30), cache)
		refs := allRefs(&r.File)
		ctx, memory := budgeted(t, limit)
		pages := NewPageBudget(ctx)
		scans := make([]*Scan, 100)
		for i := range scans {
			scans[i] = r.Scan(minTime, maxTime)
			scans[i].Limit(pages)
			scans[i].Prefetch(slices.Values(refs))
		}
		for _, n := range []int{0, 1, 500} {
			var held int64
			for _, s := range scans {
				var got series.Samples
				if err := s.Read(refs[n], &got); err != nil || !slices.Equal(got.Times, all[n].s.Times) {
					t.Fatalf("series %d: got %v, %v", n, got.Times, err)
				}
				if s.pages.current.page != nil {
					held += s.pages.current.bytes()
				}
			}
			if held == 0 || held > memory.InUse() || memory.InUse() > limit/8 {
				t.Errorf("the scans hold %d bytes, and %d are reserved", held, memory.InUse())
			}
		}
		for _, s := range scans {
			s.Close()
		}
		if n := memory.InUse(); n != 0 {
			t.Errorf("%d bytes are reserved after the scans were closed", n)
		}
	}
}

func TestPagesLeaveMemoryForOtherQueries(t *testing.T) {
	t.Parallel()
	node := orPanic(budget.NewBudget(budget.BudgetOptions{Size: 72 << 20})) // It never waits.
	const page = 128 << 10
	for i := range 5 { // Together, they need 40 of the 54 MiB that large queries can have.
		memory := node.Open()
		t.Cleanup(memory.Close)
		if err := memory.Grow(t.Context(), 8<<20); err != nil {
			t.Fatalf("query %d: %v", i, err)
		}
		pages, kept := NewPageBudget(budget.WithReservation(t.Context(), memory)), 0
		for range 365 {
			account := pageAccount{budget: pages}
			if account.keep(page) {
				kept++
			}
		}
		if kept == 0 {
			t.Errorf("query %d kept no page", i)
		}
	}
}
