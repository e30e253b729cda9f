package promql

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/golang/snappy"
	"github.com/grafana/regexp"
	"github.com/klauspost/compress/gzhttp"
	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/route"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/features"
	"github.com/prometheus/prometheus/util/httputil"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/promql/engine"
	"herringbone/promql/queryable"
	"herringbone/storage/aggregate"
	"herringbone/storage/human"
	"herringbone/storage/instrument"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// API serves the Prometheus HTTP API over a Source.
//
// Concurrency: all methods may be called from any goroutine.
type API struct {
	opts      Options
	queryable *queryable.Queryable
	engine    *engine.Engine
	parser    *boundedParser
	origins   *regexp.Regexp
	metrics   *metrics
	log       *slog.Logger
	started   time.Time
	v1        *apiv1.API
	streams   *streams
	handler   http.Handler
}

// Handler serves /api/v1/ and /federate. Whoever serves other paths below
// /api/v1/, such as write, registers them beside it. A remote-read request is a
// query too and is served here.
func (a *API) Handler() http.Handler { return a.handler }

// Error types of the API's envelope.
const (
	badData     = "bad_data"
	unavailable = "unavailable"
)

// plain wraps a handler of ours in what web/api/v1 does for its own: CORS and
// compression.
func (a *API) plain(next http.HandlerFunc) http.Handler {
	return compressed(func(w http.ResponseWriter, r *http.Request) {
		httputil.SetCORS(w, a.origins, r)
		next(w, r)
	})
}

// compressed compresses answers for clients that accept it. It keeps what that takes: web/api/v1
// makes it anew for each answer, which takes longer than most queries.
var compressed = func() func(http.HandlerFunc) http.Handler {
	wrap, err := gzhttp.NewWrapper(gzhttp.MinSize(1<<10), gzhttp.CompressionLevel(gzip.BestSpeed), gzhttp.EnableZstd(true))
	if err != nil {
		panic(fmt.Sprintf("BUG: compression: %v", err))
	}
	return func(next http.HandlerFunc) http.Handler { return wrap(next) }
}()

func (a *API) respond(w http.ResponseWriter, r *http.Request, data any) {
	a.write(w, r, http.StatusOK, apiv1.Response{Status: "success", Data: data})
}

func (a *API) respondError(w http.ResponseWriter, r *http.Request, code int, kind string, err error) {
	a.write(w, r, code, apiv1.Response{Status: "error", ErrorType: kind, Error: err.Error()})
}

// respondSourceError responds with an error of a Source.
func (a *API) respondSourceError(w http.ResponseWriter, r *http.Request, err error) {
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

// readyFunc answers 503 while the node is not ready.
func (a *API) readyFunc(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := a.opts.Ready(); err != nil {
			w.Header().Set("Retry-After", "5")
			a.respondError(w, r, http.StatusServiceUnavailable, unavailable, err)
			return
		}
		next(w, r)
	}
}

type metrics struct {
	federation prometheus.Counter
	refused    *prometheus.CounterVec
}

// newMetrics registers with reg, or nowhere if it is nil.
func newMetrics(reg prometheus.Registerer) *metrics {
	f := instrument.New(reg, "herringbone_promql_")
	m := &metrics{
		federation: f.Counter("federation_errors_total", "Total number of federation requests that failed with a server error."),
		refused:    f.CounterVec("texts_refused_total", "Total number of expressions and selectors rejected before parsing, by the limit they exceeded.", "limit"),
	}
	for _, limit := range []string{limitLength, limitNodes} {
		m.refused.WithLabelValues(limit)
	}
	return m
}

// New makes an API; it does no I/O and starts nothing. Errors wrap
// series.ErrInvalid.
func New(opts Options) (*API, error) {
	if err := opts.Validate(); err != nil {
		return nil, fmt.Errorf("promql options: %w", err)
	}
	if opts.Tenant == nil {
		opts.Tenant = func(*http.Request) (series.Tenant, error) { return series.DefaultTenant, nil }
	}
	if opts.Ready == nil {
		opts.Ready = func() error { return nil }
	}
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	if opts.Gatherer == nil {
		opts.Gatherer = prometheus.NewRegistry()
	}
	if opts.Flags == nil {
		opts.Flags = map[string]string{}
	}
	origins, err := opts.origins()
	if err != nil {
		return nil, err
	}
	opts.readSeveral()
	opts.requireAdmission()
	a := &API{
		opts:      opts,
		queryable: queryable.New(opts.Source, "", opts.MaxSamples).WithAggregates(opts.Aggregates),
		origins:   origins,
		metrics:   newMetrics(opts.Registerer),
		log:       opts.Logger,
		started:   time.Now(),
		streams:   &streams{},
	}
	a.parser = &boundedParser{Parser: opts.parser(), length: opts.MaxLength, nodes: opts.MaxNodes, refused: a.metrics.refused}
	registry := apiFeatures(opts)
	a.engine = engine.New(engineOptions(opts, a.parser, a.log, opts.Registerer, registry), opts.MaxConcurrency, engine.NewMetrics(opts.Registerer))
	a.engine.Columnar = opts.Columnar
	if opts.Changes != nil && opts.ResultsBytes > 0 {
		a.engine.Results = engine.NewResults(opts.Changes, opts.ResultsBytes, opts.Registerer)
	}
	a.v1 = a.upstream(registry)
	a.v1.ClearCodecs()
	a.v1.InstallCodec(codec{streams: a.streams})
	a.handler = a.routes()
	return a, nil
}

// routes puts our handlers before those of Prometheus.
func (a *API) routes() http.Handler {
	const prefix = "/api/v1"
	router := route.New()
	a.v1.Register(router)
	mux := http.NewServeMux()
	own := func(pattern string, h http.HandlerFunc) { mux.Handle(pattern, a.plain(a.readyFunc(h))) }
	own("GET "+prefix+"/metadata", a.serveMetadata)
	own("GET "+prefix+"/export", a.serveExport)
	own("POST "+prefix+"/export", a.serveExport)
	own("GET "+prefix+"/status/tsdb", a.serveCardinality)
	for path, h := range map[string]http.HandlerFunc{"label_names": a.serveLabelNames, "label_values": a.serveLabelValues, "active_series": a.serveActiveSeries} {
		own("GET "+prefix+"/cardinality/"+path, h)
		own("POST "+prefix+"/cardinality/"+path, h)
	}
	if a.opts.Rules != nil {
		for _, path := range []string{"/rules", "/alerts", "/alertmanagers"} {
			own("GET "+prefix+path, a.opts.Rules.ServeHTTP)
		}
	}
	if a.opts.EditableRules {
		own("GET "+prefix+"/status/buildinfo", a.serveBuildInfo)
	}
	own("GET "+prefix+"/status/config", a.serveConfig)
	own("GET "+prefix+"/openapi.yaml", a.serveOpenAPI())
	mux.Handle("GET "+prefix+"/explain", a.plain(a.readyFunc(a.serveExplain(router))))
	mux.Handle("POST "+prefix+"/explain", a.plain(a.readyFunc(a.serveExplain(router))))
	if a.opts.Delete != nil {
		for _, method := range []string{"POST ", "PUT "} {
			own(method+prefix+"/admin/tsdb/delete_series", a.serveDelete)
			own(method+prefix+"/admin/tsdb/clean_tombstones", a.serveCleanTombstones)
			own(method+prefix+"/admin/tsdb/snapshot", a.serveNoSnapshot)
		}
	}
	mux.Handle("GET /federate", a.readyFunc(a.serveFederation))
	mux.Handle("POST "+prefix+"/read", abortBroken(http.StripPrefix(prefix, router)))
	mux.Handle(prefix+"/", a.streamed(http.StripPrefix(prefix, router)))
	return a.withTenant(a.boundBody(a.withAdmission(a.withResolution(mux))))
}

// withTenant puts the request's tenant into its context. A browser's preflight
// names none and is told nothing.
func (a *API) withTenant(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodOptions {
			next.ServeHTTP(w, r)
			return
		}
		t, err := a.opts.Tenant(r)
		if err != nil {
			a.respondTenantError(w, r, err)
			return
		}
		next.ServeHTTP(w, r.WithContext(queryable.WithTenant(r.Context(), t)))
	})
}

// streamed compresses in the place of web/api/v1, above which it stands: below, bytes would
// not be those that the codec has returned.
func (a *API) streamed(next http.Handler) http.Handler {
	return compressed(func(w http.ResponseWriter, r *http.Request) {
		in := r.Clone(r.Context())
		in.Header.Del("Accept-Encoding")
		next.ServeHTTP(&streamWriter{ResponseWriter: w, streams: a.streams}, in)
	})
}

// Options are for New. Source is required; other fields say what their zero means.
// DefaultOptions are Prometheus' own limits, where it has them.
type Options struct {
	Source    series.Source
	Exemplars series.ExemplarSource // nil: there are none.
	Metadata  series.MetadataSource // nil: there is none.
	// Aggregates answers what does not need samples. nil: there are none.
	Aggregates aggregate.Source

	// Tenant reads the tenant from a request, or several (series.ParseTenants); its error is
	// answered 400 if it wraps series.ErrInvalid and 401 otherwise. nil: series.DefaultTenant.
	Tenant func(*http.Request) (series.Tenant, error)

	Registerer prometheus.Registerer // nil: metrics are not registered.
	Gatherer   prometheus.Gatherer   // For status/self_metrics; nil: empty.
	Logger     *slog.Logger          // nil: no logs.

	Tracker          *queries.Tracker // Lists running queries. nil: they are not listed.
	Memory           *queries.Budget  // Shared by all queries. nil: only MaxSamples bounds them.
	Limits           *limits.Gate     // What a tenant may ask. nil: anything.
	MaxSamples       int              // That one query may hold. At least 1.
	MaxLength        int              // Bytes of an expression, or of all selectors of a request, with what regular expressions repeat. 0: no limit.
	MaxNodes         int              // Of an expression, or selectors of a request. 0: no limit.
	Timeout          time.Duration    // Of a query, with its time in the queue.
	MaxConcurrency   int              // Queries that run at once; others wait.
	LookbackDelta    time.Duration    // How long a sample is current.
	SubqueryInterval time.Duration    // Step of a subquery that names none.
	// Columnar evaluates queries over whole columns of samples where that is possible,
	// and only the others by Prometheus' engine. The answers are the same.
	Columnar bool

	// Changes prove that answers of range queries still hold. nil: none are kept.
	Changes series.Changes
	// ResultsBytes is the memory of kept answers. 0: none are kept.
	ResultsBytes int64

	ReadSampleLimit int // Samples of a remote-read answer of type SAMPLES; 0: no limit.
	ReadConcurrency int // Remote-read requests that run at once.
	ReadFrameBytes  int // About the size of a frame of the streamed type.

	// Features are names of Prometheus' --enable-feature: those that change PromQL
	// and those of what is always on here.
	Features []string

	// Delete serves admin/tsdb/delete_series and returns the id of a receipt. nil:
	// the admin API is off.
	Delete func(ctx context.Context, t series.Tenant, minT, maxT int64, matchers []*labels.Matcher) (id string, err error)
	// CleanTombstones serves admin/tsdb/clean_tombstones, if the admin API is on.
	// nil: there is nothing to do.
	CleanTombstones func(ctx context.Context) error

	// Rules serves the lists of rules, alerts and Alertmanagers. If it is nil, they are empty.
	Rules http.Handler
	// EditableRules tells Grafana that rules can be edited through the API.
	EditableRules bool

	// Ready is asked before each request; an error is answered 503. nil: always
	// ready.
	Ready func() error
	// Replay is the progress of recovery in WAL segments. nil: all zero.
	Replay func() (first, last, current int)

	Config      func() string     // Text of the configuration, without secrets. nil: empty.
	Flags       map[string]string // Command line, without secrets.
	Build       Build
	Retention   string // For people.
	ExternalURL string // How clients reach this node, for openapi.yaml.
	CORSOrigin  string // Regular expression of allowed origins, anchored. "": any.
}

// Build says what program this is.
type Build struct{ Version, Revision, Branch, User, Date string }

// DefaultOptions are Prometheus' defaults, with bounds of a query's text.
func DefaultOptions() Options {
	return Options{
		MaxSamples:       50_000_000,
		MaxLength:        512 << 10, // Ten uses of a variable with a thousand hosts.
		MaxNodes:         1000,
		Timeout:          2 * time.Minute,
		MaxConcurrency:   20,
		LookbackDelta:    5 * time.Minute,
		SubqueryInterval: time.Minute,
		Columnar:         true,
		ReadSampleLimit:  50_000_000,
		ReadConcurrency:  10,
		ReadFrameBytes:   1 << 20,
	}
}

// Validate checks what New needs. Errors wrap series.ErrInvalid.
func (o *Options) Validate() error {
	positive := []struct {
		name  string
		value int64
	}{
		{"MaxSamples", int64(o.MaxSamples)},
		{"Timeout", int64(o.Timeout)},
		{"MaxConcurrency", int64(o.MaxConcurrency)},
		{"LookbackDelta", int64(o.LookbackDelta)},
		{"SubqueryInterval", int64(o.SubqueryInterval)},
		{"ReadConcurrency", int64(o.ReadConcurrency)},
		{"ReadFrameBytes", int64(o.ReadFrameBytes)},
	}
	for _, p := range positive {
		if p.value <= 0 {
			return series.Errorf(series.ErrInvalid, "%s must be positive", p.name)
		}
	}
	if o.MaxLength < 0 || o.MaxNodes < 0 {
		return series.Errorf(series.ErrInvalid, "MaxLength and MaxNodes must not be negative")
	}
	if o.Source == nil {
		return series.Errorf(series.ErrInvalid, "no Source")
	}
	for _, f := range o.Features {
		if err := checkFeature(f); err != nil {
			return err
		}
	}
	if _, err := o.origins(); err != nil {
		return series.Errorf(series.ErrInvalid, "CORSOrigin: %w", err)
	}
	return nil
}

// readSeveral lets all that is read be asked for several tenants at once.
func (o *Options) readSeveral() {
	t := &queryable.Tenants{Of: o.Source, Aggregates: o.Aggregates, Exemplars: o.Exemplars, Metadatas: o.Metadata, Changes: o.Changes}
	o.Source = t
	if o.Aggregates != nil {
		o.Aggregates = t
	}
	if o.Exemplars != nil {
		o.Exemplars = t
	}
	if o.Metadata != nil {
		o.Metadata = t
	}
	if o.Changes != nil {
		o.Changes = t
	}
}

func (o *Options) origins() (*regexp.Regexp, error) {
	if o.CORSOrigin == "" || o.CORSOrigin == ".*" {
		return regexp.Compile("^(?:.*)$") // The form that is answered "*".
	}
	return regexp.Compile("^(?s:" + o.CORSOrigin + ")$")
}

func (o *Options) parser() parser.Parser {
	return parser.NewParser(parser.Options{
		EnableExperimentalFunctions:  o.has("promql-experimental-functions"),
		ExperimentalDurationExpr:     true,
		EnableExtendedRangeSelectors: o.has("promql-extended-range-selectors"),
		EnableBinopFillModifiers:     o.has("promql-binop-fill-modifiers"),
	})
}

func (o *Options) has(feature string) bool { return slices.Contains(o.Features, feature) }

// engineOptions are those of Prometheus' own main package.
func engineOptions(o Options, p parser.Parser, log *slog.Logger, reg prometheus.Registerer, f features.Collector) prom.EngineOpts {
	return prom.EngineOpts{
		Logger:                   log,
		Reg:                      reg,
		MaxSamples:               o.MaxSamples,
		Timeout:                  o.Timeout,
		LookbackDelta:            o.LookbackDelta,
		NoStepSubqueryIntervalFn: func(int64) int64 { return o.SubqueryInterval.Milliseconds() },
		EnableAtModifier:         true,
		EnableNegativeOffset:     true,
		EnablePerStepStats:       true, // Made only for stats=all.
		EnableDelayedNameRemoval: o.has("promql-delayed-name-removal"),
		EnableTypeAndUnitLabels:  o.has("type-and-unit-labels"),
		UseStartTimestamps:       o.has("use-start-timestamps"),
		FeatureRegistry:          f,
		Parser:                   p,
	}
}

// apiFeatures is what /api/v1/features lists besides what the engine and its parser
// add.
func apiFeatures(o Options) features.Collector {
	r := features.NewRegistry()
	r.Set(features.API, "admin", o.Delete != nil)
	for _, on := range []string{
		"remote_write_receiver", "otlp_write_receiver", "label_values_match", "query_warnings", "query_stats",
		"time_range_series", "time_range_labels", "exclude_alerts", "openapi_3.1", "openapi_3.2",
	} {
		r.Enable(features.API, on)
	}
	for _, off := range []string{"lifecycle", "search"} {
		r.Disable(features.API, off)
	}
	r.Set(features.PromQL, "use_start_timestamps", o.has("use-start-timestamps")) // Prometheus lists all but this one.
	return r
}

// writeFeatures are the names of Prometheus' --enable-feature that change how deltas of OTLP are stored.
var writeFeatures = []string{"otlp-deltatocumulative", "otlp-native-delta-ingestion"}

// knownFeatures are those that change PromQL.
var knownFeatures = []string{
	"promql-binop-fill-modifiers",
	"promql-delayed-name-removal",
	"promql-experimental-functions",
	"promql-extended-range-selectors",
	"type-and-unit-labels",
	"use-start-timestamps",
}

// permanentFeatures are names of Prometheus for what is always on here. They are accepted,
// so that a command line of Prometheus works unchanged, and do nothing.
var permanentFeatures = []string{
	"exemplar-storage",
	"histograms-st-encoding",
	"metadata-wal-records",
	"native-histograms",
	"ooo-native-histograms",
	"promql-duration-expr",
	"promql-per-step-stats",
	"st-storage",
}

// foreignFeatures are Prometheus' other names: for scraping, its rule manager, its TSDB, the
// search API and its page, none of which is here.
var foreignFeatures = []string{
	"auto-reload-config",
	"concurrent-rule-eval",
	"created-timestamp-zero-ingestion",
	"delayed-compaction",
	"extra-scrape-metrics",
	"fast-startup",
	"memory-snapshot-on-shutdown",
	"old-ui",
	"openmetrics2",
	"search-api",
	"st-synthesis",
	"use-uncached-io",
	"xor2-encoding",
	"zstd-scrape",
}

// checkFeature refuses names of features that are not here. The error wraps
// series.ErrInvalid.
func checkFeature(name string) error {
	if slices.Contains(knownFeatures, name) || slices.Contains(writeFeatures, name) || slices.Contains(permanentFeatures, name) {
		return nil
	}
	what := "unknown feature"
	if slices.Contains(foreignFeatures, name) {
		what = "unsupported Prometheus feature"
	}
	return series.Errorf(series.ErrInvalid, "%s %q; supported features: %s; always enabled: %s", what, name,
		strings.Join(slices.Concat(knownFeatures, writeFeatures), ", "), strings.Join(permanentFeatures, ", "))
}

// Bounds of a request's body. Prometheus' handlers read up to 10 MiB of form or
// 32 MiB of remote read before anything else is asked, however many do so at once.
const (
	maxForm        = 1 << 20
	maxRead        = 256 << 10 // As sent.
	maxReadDecoded = 1 << 20   // As declared. A remote-read request is only matchers.
)

// boundBody refuses bodies that are too large before they cost memory. It also refuses
// forms that cannot be read: a handler would ignore their parameters. Later handlers find
// the form parsed. They would write parts of a multipart one to files, whatever the method.
func (a *API) boundBody(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		switch {
		case r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/read"):
			err = boundRead(w, r)
		default:
			err = boundForm(w, r)
		}
		if err != nil {
			code := http.StatusBadRequest
			var large *http.MaxBytesError
			if errors.As(err, &large) {
				code, err = http.StatusRequestEntityTooLarge, fmt.Errorf("request body exceeds the limit of %s", human.Bytes(large.Limit))
			}
			a.respondError(w, r, code, badData, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// boundForm parses the parameters of the URL and of the body.
func boundForm(w http.ResponseWriter, r *http.Request) error {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	if err := r.ParseForm(); err != nil {
		return err
	}
	const inMemory = 32 << 20 // More than parts of such a body take, so none becomes a file.
	if err := r.ParseMultipartForm(inMemory); err != nil && !errors.Is(err, http.ErrNotMultipart) {
		return err
	}
	return nil
}

// boundRead reads the body of a remote-read request and puts it back.
func boundRead(w http.ResponseWriter, r *http.Request) error {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRead))
	if err != nil {
		return fmt.Errorf("read body: %w", err)
	}
	n, err := snappy.DecodedLen(body)
	if err != nil {
		return fmt.Errorf("request body is not valid Snappy block data: %w", err)
	}
	if n > maxReadDecoded {
		return fmt.Errorf("decompressed request body exceeds the limit of %s", human.Bytes(maxReadDecoded))
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	r.Form = r.URL.Query() // Whatever type the body has been given, it is no form.
	return nil
}

// retryAfter is when a client whose query was refused may come again, in seconds.
const retryAfter = 5

func (a *API) respondLimit(w http.ResponseWriter, r *http.Request, err error) {
	httputil.SetCORS(w, a.origins, r)
	code := status.Prepare(w, err)
	a.respondError(w, r, code, status.Type(code), err)
}

// retryWriter adds Retry-After to answers of status 503.
type retryWriter struct{ http.ResponseWriter }

func (w *retryWriter) WriteHeader(code int) {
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
