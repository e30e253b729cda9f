// Package httpapi serves SQL over HTTP: POST and GET /api/v1/sql, and ReadPath.
//
// query is the statement; params are its parameters (a JSON array for $1, $2, or an
// object for $name); format, timeout, and progressive=false, which switches
// progressive evaluation off, indexed=false, which makes DuckDB scan files also where
// few rows are wanted, and spreadsheet=true, with which a spreadsheet takes no text of a
// CSV for a formula. They come as a form, in the URL or as a JSON object.
package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/klauspost/compress/gzhttp"
	"github.com/klauspost/compress/gzip"

	"herringbone/internal/envelope"
	"herringbone/internal/stall"
	"herringbone/sql"
	"herringbone/sql/format"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Options steer New.
type Options struct {
	Engine *sql.Engine
	// Tenant reads the tenant from a request; its error is answered 400 if it wraps
	// series.ErrInvalid and 401 otherwise. nil: series.DefaultTenant.
	Tenant func(*http.Request) (series.Tenant, error)
	// NarrowFilter, if not nil, applies the label restrictions in a form body.
	NarrowFilter func(restrict.Filter, url.Values) (restrict.Filter, error)
	Logger       *slog.Logger // nil: no logs.
}

// New makes the handler of /api/v1/sql and ReadPath.
func New(o Options) (http.Handler, error) {
	if o.Engine == nil {
		return nil, series.Errorf(series.ErrInvalid, "SQL handler: no engine")
	}
	if o.Tenant == nil {
		o.Tenant = func(*http.Request) (series.Tenant, error) { return series.DefaultTenant, nil }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	compress, err := gzhttp.NewWrapper(gzhttp.MinSize(1<<10), gzhttp.CompressionLevel(gzip.BestSpeed), gzhttp.EnableZstd(true), gzhttp.PreferZstd(false))
	if err != nil {
		return nil, fmt.Errorf("SQL handler: compression: %w", err)
	}
	h := &handler{o}
	return compress(http.HandlerFunc(h.serve)), nil
}

type handler struct{ opts Options }

func (h *handler) serve(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodPost {
		w.Header().Set("Allow", "GET, POST")
		http.Error(w, "use GET or POST", http.StatusMethodNotAllowed)
		return
	}
	tenant, err := h.opts.Tenant(r)
	if err != nil {
		code := http.StatusUnauthorized
		if errors.Is(err, series.ErrInvalid) {
			code = http.StatusBadRequest
		}
		http.Error(w, err.Error(), code)
		return
	}
	req, o, err := readRequest(w, r)
	if err == nil && h.opts.NarrowFilter != nil {
		req.Filter, err = h.opts.NarrowFilter(req.Filter, r.PostForm)
	}
	if err != nil {
		respondError(w, err)
		return
	}
	h.answer(r.Context(), w, tenant, req, o)
}

// answer streams the rows. Up to holdBack bytes wait until the end or more is
// known, so that a query that fails early is answered with its status; one that
// fails later has its connection cut, after its error as text. See ReadPath for the exception.
func (h *handler) answer(ctx context.Context, w http.ResponseWriter, tenant series.Tenant, req *request, o format.Options) {
	ctx = series.WithLack(ctx)
	held := &heldWriter{to: w, format: req.format, lack: series.PartialOf(ctx)}
	err := h.stream(ctx, held, tenant, req, o)
	if err == nil {
		err = held.release()
	}
	var unexecuted *sql.UnexecutedDelete
	switch {
	case err == nil:
	case req.toReadPath && errors.As(err, &unexecuted):
		respondUnexecuted(w, unexecuted)
	case !held.released:
		if code := respondError(w, err); code == http.StatusInternalServerError {
			h.opts.Logger.Error("SQL query failed", "tenant", tenant, "err", err)
		}
	case req.toReadPath && req.format == format.JSON && !held.complete && ctx.Err() == nil:
		h.opts.Logger.Warn("SQL response was truncated", "tenant", tenant, "err", err)
		held.endJSON(err)
	default:
		if ctx.Err() == nil {
			h.opts.Logger.Warn("SQL response was truncated", "tenant", tenant, "err", err)
			held.fail(err)
		}
		panic(http.ErrAbortHandler)
	}
}

func (h *handler) stream(ctx context.Context, w *heldWriter, tenant series.Tenant, req *request, o format.Options) (err error) {
	req.Relay = req.format == format.Arrow
	a, err := h.opts.Engine.Run(ctx, tenant, req.Request)
	if err != nil {
		return err
	}
	defer func() {
		if closeErr := a.Close(); err == nil {
			err = closeErr
		}
	}()
	stall.Limit(w.to)
	defer stall.AbortWrites(a.Context(), w.to)()
	if req.Relay && a.CanRelay() && format.AsIs(a.Schema) {
		return a.Relay(w)
	}
	if a.Plan {
		o.MaxWidth = -1
	}
	e, err := format.New(req.format, w, a.Schema, o)
	if err != nil {
		return err
	}
	for a.Next() {
		if err := e.Write(a.Batch()); err != nil {
			return err
		}
	}
	if err := a.Err(); err != nil {
		return err
	}
	w.complete = true
	return e.Close()
}

// holdBack is how much of an answer waits: the first bytes for their status, all
// others because large writes are cheaper.
const holdBack = 256 << 10

// holdFor is how long later bytes wait: a person who reads a slow answer sees it grow.
const holdFor = 250 * time.Millisecond

// heldWriter holds bytes of an answer back.
type heldWriter struct {
	to       http.ResponseWriter
	format   format.Format
	lack     *series.Partial // What the answer may lack.
	held     []byte
	sent     time.Time // When bytes were sent last.
	released bool      // The status is out.
	complete bool      // All rows have been written, and the encoder has been told to end the result.
}

func (w *heldWriter) Write(b []byte) (int, error) {
	w.held = append(w.held, b...)
	if len(w.held) >= holdBack || w.released && time.Since(w.sent) > holdFor {
		return len(b), w.release()
	}
	return len(b), nil
}

// release sends what is held.
func (w *heldWriter) release() error {
	if !w.released {
		w.released = true
		w.to.Header().Set("Content-Type", w.format.ContentType())
		for _, lack := range w.lack.Warnings() { // No output format has a field for warnings.
			w.to.Header().Add("Warning", "199 herringbone "+strconv.QuoteToASCII("the result may be incomplete: "+lack))
		}
		w.to.WriteHeader(http.StatusOK)
	}
	_, err := w.to.Write(w.held)
	w.held, w.sent = w.held[:0], time.Now()
	return err
}

// fail ends an answer that was begun with its error as text, unless the format is
// binary. No program can take the answer for complete: its connection is cut.
func (w *heldWriter) fail(err error) {
	if w.format.Binary() || w.release() != nil {
		return
	}
	if _, writeErr := fmt.Fprintf(w.to, "\nerror: %v\n", err); writeErr != nil {
		return // The client has disconnected.
	}
	_ = http.NewResponseController(w.to).Flush()
}

// failure is the body of an error, in the envelope of Prometheus' API.
type failure struct {
	envelope.Response
	// Position is the byte of the statement at which the error is, if known.
	Position *int `json:"position,omitempty"`
}

// respondError answers err. At an overload the client is told when to try again.
func respondError(w http.ResponseWriter, err error) int {
	explained := sql.Explain(err)
	code := explained.Status
	f := failure{Response: envelope.Failure(explained.Type, err.Error())} // Unlike explained.Message, this includes the position.
	if explained.Position >= 0 {
		f.Position = &explained.Position
	}
	body, _ := json.Marshal(f) // Of strings and a number.
	w.Header().Set("Content-Type", "application/json")
	if code == http.StatusServiceUnavailable || code == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", "1")
	}
	if code == http.StatusMethodNotAllowed {
		w.Header().Set("Allow", http.MethodPost)
	}
	w.WriteHeader(code)
	_, _ = w.Write(append(body, '\n')) // The client may have disconnected.
	return code
}
