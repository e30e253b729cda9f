package promql

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"

	"github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/rules"
	"github.com/prometheus/prometheus/scrape"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/util/features"
	"github.com/prometheus/prometheus/util/notifications"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/promql/queryable"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// upstream is Prometheus' own API over our engine and storage.
func (a *API) upstream(registry features.Collector) *apiv1.API {
	const (
		searchOff, searchLimit = false, 0
		agent, costOff         = false, false
		writeOff, otlpOff      = false, false
		noDefaultTimeRange     = 0
	)
	return apiv1.NewAPI(
		upstreamEngine{a.engine},
		a.queryable,
		nil,
		queryable.NewExemplars(a.opts.Exemplars),
		noScrapePools, noTargets, noAlertmanagers,
		emptyConfig,
		a.opts.Flags,
		apiv1.GlobalURLOptions{},
		a.readyFunc,
		nothing{}, // The TSDB. Handlers of ours delete.
		"",        // Directory of snapshots; that route is ours.
		a.opts.Delete != nil,
		searchOff, searchLimit,
		a.log,
		noRules,
		a.opts.ReadSampleLimit, a.opts.ReadConcurrency, a.opts.ReadFrameBytes,
		agent,
		a.origins,
		a.runtimeInfo,
		a.buildInfo(),
		noNotifications, noSubscription,
		a.opts.Gatherer, a.opts.Registerer,
		nil,
		writeOff, nil,
		otlpOff, false, false,
		a.opts.LookbackDelta,
		a.opts.has("type-and-unit-labels"),
		false,
		statusCode,
		registry,
		apiv1.OpenAPIOptions{IncludePaths: []string{"none"}}, // See serveOpenAPI.
		a.parser,
		costOff, a.opts.Timeout,
		noDefaultTimeRange,
	)
}

// serveOpenAPI describes the API. web/api/v1 would write that at its start, which then takes
// twice as long.
func (a *API) serveOpenAPI() http.HandlerFunc {
	builder := sync.OnceValue(func() *apiv1.OpenAPIBuilder {
		return apiv1.NewOpenAPIBuilder(apiv1.OpenAPIOptions{IncludePaths: openAPIPaths, ExternalURL: a.opts.ExternalURL, Version: a.opts.Build.Version}, a.log)
	})
	return func(w http.ResponseWriter, r *http.Request) {
		builder().ServeOpenAPI(ownOpenAPIInfo{w, a.opts.Build.Version}, r)
	}
}

// nothing tells web/api/v1 that nothing is scraped. It has no rules either: see Options.Rules.
type nothing struct{}

func (nothing) ScrapePools() []string                      { return []string{} }
func (nothing) TargetsActive() map[string][]*scrape.Target { return map[string][]*scrape.Target{} }
func (nothing) TargetsDropped() map[string][]*scrape.Target {
	return map[string][]*scrape.Target{}
}
func (nothing) TargetsDroppedCounts() map[string]int { return map[string]int{} }
func (nothing) Alertmanagers() []*url.URL            { return nil }
func (nothing) DroppedAlertmanagers() []*url.URL     { return nil }
func (nothing) RuleGroups() []*rules.Group           { return nil }
func (nothing) AlertingRules() []*rules.AlertingRule { return nil }
func (nothing) CleanTombstones() error               { return errors.ErrUnsupported }
func (nothing) Delete(context.Context, int64, int64, ...*labels.Matcher) error {
	return errors.ErrUnsupported
}
func (nothing) Snapshot(string, bool) error            { return errors.ErrUnsupported }
func (nothing) Stats(string, int) (*tsdb.Stats, error) { return nil, errors.ErrUnsupported }
func (nothing) BlockMetas() ([]tsdb.BlockMeta, error)  { return []tsdb.BlockMeta{}, nil }
func (nothing) WALReplayStatus() (tsdb.WALReplayStatus, error) {
	return tsdb.WALReplayStatus{}, nil
}
func (nothing) ScrapePoolConfig(pool string) (*config.ScrapeConfig, error) {
	return nil, fmt.Errorf("scrape pool %q not found", pool)
}

func noScrapePools(context.Context) apiv1.ScrapePoolsRetriever          { return nothing{} }
func noTargets(context.Context) apiv1.TargetRetriever                   { return nothing{} }
func noAlertmanagers(context.Context) apiv1.AlertmanagerRetriever       { return nothing{} }
func noRules(context.Context) apiv1.RulesRetriever                      { return nothing{} }
func emptyConfig() config.Config                                        { return config.Config{} }
func noNotifications() []notifications.Notification                     { return []notifications.Notification{} }
func noSubscription() (<-chan notifications.Notification, func(), bool) { return nil, nil, false }

// statusCode replaces the HTTP status that web/api/v1 would choose. A few of its endpoints
// report every error as one of execution, and it answers 500 to errors that a retry may
// cure. N stands for its unexported type of error kinds.
func statusCode[N ~int](kind N, err error) (code int, replace bool) {
	var ours queryable.StorageError
	var timeout prom.ErrQueryTimeout
	switch {
	case tooLarge(err):
		return http.StatusUnprocessableEntity, true
	case errors.Is(err, tsdb.ErrNotReady):
		return http.StatusServiceUnavailable, true
	case int(kind) == int(apiv1.ErrorUnavailable): // Any other: a part of the API that is switched off.
		return http.StatusNotFound, true
	case errors.Is(err, series.ErrLimit):
		return http.StatusTooManyRequests, true
	case errors.As(err, &timeout):
		return http.StatusServiceUnavailable, true
	case int(kind) == int(apiv1.ErrorExec) && errors.As(err, &ours):
		return http.StatusInternalServerError, true
	case int(kind) == int(apiv1.ErrorInternal) && errors.Is(err, series.ErrInvalid):
		return http.StatusBadRequest, true
	}
	return 0, false
}

func tooLarge(err error) bool { return errors.As(err, new(*budget.TooLargeError)) }

// abortBroken cuts the connection when a handler reports an error after it has
// begun its answer: a client of the streamed remote-read could otherwise take
// what it got for all. If the answer has not begun, an error that is no fault of the
// store gets a status of its own, see queryable.StatusKey: web/api/v1 would answer 500.
func abortBroken(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, release := bufferResponse(w)
		defer release()
		own := &begunWriter{ResponseWriter: w, body: body, ctx: r.Context()}
		next.ServeHTTP(own, r.WithContext(context.WithValue(r.Context(), queryable.StatusKey{}, &own.status)))
		if err := body.Flush(); err != nil {
			panic(http.ErrAbortHandler)
		}
	})
}

type begunWriter struct {
	http.ResponseWriter
	body   *bufio.Writer
	begun  bool
	status atomic.Int32    // See queryable.StatusKey; 0: none.
	ctx    context.Context // Of the admitted request.

	replaced bool // The handler's error was replaced by the reason that the query ended.
}

func (w *begunWriter) Write(b []byte) (int, error) {
	if w.replaced {
		return len(b), nil
	}
	w.begun = true
	return w.body.Write(b)
}

func (w *begunWriter) WriteHeader(code int) {
	if w.begun && code >= http.StatusBadRequest {
		panic(http.ErrAbortHandler)
	}
	if code == http.StatusInternalServerError {
		err := limits.QueryOf(w.ctx).Err()
		if err == nil {
			err = limits.WrapTimeout(w.ctx, w.ctx.Err())
		}
		if err != nil {
			w.begun, w.replaced = true, true
			http.Error(w.ResponseWriter, err.Error(), sourceStatus(err))
			return
		}
		code = cmp.Or(int(w.status.Load()), code)
	}
	w.begun = true
	w.ResponseWriter.WriteHeader(code)
}

func (w *begunWriter) Flush() {
	if w.body.Flush() != nil { // The buffer keeps the error.
		return
	}
	if f, ok := w.ResponseWriter.(http.Flusher); ok {
		f.Flush()
	}
}

func (w *begunWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
