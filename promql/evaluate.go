package promql

import (
	"context"
	"net/http"
	"strings"
	"time"

	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/promql/engine"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Parser returns a parser with the features and limits that apply to queries.
func (o Options) Parser() parser.Parser {
	return &boundedParser{Parser: o.parser(), length: o.MaxLength, nodes: o.MaxNodes, refused: newMetrics(nil).refused}
}

// Evaluate runs a query without HTTP, under the same admission control and limits as a request. It is an instant query at
// start if step is 0. The result is only valid until use returns. A result that may be incomplete is a series.ErrNotReady.
func (a *API) Evaluate(ctx context.Context, t series.Tenant, expr string, start, end time.Time, step time.Duration, use func(parser.Value, annotations.Annotations) error) error {
	return Restricted{API: a}.Evaluate(ctx, t, expr, start, end, step, use)
}

// Restricted evaluates queries for a caller who may read only the series that Filter allows.
type Restricted struct {
	API    *API
	Filter restrict.Filter
}

// Evaluate is like API.Evaluate.
func (r Restricted) Evaluate(ctx context.Context, t series.Tenant, expr string, start, end time.Time, step time.Duration, use func(parser.Value, annotations.Annotations) error) error {
	a := r.API
	ctx, cancel := context.WithTimeout(ctx, a.opts.Timeout) // For all attempts together.
	defer cancel()
	admitter := limits.Admitter{Limits: a.opts.Limits, Memory: a.opts.Memory, Tracker: a.opts.Tracker}
	_, admitted, err := admitter.Admit(ctx, limits.Request{Tenants: series.NewTenantSet(t), Filter: r.Filter, Kind: queries.PromQL, Text: expr, MaxWait: a.opts.Timeout})
	if err != nil {
		return err
	}
	defer admitted.End(nil)
	return admitted.Run(func(ctx context.Context) error {
		return a.evaluateOnce(series.WithLack(ctx), expr, start, end, step, use)
	})
}

// evaluateOnce is one attempt of Evaluate.
func (a *API) evaluateOnce(ctx context.Context, expr string, start, end time.Time, step time.Duration, use func(parser.Value, annotations.Annotations) error) error {
	admitted := limits.QueryOf(ctx)
	parsed := a.parser.parsedBytes(expr)
	if step > 0 {
		parsed *= rangeParses
	}
	err := reserveParsed(ctx, parsed)
	if err != nil {
		return err
	}
	uncached := a.engine.With(engine.QueryOptions{NoCache: true})
	var q prom.Query
	if step == 0 {
		q, err = uncached.NewInstantQuery(ctx, a.queryable, nil, expr, start)
	} else {
		q, err = uncached.NewRangeQuery(ctx, a.queryable, nil, expr, start, end, step)
	}
	if err != nil {
		return err
	}
	defer q.Close()
	var res *prom.Result
	admitted.Work(func() { res = q.Exec(ctx) })
	if res.Err != nil || !admitted.Memory().Respond() {
		return res.Err
	}
	if lack := series.PartialOf(ctx).Lack(); len(lack) > 0 {
		return series.Errorf(series.ErrNotReady, "the result may be incomplete: %s", strings.Join(lack, "; "))
	}
	return use(res.Value, res.Warnings)
}

// serveBuildInfo adds the feature flag from which Grafana learns that it can edit rules.
func (a *API) serveBuildInfo(w http.ResponseWriter, r *http.Request) {
	a.respond(w, r, struct {
		*apiv1.PrometheusVersion
		Features map[string]string `json:"features"`
	}{a.buildInfo(), map[string]string{"ruler_config_api": "true"}})
}
