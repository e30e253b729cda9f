package budget

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/series"
)

// A larger budget serves those who wait; a smaller one refuses those who would wait in
// vain, and takes nothing from who has.
func TestResize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(t, time.Hour)
		holder, waiter := b.Open(), b.Open()
		mustGrow(t, holder, 40*mib)
		done := grow(t.Context(), waiter, 40*mib)
		synctest.Wait()
		if err := b.Resize(128 * mib); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil || b.Reserved() != 80*mib || b.Most() != 96*mib {
			t.Errorf("after growth: %v, %d reserved, %d at most", err, b.Reserved(), b.Most())
		}

		late := b.Open()
		done = grow(t.Context(), late, 30*mib)
		synctest.Wait()
		if err := b.Resize(32 * mib); err != nil {
			t.Fatal(err)
		}
		var large *TooLargeError
		if err := <-done; !errors.As(err, &large) || large.Most != 24*mib {
			t.Errorf("who waits for more than there is got %v", err)
		}
		if holder.Held() != 40*mib {
			t.Errorf("the holder has %d", holder.Held())
		}
		if err := b.Resize(1); !errors.Is(err, series.ErrInvalid) || b.Size() != 32*mib {
			t.Errorf("a budget of one byte: %v, size %d", err, b.Size())
		}
		holder.Close()
		waiter.Close()
		late.Close()
		mustGrow(t, b.Open(), 20*mib)
	})
}

func TestEverySlotHasRoomForASmallRead(t *testing.T) {
	for _, size := range []int64{MinMemory, 2 << 30, 5 << 30, 8 << 30, 300 << 30} {
		b, err := NewBudget(BudgetOptions{Size: size})
		if err != nil {
			t.Fatal(err)
		}
		slots := max(smallQueries, size/SlotMemory)
		if fit := b.small.size / b.small.each; fit < slots {
			t.Errorf("a budget of %d MiB has room for %d small reads, want %d", size>>20, fit, slots)
		}
	}
}
