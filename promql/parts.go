package promql

import (
	"context"
	"io"
	"net/http"

	"herringbone/internal/stall"
	"herringbone/storage/limits"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// ServePart evaluates a part of a range query that another node has split. The request names its own tenant, so only
// other nodes may reach this handler. The response headers are sent as soon as the part has started.
func (a *API) ServePart(w http.ResponseWriter, r *http.Request) {
	if err := a.servePart(w, r); err != nil {
		code, _ := status.Of(err)
		http.Error(w, err.Error(), code)
	}
}

func (a *API) servePart(w http.ResponseWriter, r *http.Request) error {
	if err := a.opts.Ready(); err != nil {
		return series.Errorf(series.ErrNotReady, "%w", err)
	}
	request, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 2*maxForm))
	if err != nil {
		return err
	}
	admitter := limits.Admitter{Limits: a.opts.Limits, Memory: a.opts.Memory}
	return a.engine.EvaluatePart(r.Context(), admitter, a.queryable, request, func(ctx context.Context) (io.Writer, func()) {
		_ = http.NewResponseController(w).Flush() // If this fails, the request is cancelled.
		return w, stall.AbortWrites(ctx, w)
	})
}
