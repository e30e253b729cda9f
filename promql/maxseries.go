package promql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/prometheus/storage"

	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// The max_series parameter of delete_series protects series that appear between a client's preview and its delete. Series
// that are written during the request itself are not protected.

var (
	errNotDeleted = errors.New("nothing was deleted")
	errHidden     = errors.New("a waiting retention change hides older samples, whose series cannot be counted")
)

// parseMaxSeries returns -1 if the parameter is absent. An empty value is an error, because its sender expects a limit.
func parseMaxSeries(r *http.Request) (int, error) {
	if !r.Form.Has("max_series") {
		return -1, nil
	}
	text := r.Form.Get("max_series")
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("invalid parameter %q: %.100q is not a non-negative integer", "max_series", text)
	}
	return n, nil
}

// checkMaxSeries returns an error unless the selectors are known to match at most d.maxSeries series together. It counts
// as /api/v1/series does, under the same limits.
func (a *API) checkMaxSeries(r *http.Request, tenants series.TenantSet, filter restrict.Filter, d deletion) (err error) {
	if a.opts.CannotCount != nil {
		return a.opts.CannotCount
	}
	if err := a.checkNothingHidden(tenants[0], d); err != nil { // And again afterwards, because a change can begin or end meanwhile.
		return err
	}
	admitter := limits.Admitter{Limits: a.opts.Limits, Memory: a.opts.Memory, Tracker: a.opts.Tracker}
	lookup := limits.Request{Tenants: tenants, Filter: filter, Kind: queries.Lookup, Text: readText(r, queries.Lookup), MaxWait: a.opts.Timeout}
	_, admitted, err := admitter.Admit(r.Context(), lookup)
	if err != nil {
		return err
	}
	var count int
	var warnings []string
	defer func() { admitted.End(admitted.Err()) }()
	err = admitted.Run(func(ctx context.Context) (err error) {
		admitted.Work(func() { count, warnings, err = a.countSeries(ctx, d) })
		return limits.WrapTimeout(ctx, err)
	})
	switch {
	case err != nil:
		return err
	case count > d.maxSeries:
		return fmt.Errorf("%w, because the number of matching series exceeds max_series=%d", errNotDeleted, d.maxSeries)
	case len(warnings) > 0:
		return fmt.Errorf("%w, because the count for max_series may be incomplete: %s", errNotDeleted, warnings[0])
	}
	return a.checkNothingHidden(tenants[0], d)
}

// checkNothingHidden rejects a range in which a waiting retention change hides samples. The count omits their series, but the
// delete would cover them, and undoing the change would not bring them back.
func (a *API) checkNothingHidden(t series.Tenant, d deletion) error {
	if a.opts.HiddenUntil == nil {
		return nil
	}
	maxT, found := a.opts.HiddenUntil(t)
	if !found || d.minT > maxT {
		return nil
	}
	start := time.UnixMilli(maxT).Truncate(time.Hour).Add(time.Hour).UTC()
	return fmt.Errorf("%w, because %w: start the range at %s or later, or first apply or undo that change",
		errNotDeleted, errHidden, start.Format(time.RFC3339))
}

// countSeries stops counting above d.maxSeries.
func (a *API) countSeries(ctx context.Context, d deletion) (count int, warnings []string, err error) {
	querier, err := a.queryable.Querier(d.minT, d.maxT)
	if err != nil {
		return 0, nil, err
	}
	var sets []storage.SeriesSet
	for _, matchers := range d.selectors {
		hints := &storage.SelectHints{Start: d.minT, End: d.maxT, Func: "series"}
		sets = append(sets, querier.Select(ctx, len(d.selectors) > 1, hints, matchers...)) // Merging requires sorted sets.
	}
	merged := storage.NewMergeSeriesSet(sets, 0, storage.ChainedSeriesMerge)
	for count <= d.maxSeries && ctx.Err() == nil && merged.Next() {
		count++
	}
	annotated, _ := merged.Warnings().AsStrings("", 0, 0)
	return count, slices.Concat(annotated, series.PartialOf(ctx).Warnings()), cmp.Or(merged.Err(), ctx.Err(), querier.Close())
}

// respondUncounted responds with an error of checkMaxSeries.
func (a *API) respondUncounted(w http.ResponseWriter, r *http.Request, err error) {
	switch {
	case errors.Is(err, errHidden): // Unlike a conflict, this is not solved by a new preview.
		a.respondError(w, r, http.StatusBadRequest, badData, err)
	case errors.Is(err, errNotDeleted):
		a.respondError(w, r, http.StatusConflict, "conflict", err)
	default:
		a.respondSourceError(w, r, fmt.Errorf("count series for max_series: %w", err))
	}
}
