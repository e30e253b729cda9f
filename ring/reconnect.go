package ring

import (
	"log/slog"
	"time"

	"herringbone/internal/work"
)

// reconnects paces the connection attempts of a link. Every layout change breaks the links for a moment, so failures
// are logged as errors only once they have continued for reconnectGrace within one epoch.
type reconnects struct {
	pauses, report work.Retry
	epoch          uint64
	connected      time.Time // Zero while there is no connection.
	failingSince   time.Time
}

func newReconnects(to string, log *slog.Logger) *reconnects {
	return &reconnects{
		pauses: work.Retry{First: firstPause, Most: mostPause, Log: slog.New(slog.DiscardHandler)},
		report: work.Retry{What: "connection to " + to, Log: log},
	}
}

func (r *reconnects) succeeded() {
	r.connected = time.Now()
	r.pauses.Succeeded()
	r.report.Succeeded()
}

// failed returns the pause before the next attempt.
func (r *reconnects) failed(err error, epoch uint64) time.Duration {
	wasStable := !r.connected.IsZero() && time.Since(r.connected) > mostPause
	if wasStable || epoch != r.epoch || r.failingSince.IsZero() {
		r.failingSince, r.epoch = time.Now(), epoch
		r.report.Log.Info(r.report.What+" interrupted; reconnecting", "reason", err)
	} else if time.Since(r.failingSince) > reconnectGrace {
		r.report.Failed(err)
	}
	r.connected = time.Time{}
	return r.pauses.Failed(err)
}
