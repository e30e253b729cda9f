package promql

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/util/httputil"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/storage/limits"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// This file writes the JSON envelope of the handlers that do not come from Prometheus.

// Error types of the API's envelope.
const (
	badData     = "bad_data"
	unavailable = "unavailable"
)

func (a *API) respond(w http.ResponseWriter, r *http.Request, data any) {
	a.write(w, r, http.StatusOK, apiv1.Response{Status: "success", Data: data})
}

func (a *API) respondError(w http.ResponseWriter, r *http.Request, code int, kind string, err error) {
	a.write(w, r, code, apiv1.Response{Status: "error", ErrorType: kind, Error: err.Error()})
}

// respondSourceError responds with an error of a Source.
func (a *API) respondSourceError(w http.ResponseWriter, r *http.Request, err error) {
	err = limits.WrapTimeout(r.Context(), err)
	code := sourceStatus(err)
	a.respondError(w, r, code, status.Type(code), err)
}

// sourceStatus is status.Of with the conventions of the Prometheus API: a query that fails while it runs gets 422, and a
// cancelled query gets 499.
func sourceStatus(err error) int {
	switch {
	case errors.Is(err, series.ErrInvalid), errors.As(err, new(prom.ErrTooManySamples)):
		return http.StatusUnprocessableEntity
	case errors.Is(err, context.Canceled), errors.As(err, new(prom.ErrQueryCanceled)):
		return status.Cancelled
	}
	code, _ := status.Of(err)
	return code
}

func (a *API) respondTenantError(w http.ResponseWriter, r *http.Request, err error) {
	httputil.SetCORS(w, a.origins, r)
	code := http.StatusUnauthorized
	if errors.Is(err, series.ErrInvalid) {
		code = http.StatusBadRequest
	}
	a.respondError(w, r, code, badData, err)
}

func (a *API) respondLimit(w http.ResponseWriter, r *http.Request, err error) {
	httputil.SetCORS(w, a.origins, r)
	code := status.Prepare(w, err)
	a.respondError(w, r, code, status.Type(code), err)
}

// respondUnserved responds with the error of an admitted read that did not reach its handler, or not for a last time.
func (a *API) respondUnserved(w http.ResponseWriter, r *http.Request, err error) {
	httputil.SetCORS(w, a.origins, r)
	code := sourceStatus(err)
	a.respondError(w, r, code, status.Type(code), err)
}

func (a *API) write(w http.ResponseWriter, r *http.Request, code int, body apiv1.Response) {
	b, err := json.Marshal(body)
	if err != nil {
		a.log.Error("failed to encode response", "path", r.URL.Path, "err", err)
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	if _, err := w.Write(b); err != nil {
		a.log.Debug("failed to write response", "path", r.URL.Path, "err", err)
	}
}

// retryAfter is when a client whose query was refused may come again, in seconds.
const retryAfter = 5

// retryWriter adds Retry-After to answers of status 503.
type retryWriter struct {
	http.ResponseWriter
	status int // 0 until WriteHeader is called.
}

func (w *retryWriter) WriteHeader(code int) {
	w.status = code
	if h := w.Header(); code == http.StatusServiceUnavailable && h.Get("Retry-After") == "" {
		h.Set("Retry-After", strconv.Itoa(retryAfter))
	}
	w.ResponseWriter.WriteHeader(code)
}

func (w *retryWriter) Flush() {
	if f, ok := w.ResponseWriter.(http.Flusher); ok {
		f.Flush()
	}
}

func (w *retryWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
