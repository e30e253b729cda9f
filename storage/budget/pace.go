package budget

// This file decides when a reader may start in the large lane. A query needs little at first, so if all started that fit, they would
// fill the lane together, and most would lose their work. Readers therefore start only as long as each could reach the typical size
// of recent ones. That estimate only saves work. If it is too low, queue.go restarts some. If it is too high, fewer run at once.

// typicalWeight is the share of the latest query in Budget.typical. Before the first, so many can start.
const typicalWeight = 8

// noteEvaluated updates the typical size with that of a large query.
func (b *Budget) noteEvaluated(r *Reservation) {
	if !r.rule && r.refused == nil {
		b.typical += (r.needed - b.typical) / typicalWeight
	}
}

// paceAllows reports whether a query that is not in the large lane may start there with so many bytes. If the lane has been
// still since the last recheck, its queries are waiting for something else, and one more may start.
func (b *Budget) paceAllows(r *Reservation, needs int64) bool {
	if r.rule || !r.canRestart() || b.still {
		return true
	}
	expected, evaluating := max(needs, b.typical), false
	for _, h := range b.holders {
		if h.responding {
			expected += h.charged
		} else {
			expected += max(h.charged, b.typical)
			evaluating = true
		}
	}
	return !evaluating || expected <= b.large.size
}

// roomBehind returns how many bytes younger readers may start with although w is waiting. That is none, unless w waits for
// responses, which can take hours. They may then use what w will leave free, so they do not delay it.
func (b *Budget) roomBehind(w *waiter) int64 {
	room := b.large.size - w.needs()
	var responding, younger int64
	for _, h := range b.holders {
		if h.responding && h != w.Reservation {
			responding += h.charged
		}
		if h.arrived.After(w.arrived) {
			younger += h.charged
		}
	}
	if responding <= room {
		return 0
	}
	return room - younger
}
