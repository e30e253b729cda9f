package retention

import (
	"time"

	"herringbone/storage/series"
)

// This file tells the write path when the node's clock is in doubt. Clients do not retry a sample that is rejected as too old or too
// far in the future, so those checks must not trust a clock that retention distrusts. Refresh keeps the record in memory, and each
// write compares the clock with it, so a jump counts at once.

// CheckClockRead returns an error that wraps series.ErrNotReady until Refresh has read the record, or found that there is none.
// Until then, a wrong clock would go unnoticed. After it has returned nil once, it always does.
func (a *Admission) CheckClockRead() error {
	if a.clock.Load() != nil {
		return nil
	}
	return series.Errorf(series.ErrNotReady, "this node's clock (%s) cannot be checked until the catalog is available", formatMillis(a.opts.now().UnixMilli()))
}

// TrustedTime returns the time from which the age of written samples is measured.
func (a *Admission) TrustedTime() time.Time {
	now := a.opts.now()
	if clock := a.clock.Load(); clock != nil {
		return clock.trustedTime(now)
	}
	return now
}

// RecordedTime returns the last time that the store has recorded, or the zero time. It can be an hour old, and is later than
// the node's clock for a day after that has been set back.
func (a *Admission) RecordedTime() time.Time {
	if clock := a.clock.Load(); clock != nil && clock.Time != 0 {
		return clock.latest(a.opts.now())
	}
	return time.Time{}
}
