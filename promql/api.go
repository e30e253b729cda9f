package promql

import (
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/grafana/regexp"
	"github.com/prometheus/client_golang/prometheus"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/promql/engine"
	"herringbone/promql/queryable"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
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
	created   time.Time
	v1        *apiv1.API
	streams   *streams
	handler   http.Handler

	remoteReads *work.FairSemaphore[series.Tenant]
}

// New makes an API; it does no I/O and starts nothing. Errors wrap
// series.ErrInvalid.
func New(opts Options) (*API, error) {
	if err := opts.Validate(); err != nil {
		return nil, fmt.Errorf("promql options: %w", err)
	}
	if opts.Scope == nil {
		opts.Scope = func(*http.Request) (series.TenantSet, restrict.Filter, error) {
			return series.TenantSet{series.DefaultTenant}, restrict.Filter{}, nil
		}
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
	opts.requireAdmission()
	a := &API{
		opts:      opts,
		queryable: queryable.New(opts.Source, "", opts.MaxSamples).WithAggregates(opts.Aggregates).WithUsage(opts.RecordUnread),
		origins:   origins,
		metrics:   newMetrics(opts.Registerer),
		log:       opts.Logger,
		created:   time.Now(),
		streams:   &streams{},

		remoteReads: work.NewFairSemaphore[series.Tenant](int64(opts.ReadConcurrency), nil),
	}
	a.parser = &boundedParser{Parser: opts.parser(), length: opts.MaxLength, nodes: opts.MaxNodes, refused: a.metrics.refused}
	registry := apiFeatures(opts)
	a.engine = engine.New(engineOptions(opts, a.parser, a.log, opts.Registerer, registry), opts.MaxConcurrency, engine.NewMetrics(opts.Registerer))
	a.engine.Columnar, a.engine.ParsedBytes = opts.Columnar, a.parser.parsedBytes
	if opts.Changes != nil && opts.ResultsBytes > 0 {
		a.engine.Results = engine.NewResults(opts.Changes, opts.ResultsBytes, opts.Registerer)
	}
	if opts.Peers != nil && opts.SplitMinSamples > 0 {
		a.engine.Splitter = engine.NewSplitter(opts.Peers, opts.Build.Version+" "+opts.Build.Revision, opts.SplitMinSamples)
	}
	a.v1 = a.upstream(registry)
	a.v1.ClearCodecs()
	a.v1.InstallCodec(codec{streams: a.streams})
	a.handler = a.routes()
	return a, nil
}

// Handler serves /api/v1/ and /federate. Whoever serves other paths below
// /api/v1/, such as write, registers them beside it. A remote-read request is a
// query too and is served here.
func (a *API) Handler() http.Handler { return a.handler }

// DropIdleResults removes the cached results that were last used before cutoff.
func (a *API) DropIdleResults(cutoff time.Time) {
	if a.engine.Results != nil {
		a.engine.Results.DropIdle(cutoff)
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
