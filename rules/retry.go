package rules

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/prometheus/promql"

	"herringbone/storage/limits"
	"herringbone/storage/series"
	"herringbone/storage/status"
	"herringbone/storage/work"
)

const (
	// minRetryFor applies if rules.max_catch_up is shorter. It is longer than it takes to notice that the node is
	// unavailable, which stops the runner without completing the slot.
	minRetryFor   = 20 * time.Second
	minRetryPause = 250 * time.Millisecond
	maxRetryPause = 5 * time.Second
	// maxTimeouts is the number of attempts for a query that times out, because it may simply be too expensive.
	maxTimeouts = 3

	// pausedAfter is the shortest gap between two heartbeats that counts as a pause of the process.
	pausedAfter = 3 * time.Second
	// clientDelay is how long clients may have held samples back when a pause begins.
	clientDelay = 10 * time.Second
	// maxPauses is the number of pauses to remember. It covers maxResumeDelay however frequent they are.
	maxPauses = 128
)

// temporary reports whether a retry could cure the error of a query or write.
func temporary(err error) bool {
	var limit *limits.Error
	switch {
	case errors.Is(err, series.ErrNotReady), errors.Is(err, series.ErrOverload):
		return true
	case errors.As(err, &limit): // The storage quota also suggests a retry, after a minute, but waiting does not lift it.
		return limit.After > 0 && limit.After < time.Minute
	}
	return timedOut(err) || errors.As(err, new(promql.ErrStorage)) && !errors.Is(err, series.ErrCorrupt)
}

func timedOut(err error) bool {
	return errors.As(err, new(promql.ErrQueryTimeout)) || errors.As(err, new(promql.ErrQueryCanceled)) || status.Interrupted(err)
}

// classifyWrite makes every write error temporary that a remote-write client would retry.
func classifyWrite(err error) error {
	if code, _ := status.Of(err); err != nil && code >= http.StatusInternalServerError {
		return series.Errorf(series.ErrNotReady, "%s", err.Error())
	}
	return err
}

// retry calls f until it has no temporary error, or the slot is too old to catch up on. It then sets gaveUp, and does not
// retry again until f has succeeded, so that a lasting failure does not hold up the rest of the group at every slot.
// affected are the rules that report the error in the meantime.
func (r *runner) retry(ctx context.Context, e *evaluation, gaveUp *bool, affected []*rule, f func() error) error {
	started, timeouts, reported := time.Now(), 0, false
	for pause := minRetryPause; ctx.Err() == nil; pause = min(2*pause, maxRetryPause) {
		err := f()
		if timedOut(err) {
			timeouts++
		}
		expired := time.Since(started) > minRetryFor && time.Since(e.slot) > r.settings.Load().MaxCatchUp
		if *gaveUp = temporary(err) && (*gaveUp || expired || timeouts >= maxTimeouts); *gaveUp || !temporary(err) || ctx.Err() != nil {
			return err
		}
		r.retried = true
		r.warn("retrying a rule evaluation", "err", err)
		if !reported && time.Since(started) >= maxRetryPause {
			reported = true
			r.report(affected, err)
		}
		r.renewAlerts()
		wait := pause
		if limit := new(limits.Error); errors.As(err, &limit) {
			wait = min(max(limit.After, minRetryPause), maxRetryPause)
		}
		r.turn.give()
		if sleep(ctx, wait) {
			r.turn.take(ctx)
		}
	}
	return ctx.Err()
}

// report shows the error that is being retried in the API, without completing the slot.
func (r *runner) report(affected []*rule, err error) {
	c := checkpoint{Format: checkpointFormat, Slot: r.last}
	latest := r.latest.Load()
	if latest != nil {
		c = *latest
	}
	saved := latest.byKey()
	for _, rule := range affected {
		s := saved[rule.key]
		s.Key, s.Started, s.Error = rule.key, rule.started, shorten(err).Error()
		saved[rule.key] = s
	}
	c.Rules = make([]savedRule, 0, len(saved))
	for _, rule := range r.rules {
		if s, found := saved[rule.key]; found {
			c.Rules = append(c.Rules, s)
		}
	}
	r.latest.Store(&c)
	r.checkpoints.put(r.group, &c)
}

// outage is a period during which the node did not receive samples.
type outage struct{ from, until time.Time }

// resumeAt returns when clients will have had a delay to send their samples up to t. The delay starts at the end of the last
// outage that can have held those samples back. Later pauses suspend it, but do not restart it.
func resumeAt(start outage, pauses []outage, t time.Time, delay time.Duration) (resume time.Time) {
	if !start.from.IsZero() && t.After(start.from) {
		resume = start.until.Add(delay)
	}
	for _, p := range pauses {
		switch {
		case !p.until.After(start.until):
		case t.After(p.from.Add(-clientDelay)):
			resume = p.until.Add(delay)
		case resume.After(p.from): // The process may have run for up to pollEvery after its last heartbeat.
			resume = resume.Add(p.until.Sub(p.from) - pollEvery)
		}
	}
	return resume
}

// heartbeat detects that the process or its machine was paused. It is safe for concurrent use.
type heartbeat struct {
	log *slog.Logger

	mu       sync.Mutex
	last     time.Time
	pauses   []outage
	warnings work.Repeated
}

// beat notes that the process is running, and returns its latest pauses in order. The caller must not change them.
func (h *heartbeat) beat() []outage {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now().Round(0) // The monotonic clock stops while a machine is suspended.
	if gap := now.Sub(h.last); !h.last.IsZero() && gap > pausedAfter {
		h.pauses = slices.Concat(h.pauses[max(len(h.pauses)+1-maxPauses, 0):], []outage{{h.last, now}})
		if times, say := h.warnings.Again(now); say {
			h.log.Warn("the process was paused; rules wait for clients to send their backlog", "duration", gap.Round(time.Second), "times", times)
		}
	}
	if now.Before(h.last) { // The clock was set back, so a pause may end in the future.
		h.pauses = nil
	}
	h.last = now
	return h.pauses
}
