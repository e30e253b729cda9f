package promql

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/aggregate"
	"herringbone/storage/limits"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// EachPoint evaluates a range query as part of another query, and calls each for every point. ctx must be admitted:
// a second admission would wait for the tenant's slot that the caller holds. Warnings are added to the series.Partial of ctx.
func (a *API) EachPoint(ctx context.Context, t series.Tenant, expr string, start, end time.Time, step time.Duration,
	each func(ls labels.Labels, t int64, v float64, h *histogram.FloatHistogram) error,
) error {
	if _, err := limits.Admitted(ctx, t); err != nil {
		return err
	}
	q, err := a.engine.NewRangeQuery(ctx, a.queryable, nil, expr, start, end, step)
	if err != nil {
		return classified(err)
	}
	defer q.Close()
	var res *prom.Result
	limits.QueryOf(ctx).Work(func() { res = q.Exec(ctx) })
	matrix, err := res.Matrix()
	if err != nil {
		return classified(err)
	}
	reportWarnings(ctx, res.Warnings)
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
	var storage prom.ErrStorage
	switch {
	case errors.As(err, &storage):
		return storage.Err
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
