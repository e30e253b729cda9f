// Package status maps errors to HTTP statuses. An API whose protocol prescribes something else for an error handles that
// case first and leaves the rest to Of.
package status

import (
	"context"
	"errors"
	"math"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"herringbone/storage/series"
)

// Cancelled is the status that the Prometheus API returns for a cancelled query.
const Cancelled = 499

// Response headers that let a client act on an error without parsing its text.
const (
	// PartialWriteHeader comes with a 400 for a write whose valid samples were accepted. Its value is their
	// number, including histograms.
	PartialWriteHeader = "X-Herringbone-Partial-Write"
	// ImportsPausedHeader comes with a 503 that lasts until there is space for imports. Its value is "true".
	ImportsPausedHeader = "X-Herringbone-Imports-Paused"
	// MisconfiguredHeader comes with a 503 that lasts until a setting is changed, so that commands need not retry. Its value is "true".
	MisconfiguredHeader = "X-Herringbone-Misconfigured"
)

// coded is an error that has its own status.
type coded interface {
	error
	HTTPStatus() int
}

// retryable is an error that knows when a retry may succeed.
type retryable interface {
	error
	RetryAfter() time.Duration
}

// Of returns the status for an error, and the value of the Retry-After header or "".
//
// A request that timed out or was cancelled gets 503: its outcome is unknown, and clients drop writes after a 4xx.
func Of(err error) (code int, retryAfter string) {
	var own coded
	var limit retryable
	switch {
	case errors.As(err, &own):
		return own.HTTPStatus(), ""
	case errors.As(err, new(*http.MaxBytesError)):
		return http.StatusRequestEntityTooLarge, ""
	case errors.Is(err, series.ErrOverload), Interrupted(err):
		return http.StatusServiceUnavailable, "1"
	case errors.Is(err, series.ErrNotReady):
		return http.StatusServiceUnavailable, "5"
	case errors.As(err, &limit):
		return http.StatusTooManyRequests, strconv.Itoa(int(math.Ceil(limit.RetryAfter().Seconds())))
	case errors.Is(err, series.ErrLimit):
		return http.StatusTooManyRequests, ""
	case errors.Is(err, series.ErrInvalid):
		return http.StatusBadRequest, ""
	default:
		return http.StatusInternalServerError, ""
	}
}

// Interrupted reports whether a request timed out or was cancelled.
func Interrupted(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}

// DuplicateSeries reports whether a query or a rule failed because of series that are the same without some labels. Prometheus
// has no type for most of these errors.
func DuplicateSeries(err error) bool {
	messages := []string{"metrics with the same labelset", "found duplicate series for the match group", "multiple matches for labels"}
	return err != nil && slices.ContainsFunc(messages, func(part string) bool { return strings.Contains(err.Error(), part) })
}

// ErrSaturated is the series.ErrOverload of a read for which this node has no slot, memory or disk space left. Expensive
// queries cause it, unlike an outage.
var ErrSaturated = series.Errorf(series.ErrOverload, "the node has no capacity for more queries")

// ErrDataChanged is the series.ErrOverload of a read that must be retried because its data changed while it ran.
var ErrDataChanged = series.Errorf(series.ErrOverload, "the data changed during the query")

// WaitTimeoutError means that the caller's own deadline ended a wait. That is no Outage: on a busy node, a query can
// reach a healthy dependency with almost no time left.
type WaitTimeoutError struct{ For string }

func (e *WaitTimeoutError) Error() string { return "timed out waiting for " + e.For }
func (e *WaitTimeoutError) Unwrap() error { return context.DeadlineExceeded }

// WaitEnded returns the error for a context that has ended during a wait for a dependency.
func WaitEnded(ctx context.Context, dependency string) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return &WaitTimeoutError{For: dependency}
	}
	return ctx.Err()
}

// Outage reports whether a read failed because something that it needs, such as the catalog or a peer, has failed or exceeded its
// own timeout. The error names it, and says nothing about the cost of the query.
//
// Test for it before context.DeadlineExceeded, which an outage may wrap too. A read that its caller has cancelled is not an outage.
func Outage(err error) bool {
	if errors.Is(err, ErrSaturated) || errors.Is(err, ErrDataChanged) || errors.Is(err, context.Canceled) {
		return false
	}
	return errors.Is(err, series.ErrOverload) || errors.Is(err, series.ErrNotReady)
}

// Prepare returns the status for an error and sets the headers that tell a client how to retry.
func Prepare(w http.ResponseWriter, err error) int {
	code, retryAfter := Of(err)
	if retryAfter != "" {
		w.Header().Set("Retry-After", retryAfter)
	}
	if errors.Is(err, series.ErrBackfillPaused) {
		w.Header().Set(ImportsPausedHeader, "true")
	}
	return code
}

// OfMaintenance returns the status for a failed flush, compaction or similar operation. Such an operation has no input
// that could be at fault, and a full disk gets 507.
func OfMaintenance(err error) int {
	if series.DiskFull(err) {
		return http.StatusInsufficientStorage
	}
	code, _ := Of(series.Classify(err))
	return max(code, http.StatusInternalServerError)
}

// Type returns the errorType of the Prometheus response format for a status.
func Type(code int) string {
	switch code {
	case http.StatusBadRequest, http.StatusMethodNotAllowed, http.StatusRequestEntityTooLarge:
		return "bad_data"
	case http.StatusUnauthorized:
		return "unauthorized"
	case http.StatusForbidden:
		return "forbidden"
	case http.StatusNotFound:
		return "not_found"
	case http.StatusConflict:
		return "conflict"
	case http.StatusUnprocessableEntity, http.StatusTooManyRequests:
		return "execution"
	case Cancelled:
		return "canceled"
	case http.StatusServiceUnavailable:
		return "unavailable"
	case http.StatusGatewayTimeout:
		return "timeout"
	default:
		return "internal"
	}
}
