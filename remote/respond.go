package remote

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"herringbone/internal/human"
	"herringbone/remote/pipeline"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// respondOne responds to remote write 1.0.
func (h *handler) respondOne(w http.ResponseWriter, r *http.Request, req *request, err error) int {
	if err == nil {
		err = rejectionError(req.written)
	}
	status, retryAfter := statusOf(err)
	switch {
	case err == nil && req.written.OnlyDeduplicated():
		status = http.StatusAccepted
		http.Error(w, "samples dropped: another replica of this HA cluster is elected", status)
		return status
	case err == nil:
		w.WriteHeader(status)
		return status
	case retryAfter != "":
		w.Header().Set("Retry-After", retryAfter)
	case status == http.StatusMethodNotAllowed:
		w.Header().Set("Allow", http.MethodPost)
	}
	http.Error(w, err.Error(), status)
	h.log(r.Context(), status, err)
	return status
}

// respondTwo responds to remote write 2.0, which unlike 1.0 forbids series without samples.
func (h *handler) respondTwo(w http.ResponseWriter, r *http.Request, req *request, err error) int {
	if err == nil && slices.ContainsFunc(req.written.Rejected, func(r series.Rejection) bool { return r.Reason == series.ReasonEmpty }) {
		err = partialWrite(req.written)
	}
	return h.respondWithCounts(w, r, req, err)
}

// respondWithCounts adds the headers of remote write 2.0. They include what was dropped on purpose or overwritten, because
// Prometheus reports any shortfall as lost samples. Two more headers report those two parts.
func (h *handler) respondWithCounts(w http.ResponseWriter, r *http.Request, req *request, err error) int {
	n, header := req.written.Acknowledged(), w.Header()
	header.Set("X-Prometheus-Remote-Write-Samples-Written", strconv.Itoa(n.Samples))
	header.Set("X-Prometheus-Remote-Write-Histograms-Written", strconv.Itoa(n.Histograms))
	header.Set("X-Prometheus-Remote-Write-Exemplars-Written", strconv.Itoa(n.Exemplars))
	dropped, overwritten := req.written.Dropped, req.written.Overwritten
	header.Set("X-Herringbone-Samples-Dropped", strconv.Itoa(dropped.Samples+dropped.Histograms))
	header.Set("X-Herringbone-Samples-Overwritten", strconv.Itoa(overwritten.Samples+overwritten.Histograms))
	return h.respondOne(w, r, req, err)
}

// log logs internal errors. The client's mistakes and temporary failures are counted, and only logged at debug level.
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

// partialWrite describes a result in one line, because clients only log the first line of a response.
func partialWrite(w series.Written) error {
	n := w.Acknowledged()
	return series.Errorf(series.ErrInvalid, "partial write: %s, %s and %s written; rejected: %s",
		human.Count(n.Samples, "sample"), human.Count(n.Histograms, "histogram"), human.Count(n.Exemplars, "exemplar"), rejectionList(w.Rejected))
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
