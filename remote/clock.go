package remote

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
	"herringbone/storage/series"
)

// clockIsBehind reports whether the store has already recorded a time that this node would reject as being in the future.
func (h *handler) clockIsBehind() bool {
	return h.opts.RecordedTime != nil && h.opts.RecordedTime().Sub(h.opts.Now()) > h.opts.FutureLimit
}

// checkClock fails a batch with timestamps in the future while this node's clock is the likely cause or is unchecked, so that the
// client keeps its samples. At other times they are rejected for good, or one client's wrong clock would block its queue.
func (h *handler) checkClock(d *decoder) error {
	if !d.sawFuture {
		return nil
	}
	if err := h.opts.Pipeline.CheckClock(); err != nil {
		return fmt.Errorf("the request has timestamps in the future, but %w", err)
	}
	if !h.clockIsBehind() {
		return nil
	}
	return series.Errorf(series.ErrNotReady, "the request has timestamps in the future, but this node's clock (%s) is behind the time that the store last recorded (%s); "+
		`correct the clock, or see "herringbone retention status"`, h.opts.Now().UTC().Format(time.RFC3339), h.opts.RecordedTime().UTC().Format(time.RFC3339))
}

func (h *Handler) registerClockMetric(reg prometheus.Registerer) {
	f := instrument.New(reg, "herringbone_remote_write_")
	f.GaugeFunc("waiting_for_clock", "Whether this node's clock is more than remote_write.max_future behind the time recorded in the catalog, so that writes with timestamps in the future return 503 (1), or not (0).", func() float64 {
		if h.current.Load().clockIsBehind() {
			return 1
		}
		return 0
	})
}
