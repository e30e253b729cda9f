package promql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/aggregate"
	"herringbone/storage/limits"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// PointFunc receives one point of a result. h is nil unless the point is a native histogram.
type PointFunc func(ls labels.Labels, t int64, v float64, h *histogram.FloatHistogram) error

// EachPoint evaluates a range query as part of another query, and calls each for every point. ctx must be admitted:
// a second admission would wait for the tenant's slot that the caller holds. Warnings are added to the series.Partial of ctx.
//
// periods has the length of the period that ends at each step, the first of which is at start. It must not be empty.
// monthly says that they follow calendar months, so a fixed window is suspect even if these periods happen to be equal.
func (a *API) EachPoint(ctx context.Context, t series.Tenant, expr string, start, end time.Time, periods []time.Duration, monthly bool,
	each PointFunc,
) error {
	admitted, err := limits.Admitted(ctx, t)
	if err != nil {
		return err
	}
	// The tenant's limits apply as if all runs were one query.
	if err := admitted.CheckRange(end.Sub(start)); err != nil {
		return err
	}
	forgetSeries := admitted.SeriesCheckpoint()
	parsed := rangeParses * a.parser.parsedBytes(expr)
	if err := reserveParsed(ctx, parsed); err != nil {
		return err
	}
	defer admitted.Memory().Shrink(parsed)

	runs := splitIntoRuns(start, periods)
	if monthly || len(runs) > 1 {
		a.warnAboutFixedWindow(ctx, expr, start, end, periods[0])
	}
	var warnings annotations.Annotations
	for _, r := range runs {
		forgetSeries()
		q, err := a.engine.NewRangeQuery(ctx, a.queryable, nil, bindRange(expr, start, end, r.period), r.start, r.end, r.period)
		if err != nil {
			return classified(err)
		}
		if err := execRun(ctx, q, &warnings, each); err != nil {
			return err
		}
	}
	reportWarnings(ctx, warnings)
	return nil
}

// EachSeries calls each for every series that /api/v1/series returns for a selector, as part of another query. ctx must be
// admitted, as for EachPoint. It selects in the same way as that API, so the same restrictions, limits and warnings apply, and
// the query's reservation covers the labels.
func (a *API) EachSeries(ctx context.Context, t series.Tenant, selector string, start, end time.Time, each func(labels.Labels)) error {
	admitted, err := limits.Admitted(ctx, t)
	if err != nil {
		return err
	}
	if err := reserveParsed(ctx, a.parser.parsedBytes(selector)); err != nil {
		return err
	}
	matchers, err := a.parser.ParseMetricSelector(selector)
	if err != nil {
		return classified(err)
	}
	if !slices.ContainsFunc(matchers, func(m *labels.Matcher) bool { return !m.Matches("") }) {
		return series.Errorf(series.ErrInvalid, `the selector must contain at least one non-empty matcher; use {__name__!=""} for all series`)
	}
	hints := &storage.SelectHints{Start: start.UnixMilli(), End: end.UnixMilli(), Func: "series"}
	querier, err := a.queryable.Querier(hints.Start, hints.End)
	if err != nil {
		return classified(err)
	}
	admitted.Work(func() {
		set := querier.Select(ctx, false, hints, matchers...)
		for ctx.Err() == nil && set.Next() {
			each(set.At().Labels())
		}
		err = cmp.Or(set.Err(), ctx.Err())
	})
	if err = cmp.Or(err, querier.Close()); err != nil {
		return classified(err)
	}
	return nil
}

// warnAboutFixedWindow warns about a long window that stays the same when the period changes. It evaluates nothing.
func (a *API) warnAboutFixedWindow(ctx context.Context, expr string, start, end time.Time, period time.Duration) {
	windows := func(step time.Duration) []time.Duration {
		q, err := a.engine.NewRangeQuery(ctx, a.queryable, nil, bindRange(expr, start, end, step), start, start, step)
		if err != nil {
			return nil // The evaluation reports an invalid expression.
		}
		defer q.Close()
		return movingWindows(q.Statement())
	}
	if fixed := longFixedWindow(windows(period), windows(period+24*time.Hour)); fixed > 0 {
		series.PartialOf(ctx).Lacks(fmt.Sprintf("calendar periods differ in length, but the window [%s] is fixed; "+
			"use [step()] to cover each period exactly", model.Duration(fixed)))
	}
}

// execRun evaluates and closes q.
func execRun(ctx context.Context, q prom.Query, warnings *annotations.Annotations, each PointFunc) error {
	defer q.Close()
	admitted := limits.QueryOf(ctx)
	memory := admitted.Memory()
	before := memory.Held()
	var res *prom.Result
	admitted.Work(func() { res = q.Exec(ctx) })
	matrix, err := res.Matrix()
	if err != nil {
		return classified(err)
	}
	warnings.Merge(res.Warnings)
	defer memory.Shrink(memory.Held() - before) // The result. The caller's rows stay.
	for _, s := range matrix {
		for _, p := range s.Floats {
			if err := each(s.Metric, p.T, p.F, nil); err != nil {
				return err
			}
		}
		for _, p := range s.Histograms {
			if err := each(s.Metric, p.T, 0, p.H); err != nil {
				return err
			}
		}
	}
	return nil
}

// reportWarnings passes on a few warnings of each kind, because they may become HTTP headers.
func reportWarnings(ctx context.Context, warnings annotations.Annotations) {
	const most = 3
	partial, reported := series.PartialOf(ctx), map[bool]int{}
	known := partial.Lack()
	for text, w := range warnings {
		approximate := errors.Is(w, aggregate.ErrApproximate)
		repeated := slices.ContainsFunc(known, func(lack string) bool { return strings.Contains(text, lack) })
		if !errors.Is(w, annotations.PromQLInfo) && !repeated && reported[approximate] < most {
			reported[approximate]++
			partial.Lacks(fmt.Sprintf("%.500s", w))
		}
	}
}

// classified gives an error of the engine one of the classes of package series.
func classified(err error) error {
	var stored prom.ErrStorage
	switch {
	case errors.As(err, &stored):
		return stored.Err
	case errors.As(err, new(prom.ErrQueryTimeout)):
		return fmt.Errorf("%w: %w", err, context.DeadlineExceeded)
	case errors.As(err, new(prom.ErrQueryCanceled)):
		return fmt.Errorf("%w: %w", err, context.Canceled)
	case errors.As(err, new(prom.ErrTooManySamples)):
		return series.Errorf(series.ErrLimit, "%w", err)
	}
	if code, _ := status.Of(err); code != http.StatusInternalServerError || errors.Is(err, series.ErrCorrupt) {
		return err
	}
	return series.Errorf(series.ErrInvalid, "%w", err)
}
