package remote

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"herringbone/internal/human"
	"herringbone/remote/pipeline"
	"herringbone/remote/rejected"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// respondOne responds to remote write 1.0.
func (h *handler) respondOne(w http.ResponseWriter, r *http.Request, req *request, err error) int {
	if err == nil {
		err = rejectionError(req.written)
	}
	switch {
	case err == nil && req.written.OnlyDeduplicated():
		http.Error(w, "samples dropped: another replica of this HA cluster is elected", http.StatusAccepted)
		return http.StatusAccepted
	case err == nil:
		w.WriteHeader(http.StatusNoContent)
		return http.StatusNoContent
	}
	code := status.Prepare(w, err)
	if code == http.StatusMethodNotAllowed {
		w.Header().Set("Allow", http.MethodPost)
	}
	if unsupported, ok := errors.AsType[*unsupportedError](err); ok {
		unsupported.advertise(w.Header())
	}
	if partial, ok := errors.AsType[*partialWriteError](err); ok {
		w.Header().Set(status.PartialWriteHeader, strconv.Itoa(partial.accepted))
	}
	http.Error(w, err.Error(), code)
	h.log(r.Context(), code, err)
	return code
}

// respondTwo responds to remote write 2.0, which unlike 1.0 forbids series without samples.
func (h *handler) respondTwo(w http.ResponseWriter, r *http.Request, req *request, err error) int {
	if err == nil && slices.ContainsFunc(req.written.Rejected, func(r series.Rejection) bool { return r.Reason == series.ReasonEmpty }) {
		err = partialWrite(req.written)
	}
	return h.respondWithCounts(w, r, req, err)
}

// respondWithCounts adds the headers of remote write 2.0. They include what was dropped on purpose, skipped or overwritten,
// because Prometheus reports any shortfall as lost samples. Headers of our own report those parts.
func (h *handler) respondWithCounts(w http.ResponseWriter, r *http.Request, req *request, err error) int {
	n, header := req.written.Acknowledged(), w.Header()
	header.Set("X-Prometheus-Remote-Write-Samples-Written", strconv.Itoa(n.Samples))
	header.Set("X-Prometheus-Remote-Write-Histograms-Written", strconv.Itoa(n.Histograms))
	header.Set("X-Prometheus-Remote-Write-Exemplars-Written", strconv.Itoa(n.Exemplars))
	dropped, overwritten := req.written.Dropped, req.written.Overwritten
	header.Set("X-Herringbone-Samples-Dropped", strconv.Itoa(dropped.Samples+dropped.Histograms))
	header.Set("X-Herringbone-Samples-Overwritten", strconv.Itoa(overwritten.Samples+overwritten.Histograms))
	if req.overlap != pipeline.OverlapIgnore {
		skipped := req.written.Skipped
		header.Set("X-Herringbone-Samples-Skipped", strconv.Itoa(skipped.Samples+skipped.Histograms))
		header.Set("X-Herringbone-Samples-Replaced", strconv.Itoa(req.written.Replaced))
	}
	if why := req.written.ReplacedUnknown; why != "" {
		header.Add(WarningHeader, "could not count the stored values that were replaced: "+why)
	}
	return h.respondOne(w, r, req, err)
}

// recordRejections adds what a request has lost to the node's examples.
func (h *handler) recordRejections(r *http.Request, req *request, status int, err error) {
	_, partial := errors.AsType[*partialWriteError](err)
	failed := err != nil && !partial && !errors.Is(err, context.Canceled)
	if !failed && len(req.written.Rejected) == 0 {
		return
	}
	from := rejected.SenderOf(r)
	from.Tenant, _ = h.tenant(r) // Without a tenant, only administrators see the example.
	if h.opts.Caller != nil {
		from.Caller = h.opts.Caller(r)
	}
	h.opts.Rejected.Add(from, status, req.written.Rejected...)
	if failed {
		whole := rejected.Request(status, err.Error())
		whole.Metric = req.failedMetric
		h.opts.Rejected.Add(from, status, whole)
	}
}

// log logs internal errors. The client's mistakes and temporary failures are counted, and logged here only at debug level.
func (h *handler) log(ctx context.Context, status int, err error) {
	level := slog.LevelDebug
	if status == http.StatusInternalServerError {
		level = slog.LevelError
	}
	h.opts.Logger.Log(ctx, level, "write request failed", "status", status, "err", err)
}

// statusOf returns the status of a write that ended with err, which may be nil, and its Retry-After header or "".
func statusOf(err error) (code int, retryAfter string) {
	if err == nil {
		return http.StatusNoContent, ""
	}
	return status.Of(err)
}

// rejectionError returns the error for a write that lost samples, or nil. It is always a 400, even for a limit: a client
// that retries on 429 would resend the same request forever.
func rejectionError(w series.Written) error {
	if !w.Partial() {
		return nil
	}
	return partialWrite(w)
}

// partialWriteError is the error of a write that was processed to its end, but had samples rejected.
type partialWriteError struct {
	error
	accepted int // Samples and histograms.
}

func (e *partialWriteError) Unwrap() error { return e.error }

// partialWrite describes a result in one line, because clients only log the first line of a response.
func partialWrite(w series.Written) error {
	n := w.Acknowledged()
	err := series.Errorf(series.ErrInvalid, "partial write: %s, %s and %s written; rejected: %s",
		human.Count(n.Samples, "sample"), human.Count(n.Histograms, "histogram"), human.Count(n.Exemplars, "exemplar"), rejectionList(w.Rejected))
	return &partialWriteError{error: err, accepted: n.Samples + n.Histograms}
}

func rejectionList(rejected []series.Rejection) string {
	parts := make([]string, len(rejected))
	for i, r := range rejected {
		parts[i] = fmt.Sprintf("%d %s (for example %s)", r.Count, r.Reason, pipeline.OneLine(r.Example))
	}
	return strings.Join(parts, ", ")
}

// refusal is an answer that the protocol prescribes and no class of error
// stands for. It wraps series.ErrInvalid: the request is at fault.
type refusal struct {
	status int
	text   string
}

func (r *refusal) Error() string { return r.text }

// HTTPStatus is used by status.Of.
func (r *refusal) HTTPStatus() int { return r.status }

func (r *refusal) Unwrap() error { return series.ErrInvalid }

func refuse(status int, format string, args ...any) error {
	return &refusal{status: status, text: fmt.Sprintf(format, args...)}
}
