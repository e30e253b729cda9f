package sql

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/gzhttp"
	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/common/model"

	"herringbone/internal/envelope"
	"herringbone/internal/form"
	"herringbone/internal/stall"
	"herringbone/sql/duck"
	"herringbone/sql/format"
	"herringbone/sql/syntax"
	"herringbone/sql/worker"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// Options steer New.
type Options struct {
	Engine *Engine
	// Tenant reads the tenant from a request; its error is answered 400 if it wraps
	// series.ErrInvalid and 401 otherwise. nil: series.DefaultTenant.
	Tenant func(*http.Request) (series.Tenant, error)
	// NarrowFilter, if not nil, applies the label restrictions in a form body.
	NarrowFilter func(restrict.Filter, url.Values) (restrict.Filter, error)
	Logger       *slog.Logger // nil: no logs.
}

// New makes the handler of /api/v1/sql.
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
	compress, err := gzhttp.NewWrapper(gzhttp.MinSize(1<<10), gzhttp.CompressionLevel(gzip.BestSpeed), gzhttp.EnableZstd(true))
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
// fails later has its connection cut, after its error as text.
func (h *handler) answer(ctx context.Context, w http.ResponseWriter, tenant series.Tenant, req *request, o format.Options) {
	ctx = series.WithLack(ctx)
	held := &heldWriter{to: w, format: req.format, lack: series.PartialOf(ctx)}
	err := h.stream(ctx, held, tenant, req, o)
	if err == nil {
		err = held.release()
	}
	switch {
	case err == nil:
	case !held.released:
		if code := respondError(w, err); code == http.StatusInternalServerError {
			h.opts.Logger.Error("SQL query failed", "tenant", tenant, "err", err)
		}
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
	defer stall.AbortWrites(a.query.ctx, w.to)()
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

// maxBody bounds a request. Statements have a lower limit of their own, parameters have
// none.
const maxBody = 1 << 20

// request is one question as it came.
type request struct {
	Request
	format format.Format
}

// fields are a request's parts before they are understood.
type fields struct {
	Query         string          `json:"query"`
	Params        json.RawMessage `json:"params"`
	Format        string          `json:"format"`
	Timeout       string          `json:"timeout"`
	TimeZone      string          `json:"time_zone"`
	Progressive   *bool           `json:"progressive"`
	Indexed       *bool           `json:"indexed"`
	Int64AsString bool            `json:"int64_as_string"`
	Spreadsheet   bool            `json:"spreadsheet"`
}

// readRequest reads what w's client asks. Errors wrap series.ErrInvalid, or are a
// *http.MaxBytesError.
func readRequest(w http.ResponseWriter, r *http.Request) (*request, format.Options, error) {
	var o format.Options
	f, err := readFields(w, r)
	if err != nil {
		return nil, o, err
	}
	out := &request{}
	if out.format, err = format.Negotiate(f.Format, r.Header.Get("Accept")); err != nil {
		return nil, o, err
	}
	if f.Query == "" {
		return nil, o, series.Errorf(series.ErrInvalid, `parameter "query" is required`)
	}
	out.SQL, out.Writes = f.Query, r.Method == http.MethodPost
	out.IgnoredSelection = ignoredSelection(r, f.Query)
	if out.Params, err = ParseParams(f.Params); err != nil {
		return nil, o, err
	}
	if f.Timeout != "" {
		if out.Timeout, err = parseTimeout(f.Timeout); err != nil {
			return nil, o, err
		}
	}
	zone, err := ParseZone(cmp.Or(f.TimeZone, r.URL.Query().Get("time_zone"), "UTC"))
	if err != nil {
		return nil, o, invalid(`parameter "time_zone"`, err)
	}
	if zone != "UTC" {
		out.Settings.Zone = zone
	}
	out.Whole = f.Progressive != nil && !*f.Progressive
	out.Scan = f.Indexed != nil && !*f.Indexed
	if f.Spreadsheet && out.format != format.CSV {
		return nil, o, series.Errorf(series.ErrInvalid, `parameter "spreadsheet" requires the csv format, not %s`, out.format)
	}
	o.Int64AsString, o.Spreadsheet = f.Int64AsString, f.Spreadsheet
	return out, o, nil
}

// ignoredSelection returns Request.IgnoredSelection for a request whose statement has been read.
func ignoredSelection(r *http.Request, statement string) string {
	if ignored := form.Ignored(r, "params"); ignored != "" {
		return ignored
	}
	if slices.ContainsFunc(r.Form["query"], func(other string) bool { return other != statement }) {
		return "a second statement"
	}
	for _, name := range []string{"match[]", "match", "start", "end"} { // They select in other APIs.
		if strings.Join(r.Form[name], "") != "" {
			return fmt.Sprintf("the parameter %q", name)
		}
	}
	return ""
}

func readFields(w http.ResponseWriter, r *http.Request) (f fields, err error) {
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch {
	case r.Method == http.MethodPost && kind == "application/json":
		d := json.NewDecoder(r.Body)
		d.DisallowUnknownFields()
		if err := d.Decode(&f); err != nil {
			return f, invalid("read JSON body", err)
		}
		if d.More() {
			return f, series.Errorf(series.ErrInvalid, "request body contains more than one JSON value")
		}
		r.Body = io.NopCloser(io.MultiReader(d.Buffered(), r.Body)) // For ignoredSelection.
		return f, nil
	default:
		if err := form.Parse(r); err != nil {
			return f, invalid("read form", err)
		}
	}
	f.Query, f.Format, f.Timeout = r.Form.Get("query"), r.Form.Get("format"), r.Form.Get("timeout")
	f.TimeZone = r.Form.Get("time_zone")
	if p := r.Form.Get("params"); p != "" {
		f.Params = json.RawMessage(p)
	}
	for name, to := range map[string]**bool{"progressive": &f.Progressive, "indexed": &f.Indexed} {
		p := r.Form.Get(name)
		if p == "" {
			continue
		}
		b, err := strconv.ParseBool(p)
		if err != nil {
			return f, notBoolean(name, p)
		}
		*to = &b
	}
	for name, to := range map[string]*bool{"int64_as_string": &f.Int64AsString, "spreadsheet": &f.Spreadsheet} {
		if p := r.Form.Get(name); p != "" {
			if *to, err = strconv.ParseBool(p); err != nil {
				return f, notBoolean(name, p)
			}
		}
	}
	return f, nil
}

// invalid makes err the client's fault, but keeps that a body was too large.
func invalid(doing string, err error) error {
	if errors.As(err, new(*http.MaxBytesError)) {
		return fmt.Errorf("%s: %w", doing, err)
	}
	if wrong := new(json.UnmarshalTypeError); errors.As(err, &wrong) { // Its own message names Go types.
		if wrong.Field == "" {
			return series.Errorf(series.ErrInvalid, "%s: expected an object, got %s", doing, wrong.Value)
		}
		return series.Errorf(series.ErrInvalid, "%s: field %q must be a %s, got %s", doing, wrong.Field, wrong.Type.Kind(), wrong.Value)
	}
	return series.Errorf(series.ErrInvalid, "%s: %w", doing, err)
}

func notBoolean(name, value string) error {
	return series.Errorf(series.ErrInvalid, "parameter %q must be true or false, got %.40q", name, value)
}

// parseTimeout takes Go's and Prometheus' durations and plain seconds.
func parseTimeout(s string) (time.Duration, error) {
	d, err := time.ParseDuration(s)
	if err != nil {
		if p, promErr := model.ParseDuration(s); promErr == nil {
			d, err = time.Duration(p), nil
		} else if f, numErr := strconv.ParseFloat(s, 64); numErr == nil && f < 1e9 {
			d, err = time.Duration(f*float64(time.Second)), nil
		}
	}
	if err != nil || d <= 0 {
		return 0, series.Errorf(series.ErrInvalid, "timeout %.40q is not a positive duration", s)
	}
	return d, nil
}

// ParseParams reads an array or an object of parameters. Integers stay exact.
func ParseParams(raw json.RawMessage) (p duck.Params, err error) {
	if len(raw) == 0 || string(raw) == "null" {
		return p, nil
	}
	if CountJSONValues(raw) > maxParams {
		return p, series.Errorf(series.ErrInvalid, "a statement can have at most %d parameters", maxParams)
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return p, invalid("read params", err)
	}
	switch v := v.(type) {
	case []any:
		for i, e := range v {
			value, err := parseParam(e)
			if err != nil {
				return p, fmt.Errorf("parameter $%d: %w", i+1, err)
			}
			p.Positional = append(p.Positional, value)
		}
	case map[string]any:
		p.Named = make(map[string]any, len(v))
		for name, e := range v {
			if p.Named[name], err = parseParam(e); err != nil {
				return p, fmt.Errorf("parameter $%.40s: %w", name, err)
			}
		}
	default:
		return p, series.Errorf(series.ErrInvalid, "params must be a JSON array or object")
	}
	return p, nil
}

func parseParam(v any) (any, error) {
	n, ok := v.(json.Number)
	if !ok {
		switch v.(type) {
		case nil, bool, string:
			return v, nil
		}
		return nil, series.Errorf(series.ErrInvalid, "value must be a string, number, boolean or null")
	}
	if i, err := strconv.ParseInt(n.String(), 10, 64); err == nil {
		return i, nil
	}
	if u, err := strconv.ParseUint(n.String(), 10, 64); err == nil {
		return u, nil
	}
	f, err := n.Float64()
	if err != nil {
		return nil, series.Errorf(series.ErrInvalid, "number %.40s is out of range", n)
	}
	return f, nil
}

// failure is the body of an error, in the envelope of Prometheus' API.
type failure struct {
	envelope.Response
	// Position is the byte of the statement at which the error is, if known.
	Position *int `json:"position,omitempty"`
}

// classify chooses the status and the body for err. It handles the errors that are specific to SQL, and leaves the rest
// to status.Of.
func classify(err error) (code int, f failure) {
	f = failure{Response: envelope.Failure("", err.Error())}
	var s *syntax.Error
	var d *duck.Error
	code, _ = status.Of(err)
	switch {
	case code == http.StatusUnprocessableEntity, code == http.StatusRequestEntityTooLarge:
	case errors.Is(err, queries.ErrCancelled):
		code = status.Cancelled
	case timedOut(err):
		code = http.StatusGatewayTimeout
	case errors.Is(err, context.Canceled):
		f.ErrorType = "canceled"
	case errors.Is(err, errReadOnly):
		code = http.StatusMethodNotAllowed
	case errors.Is(err, ErrForbidden):
		code, f.ErrorType = http.StatusForbidden, "unavailable"
	case errors.As(err, &s):
		code, f.Position = http.StatusBadRequest, position(s.Position)
	case errors.Is(err, series.ErrCorrupt):
		code = http.StatusInternalServerError
	case code == http.StatusServiceUnavailable:
	case errors.Is(err, worker.ErrDied):
		code = http.StatusUnprocessableEntity
	case errors.As(err, &d):
		code, f.ErrorType = duckStatus(d.Class)
		f.Position = position(d.Position)
	case code == http.StatusTooManyRequests && !errors.As(err, new(*limits.Error)): // Too many rows, bytes or files.
		code = http.StatusUnprocessableEntity
	}
	if f.ErrorType == "" {
		f.ErrorType = status.Type(code)
	}
	return code, f
}

// duckStatus tells a statement that cannot run from one that failed while it ran.
func duckStatus(c duck.Class) (int, string) {
	switch c {
	case duck.Parser, duck.Binder, duck.Catalog, duck.Parameter, duck.NotImplemented:
		return http.StatusBadRequest, "bad_data"
	case duck.Conversion, duck.OutOfRange, duck.InvalidInput, duck.OutOfMemory:
		return http.StatusUnprocessableEntity, "execution"
	case duck.Interrupt:
		return http.StatusGatewayTimeout, "timeout"
	default:
		return http.StatusInternalServerError, "internal"
	}
}

func position(p int) *int {
	if p < 0 {
		return nil
	}
	return &p
}

// respondError answers err. At an overload the client is told when to try again.
func respondError(w http.ResponseWriter, err error) int {
	code, f := classify(err)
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
