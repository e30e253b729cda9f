package promql

import (
	"context"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// withAdmission passes each read through admission control, and holds its slots and memory until the response has been
// sent. Other requests only have the memory reservation of boundBody: admittedSource does not let them read.
func (a *API) withAdmission(next http.Handler) http.Handler {
	admitter := limits.Admitter{Limits: a.opts.Limits, Memory: a.opts.Memory, Tracker: a.opts.Tracker}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response := &retryWriter{ResponseWriter: w}
		w = response
		kind, isRead := readKind(r.URL.Path)
		if !isRead || onlyParses(r) || r.Method == http.MethodOptions { // A CORS preflight has no tenant.
			next.ServeHTTP(w, r)
			return
		}
		memory := budget.ReservationOf(r.Context())
		if err := memory.HoldRequest(filterBytes(r.Form)); err != nil {
			a.respondLimit(w, r, err)
			return
		}
		tenants, filter, err := a.scopeOf(r)
		if err != nil {
			a.respondTenantError(w, r, err)
			return
		}
		timeout, valid := a.timeoutOf(r, kind)
		queued := time.Now()
		request := limits.Request{Tenants: tenants, Filter: filter, Kind: kind, Text: readText(r, kind), MaxWait: timeout, Memory: memory}
		if kind != queries.PromQL { // Its text is a copy of the parameters.
			request.Bytes = int64(len(request.Text))
		}
		ctx, admitted, err := admitter.Admit(r.Context(), request)
		if err != nil {
			a.respondLimit(w, r, err)
			return
		}
		defer func() { admitted.End(readFailure(admitted, response.status)) }()
		if kind == queries.RemoteRead { // Prometheus' own queue comes after the first reservation, where it could deadlock.
			if err := a.remoteReads.Acquire(ctx, tenants[0], 1); err != nil {
				a.respondUnserved(w, r, limits.WrapTimeout(ctx, err))
				return
			}
			defer a.remoteReads.Release(tenants[0], 1)
		}
		parsed, header := a.parsedBytes(r, kind), maps.Clone(w.Header())
		err = admitted.Run(func(ctx context.Context) error {
			if err := reserveParsed(ctx, parsed); err != nil {
				return limits.WrapTimeout(ctx, err)
			}
			if waited := time.Since(queued); kind == queries.PromQL && valid && waited >= time.Millisecond {
				// The evaluation gets the rest of the timeout. A deadline on ctx would also cut off the response.
				r.Form.Set("timeout", strconv.FormatFloat(max(timeout-waited, 0).Seconds(), 'f', -1, 64))
			}
			admitted.Work(func() { serveAttempt(next, w, r.WithContext(ctx), header) })
			return nil
		})
		if err != nil {
			a.respondUnserved(w, r, err)
		}
	})
}

// reserveParsed reserves the memory of a parsed query. If that alone is too much, the usual advice would not help.
func reserveParsed(ctx context.Context, bytes int64) error {
	err := budget.Reserve(ctx, bytes)
	if tooLarge(err) {
		return fmt.Errorf("the expression is too large to parse, so use fewer or shorter regular expressions: %w", err)
	}
	return err
}

// rangeParses is how many syntax trees the engine keeps for a range query.
const rangeParses = 2

// parsedBytes returns the memory that the handler of a read needs for its parsed parameters.
func (a *API) parsedBytes(r *http.Request, kind queries.Kind) int64 {
	switch body, isRemoteRead := r.Body.(*remoteReadBody); {
	case isRemoteRead:
		return body.parsedBytes
	case kind != queries.PromQL:
		return a.parser.parsedBytes(selectorsOf(r)...)
	case strings.HasSuffix(r.URL.Path, "/query"):
		return a.parser.parsedBytes(r.Form.Get("query"))
	}
	return rangeParses * a.parser.parsedBytes(r.Form.Get("query"))
}

func selectorsOf(r *http.Request) []string {
	return slices.Concat(r.Form["match[]"], r.Form["selector"], r.Form["query"])
}

// readText returns the expression of a PromQL query, or the path and the selectors of another read.
func readText(r *http.Request, kind queries.Kind) string {
	if kind == queries.PromQL {
		return r.Form.Get("query")
	}
	return strings.Join(append([]string{r.URL.Path}, selectorsOf(r)...), " ")
}

var errUnprocessable = series.Errorf(series.ErrLimit, "the request failed with HTTP 422")

// readFailure returns the limit or outage that ended a read, or nil. Prometheus' handlers do not return their errors, so a limit that
// admission does not enforce shows only in the status.
func readFailure(admitted *limits.Query, status int) error {
	err := admitted.Err()
	if err == nil && status == http.StatusUnprocessableEntity {
		return errUnprocessable
	}
	return err
}

// scopeOf returns what a request may access. Its form must have been parsed. The body is applied separately from the URL,
// so that a client cannot add alternatives to the extra_filters[] of a proxy.
func (a *API) scopeOf(r *http.Request) (series.TenantSet, restrict.Filter, error) {
	tenants, filter, err := a.opts.Scope(r)
	if err == nil {
		filter, err = NarrowFilter(filter, r.PostForm)
	}
	return tenants, filter, err
}

// timeoutOf returns how long a read may wait for a query slot or for memory, or 0 for no limit. valid is false if the handler will reject
// the timeout parameter.
func (a *API) timeoutOf(r *http.Request, kind queries.Kind) (timeout time.Duration, valid bool) {
	if kind == queries.Export { // Node-wide query defaults do not apply.
		return 0, true
	}
	text := r.Form.Get("timeout")
	if kind != queries.PromQL || text == "" {
		return a.opts.Timeout, true
	}
	timeout, valid = parseDuration(text)
	if !valid {
		return a.opts.Timeout, false
	}
	return max(min(timeout, a.opts.Timeout), 1), true
}

// parseDuration reads seconds or a duration, as web/api/v1 does.
func parseDuration(text string) (_ time.Duration, valid bool) {
	seconds, err := strconv.ParseFloat(text, 64)
	if err != nil {
		d, err := model.ParseDuration(text)
		return time.Duration(d), err == nil
	}
	nanos := seconds * float64(time.Second)
	return time.Duration(nanos), math.Abs(nanos) < math.MaxInt64 // Nor NaN.
}

// readKind reports whether a request for path reads stored data, and the kind under which it is listed.
func readKind(path string) (kind queries.Kind, isRead bool) {
	path = strings.TrimPrefix(path, "/api/v1")
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch first {
	case "query", "query_range", "explain", "subexpressions":
		return queries.PromQL, true
	case "read":
		return queries.RemoteRead, true
	case "export":
		return queries.Export, true
	case "federate":
		return queries.Federation, true
	case "series", "labels", "label", "query_exemplars", "metadata", "search":
		return queries.Lookup, true
	case "cardinality":
		return queries.Cardinality, true
	case "status":
		return queries.Cardinality, path == "/status/tsdb"
	}
	return "", false
}

// requireAdmission puts admittedSource and the label filter in front of every source of stored data.
func (o *Options) requireAdmission() {
	s := &admittedSource{restrict.Source{Filter: limits.FilterOf, Series: o.Source, Aggregates: o.Aggregates, Exemplars: o.Exemplars, Metadatas: o.Metadata}}
	o.Source = s
	if o.Aggregates != nil {
		o.Aggregates = s
	}
	if o.Exemplars != nil {
		o.Exemplars = s
	}
	if o.Metadata != nil {
		o.Metadata = s
	}
}

// admittedSource fails every read that was not admitted for its tenant, so a handler cannot run without limits by
// accident. It also applies the limits to results that are returned whole. Sets are counted by the code that iterates them.
type admittedSource struct{ source restrict.Source }

// ifAdmitted calls read if ctx belongs to a query that was admitted for t.
func ifAdmitted[T any](ctx context.Context, t series.Tenant, read func(*limits.Query) (T, error)) (result T, err error) {
	admitted, err := limits.Admitted(ctx, t)
	if err != nil {
		return result, err
	}
	result, err = read(admitted)
	return result, limits.WrapTimeout(ctx, err)
}

func (s *admittedSource) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	return ifAdmitted(ctx, t, func(*limits.Query) (series.Set, error) { return s.source.Select(ctx, t, q) })
}

func (s *admittedSource) SelectAggregates(ctx context.Context, t series.Tenant, q aggregate.Query) (aggregate.Set, error) {
	return ifAdmitted(ctx, t, func(*limits.Query) (aggregate.Set, error) { return s.source.SelectAggregates(ctx, t, q) })
}

func (s *admittedSource) Resolutions(ctx context.Context, t series.Tenant, q series.Query) ([]aggregate.Resolution, error) {
	return ifAdmitted(ctx, t, func(*limits.Query) ([]aggregate.Resolution, error) { return s.source.Resolutions(ctx, t, q) })
}

func (s *admittedSource) LabelNames(ctx context.Context, t series.Tenant, q series.Query) ([]string, error) {
	return ifAdmitted(ctx, t, func(admitted *limits.Query) ([]string, error) {
		if err := admitted.CheckSelection(q); err != nil {
			return nil, err
		}
		return s.source.LabelNames(ctx, t, q)
	})
}

func (s *admittedSource) LabelValues(ctx context.Context, t series.Tenant, name string, q series.Query) ([]string, error) {
	return ifAdmitted(ctx, t, func(admitted *limits.Query) ([]string, error) {
		if err := admitted.CheckSelection(q); err != nil {
			return nil, err
		}
		return s.source.LabelValues(ctx, t, name, q)
	})
}

func (s *admittedSource) SelectExemplars(ctx context.Context, t series.Tenant, minT, maxT int64, sets ...[]*labels.Matcher) ([]series.ExemplarSeries, error) {
	return ifAdmitted(ctx, t, func(admitted *limits.Query) ([]series.ExemplarSeries, error) {
		if err := admitted.CheckSelection(series.Query{MinT: minT, MaxT: maxT}); err != nil {
			return nil, err
		}
		found, err := s.source.SelectExemplars(ctx, t, minT, maxT, sets...)
		if err != nil {
			return nil, err
		}
		return found, admitted.AddSeries(len(found))
	})
}

func (s *admittedSource) Metadata(ctx context.Context, t series.Tenant, metric string, limit int) ([]series.Metadata, error) {
	return ifAdmitted(ctx, t, func(*limits.Query) ([]series.Metadata, error) {
		return s.source.Metadata(ctx, t, metric, limit)
	})
}
