package runner

import (
	"errors"
	"net/http"
	"time"

	"github.com/prometheus/prometheus/promql"

	"herringbone/storage/limits"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

const (
	WriteTimeout  = 30 * time.Second
	minRetryPause = 250 * time.Millisecond
	maxRetryPause = 15 * time.Second
	// maxTimeouts is the number of quick attempts for a query that times out, because it may simply be too expensive.
	maxTimeouts = 3
)

// Temporary reports whether a retry could cure the error of a query or write.
func Temporary(err error) bool {
	var limit *limits.Error
	switch {
	case errors.Is(err, series.ErrNotReady), errors.Is(err, series.ErrOverload):
		return true
	case errors.As(err, &limit): // The storage quota also suggests a retry, after a minute, but waiting does not lift it.
		return limit.After > 0 && limit.After < time.Minute
	}
	return timedOut(err) || errors.As(err, new(promql.ErrStorage)) && !errors.Is(err, series.ErrCorrupt)
}

// lacksData reports whether a query failed because data is unavailable or incomplete. Unlike a timeout or a limit, that is
// nothing that the author of a rule can cause.
func lacksData(err error) bool {
	storageFailed := errors.As(err, new(promql.ErrStorage)) && Temporary(err) && !timedOut(err)
	return status.Outage(err) || storageFailed
}

func timedOut(err error) bool {
	if status.Outage(err) {
		return false
	}
	return errors.As(err, new(promql.ErrQueryTimeout)) || errors.As(err, new(promql.ErrQueryCanceled)) || status.Interrupted(err)
}

// classifyWrite makes every write error temporary that a remote-write client would retry.
func classifyWrite(err error) error {
	if code, _ := status.Of(err); err != nil && code >= http.StatusInternalServerError {
		return series.Errorf(series.ErrNotReady, "%s", err.Error())
	}
	return err
}

// backOff delays the next attempt after a temporary error.
func (w *worker) backOff(interval time.Duration) {
	if !Temporary(w.rule.err) {
		w.failures = 0
		return
	}
	w.retryAt = time.Now().Add(min(minRetryPause<<min(w.failures, 10), maxRetryPause, interval))
	if w.failures++; timedOut(w.rule.err) && w.failures >= maxTimeouts {
		w.retryAt = time.Now().Add(interval)
	}
}
