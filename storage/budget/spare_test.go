package budget

import "testing"

func TestSpareMemoryDisturbsNoQuery(t *testing.T) {
	b, err := NewBudget(BudgetOptions{Size: 64 << 20}) // It never waits.
	if err != nil {
		t.Fatal(err)
	}
	small, large := b.Open(), b.Open()
	small.OnWait(func() { t.Error("the query left the small lane") }, nil)
	var spare int64
	for small.TakeSpare(1 << 20) {
		spare += 1 << 20
	}
	if spare != b.Most()/spareShare || small.InUse() != spare || b.Reserved() != spare {
		t.Errorf("took %d bytes; the query holds %d, and all hold %d", spare, small.InUse(), b.Reserved())
	}
	if err := small.Grow(t.Context(), 1000); err != nil {
		t.Errorf("after spare memory was denied: %v", err)
	}
	if err := large.Grow(t.Context(), b.Most()); err != nil {
		t.Errorf("beside spare memory: %v", err)
	}
	small.Settle(1000)
	small.ReturnSpare(spare)
	if small.InUse() != 1000 || small.TakeSpare(1<<20) {
		t.Errorf("the query holds %d bytes on a busy node, want 1000", small.InUse())
	}
	if own := b.Most() / ownSpareShare; !large.TakeSpare(own) || large.TakeSpare(1) {
		t.Errorf("the large query did not get exactly %d bytes", own)
	}
	small.Close()
	large.Close()
	if n := b.Reserved(); n != 0 {
		t.Errorf("%d bytes are left", n)
	}
}
