package queries

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"herringbone/internal/human"
	"herringbone/internal/work"
	"herringbone/storage/budget"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// DefaultSlow is the default duration from which a query is logged.
const DefaultSlow = 10 * time.Second

const (
	logBurst       = 50 // Enough for all panels of a dashboard.
	maxLoggedError = 1 << 10
)

// Log writes one line to the server log for a query that is slow, hits a limit, is blocked or fails in an outage. Each has its own
// rate limit, so that queries which fail quickly cannot hide the slow ones. A nil Log logs nothing.
type Log struct {
	logger                         *slog.Logger
	slowerThan                     atomic.Int64
	slow, limited, blocked, outage *work.Throttle
}

// NewLog returns a Log that ignores slow queries until SetThreshold is called.
func NewLog(logger *slog.Logger) *Log {
	return &Log{
		logger:  logger,
		slow:    work.NewThrottle(logBurst, time.Second),
		limited: work.NewThrottle(logBurst, time.Second),
		blocked: work.NewThrottle(1, time.Minute),
		outage:  work.NewThrottle(1, 10*time.Second),
	}
}

// SetThreshold sets the duration from which a query is slow. With 0, none is.
func (l *Log) SetThreshold(d time.Duration) {
	if l != nil {
		l.slowerThan.Store(int64(d))
	}
}

// ErrBlocked is wrapped by the error of a query that an administrator has blocked.
var ErrBlocked = series.Errorf(series.ErrInvalid, "the query is blocked")

func isLimit(err error) bool {
	return errors.As(err, new(*budget.TooLargeError)) || errors.Is(err, series.ErrLimit) ||
		errors.Is(err, status.ErrSaturated) || errors.Is(err, context.DeadlineExceeded)
}

// record logs a query that has ended with err, if there is a reason to.
func (l *Log) record(q *Query, cost *Sum, err error) {
	if l == nil {
		return
	}
	switch threshold := time.Duration(l.slowerThan.Load()); {
	case errors.Is(err, ErrBlocked):
		l.write(l.blocked, "query blocked", q, cost, err)
	case status.Outage(err):
		l.write(l.outage, "query failed because a dependency is unavailable", q, cost, err)
	case err != nil && isLimit(err):
		l.write(l.limited, "query hit a limit", q, cost, err)
	case threshold > 0 && cost.Seconds >= threshold.Seconds():
		l.write(l.slow, "slow query", q, cost, err)
	}
}

func (l *Log) write(throttle *work.Throttle, message string, q *Query, cost *Sum, err error) {
	suppressed, ok := throttle.Allow()
	if !ok {
		return
	}
	attributes := append([]any{"tenant", q.Tenants.String(), "kind", string(q.Kind)}, cost.Source.LogAttributes()...)
	attributes = append(attributes, "seconds", cost.Seconds, "samples", cost.Samples, "rows", cost.Rows, "memory_bytes", cost.Memory)
	if q.Step > 0 {
		attributes = append(attributes, "start", time.UnixMilli(q.From).UTC(), "end", time.UnixMilli(q.To).UTC(), "step_seconds", seconds(q.Step))
	}
	attributes = append(attributes, "query", TruncateText(q.Text))
	if err != nil {
		attributes = append(attributes, "err", human.Truncate(err.Error(), maxLoggedError))
	}
	if suppressed > 0 {
		attributes = append(attributes, "suppressed", suppressed)
	}
	l.logger.Warn(message, attributes...)
}
