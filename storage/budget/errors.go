package budget

import (
	"fmt"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/human"
	"herringbone/internal/instrument"
	"herringbone/internal/stall"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// ErrBusy: other queries hold the budget. The same query may succeed later.
var ErrBusy = series.Errorf(status.ErrSaturated, "query memory (query.memory) is in use by other queries; try again later")

var (
	errTimeout   = fmt.Errorf("timed out in the query queue: %w", ErrBusy)
	errQueueFull = fmt.Errorf("the query queue is full: %w", ErrBusy)
	// errAborted ends a query that must give its memory back, and cannot be restarted.
	errAborted = fmt.Errorf("%w to free its memory: %w", stall.ErrAborted, ErrBusy)
)

// errFull is ErrBusy for a large query while all parts of the process together leave none.
var errFull = series.Errorf(status.ErrSaturated, "the node is close to its memory limit (runtime.memory_limit) and is temporarily rejecting large queries")

// TooLargeError: a query needs more than any one query can have. A retry fails
// alike, so it is a series.ErrInvalid.
type TooLargeError struct {
	Needs int64 // Bytes, at least.
	Most  int64 // Bytes that one query may have.
	Size  int64 // Bytes of the budget.

	Text string // Says it all where it is not about these bytes.
}

func (e *TooLargeError) Error() string {
	if e.Text != "" {
		return e.Text
	}
	return fmt.Sprintf("the query needs at least %s of memory, exceeding the per-query limit of %s (query.memory is %s): narrow the time range, use more specific selectors, increase the step, or raise query.memory",
		human.Bytes(e.Needs), human.Bytes(e.Most), human.Bytes(e.Size))
}

// HTTPStatus is used by status.Of.
func (e *TooLargeError) HTTPStatus() int { return http.StatusUnprocessableEntity }

// Unwrap makes it a series.ErrInvalid.
func (e *TooLargeError) Unwrap() error { return series.ErrInvalid }

// tooLarge counts a query that needs more than one may have.
func (b *Budget) tooLarge(needs int64) error {
	return b.refusal(reasonTooLarge, &TooLargeError{Needs: needs, Most: b.large.size, Size: b.opts.Size})
}

// refusal counts err, and returns it.
func (b *Budget) refusal(reason string, err error) error {
	b.metrics.refused.WithLabelValues(reason).Inc()
	return err
}

// Reasons for which a query is refused, as label values.
const (
	reasonTimeout  = "timeout" // It waited as long as it may.
	reasonAborted  = "aborted"
	reasonQueue    = "queue" // Too many waited already.
	reasonTooLarge = "too_large"
	reasonFull     = "full" // The process is short of memory.
)

// Reasons for which a query is restarted, as label values.
const (
	restartQueued    = "queued"
	restartDisplaced = "displaced"
	restartPeer      = "peer"
	restartFull      = "full"
)

type metrics struct {
	refused, restarts *prometheus.CounterVec
	waits             prometheus.Counter
}

func newMetrics(f instrument.Factory) *metrics {
	m := &metrics{
		refused:  f.CounterVec("refused_total", "Total number of queries rejected for lack of memory, by reason: timeout (it timed out or was cancelled while waiting), aborted (had to free its memory and could not be restarted), queue (too many queries waiting), too_large (over the per-query limit) or full (node close to its memory limit).", "reason"),
		restarts: f.CounterVec("restarts_total", "Total number of times a query released its memory to run again, by reason: queued (it turned out to be large while others were waiting), displaced (a rule or an older query needed its memory), peer (a read from another shard could not get memory) or full (a rule on a node close to its memory limit).", "reason"),
		waits:    f.Counter("waits_total", "Total number of times a query waited for memory."),
	}
	for _, reason := range []string{reasonTimeout, reasonAborted, reasonQueue, reasonTooLarge, reasonFull} {
		m.refused.WithLabelValues(reason)
	}
	for _, reason := range []string{restartQueued, restartDisplaced, restartPeer, restartFull} {
		m.restarts.WithLabelValues(reason)
	}
	return m
}
