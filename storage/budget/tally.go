package budget

import "context"

// A Tally reserves at least minTallyStep bytes at a time, and then doubles what it has, by up to maxTallyStep.
const (
	minTallyStep = 1 << 10
	maxTallyStep = 128 << 10
)

// Tally reserves memory for a structure that grows in many small steps, and rarely takes the budget's lock to do so.
// It is used by one goroutine.
type Tally struct {
	ctx            context.Context
	memory         *Reservation
	used, reserved int64
}

// NewTally returns a tally for the context's reservation.
func NewTally(ctx context.Context) *Tally { return &Tally{ctx: ctx, memory: ReservationOf(ctx)} }

// Add reserves n more bytes. Errors are those of Reservation.Grow.
func (t *Tally) Add(n int64) error { return t.GrowTo(t.used + n) }

// GrowTo makes sure that n bytes are reserved in total, as for a buffer that is reused.
func (t *Tally) GrowTo(n int64) error {
	if n > t.reserved {
		more := max(n-t.reserved, min(max(t.reserved, minTallyStep), maxTallyStep))
		if err := t.memory.Grow(t.ctx, more); err != nil {
			return err
		}
		t.reserved += more
	}
	t.used = max(t.used, n)
	return nil
}

// Release returns the memory early. Otherwise it is returned when the reservation is closed.
func (t *Tally) Release() {
	t.memory.Shrink(t.reserved)
	t.used, t.reserved = 0, 0
}
