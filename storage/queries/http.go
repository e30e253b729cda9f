package queries

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/internal/envelope"
	"herringbone/storage/series"
	"herringbone/storage/status"
	"herringbone/storage/usage"
)

// HTTP is the handlers of a Tracker and a Names.
type HTTP struct {
	Tracker *Tracker
	Names   *Names
	// Tenant reads from a request whose queries are shown. Its error is answered with
	// 400 if it wraps series.ErrInvalid and with 401 otherwise.
	Tenant func(*http.Request) (series.Tenant, error)
	// Viewer, if not nil, replaces Tenant for listing and cancelling queries.
	Viewer func(*http.Request) (Viewer, error)
	// Metrics are the names of all metrics of a tenant.
	Metrics func(context.Context, series.Tenant) ([]string, error)
	// Past calls fn with what a tenant has used on each day from one on, see series.Day.
	Past func(ctx context.Context, t series.Tenant, from int64, fn func(*usage.Day) error) error
}

// shown is a running query as JSON.
type shown struct {
	Tenant string `json:"tenant,omitempty"` // Set if it differs from the tenant of the request.

	ID    int64   `json:"id"`
	Kind  Kind    `json:"kind"`
	Query string  `json:"query"`
	Start float64 `json:"start,omitempty"` // Of range queries, as are End and Step, in seconds.
	End   float64 `json:"end,omitempty"`
	Step  float64 `json:"step,omitempty"`
	Source
	Began   float64 `json:"started"` // In seconds since 1970.
	Seconds float64 `json:"seconds"`
	Samples int64   `json:"samples"` // Read so far, by PromQL.
	Rows    int64   `json:"rows"`    // Returned so far, by SQL.
	Memory  int64   `json:"memory_bytes"`
	Percent *int64  `json:"percent,omitempty"` // Done, by SQL's estimate.
}

func (h *HTTP) viewer(r *http.Request) (Viewer, error) {
	if h.Viewer == nil {
		t, err := h.Tenant(r)
		return ViewerOf(t), err
	}
	return h.Viewer(r)
}

func (r *Running) shown(v Viewer, now time.Time) shown {
	return shown{
		Tenant: v.label(r.Tenants), ID: r.ID, Kind: r.Kind, Query: r.Text,
		Start: seconds(r.From), End: seconds(r.To), Step: seconds(r.Step),
		Source: r.Source,
		Began:  seconds(r.Began.UnixMilli()), Seconds: now.Sub(r.Began).Seconds(),
		Samples: r.Samples(), Rows: r.Rows(), Memory: r.memory.InUse(), Percent: r.Percent(),
	}
}

// Active answers GET /api/v1/status/active_queries.
func (h *HTTP) Active() http.Handler {
	return answer(h.viewer, func(r *http.Request, v Viewer) (any, error) {
		now, list := time.Now(), []shown{}
		for _, q := range h.Tracker.Active(v) {
			list = append(list, q.shown(v, now))
		}
		return map[string]any{"queries": list}, nil
	})
}

// Bounds of limit.
const (
	usualTop, usualNames = 20, 1000
	mostListed           = 100_000
)

// Top answers GET /api/v1/status/top_queries.
func (h *HTTP) Top() http.Handler {
	orders := []Order{bySeconds, byCount, byLongest, bySamples, byMemory}
	return answer(h.viewer, func(r *http.Request, v Viewer) (any, error) {
		by, window := orders[0], Window
		if text := r.FormValue("by"); text != "" {
			if by = Order(text); !slices.Contains(orders, by) {
				return nil, series.Errorf(series.ErrInvalid, `parameter "by" must be one of %v`, orders)
			}
		}
		if text := r.FormValue("window"); text != "" {
			d, err := model.ParseDuration(text)
			if err != nil || d <= 0 || time.Duration(d) > Window {
				return nil, series.Errorf(series.ErrInvalid, `parameter "window" must be a duration of at most %v`, model.Duration(Window))
			}
			window = time.Duration(d)
		}
		n, err := limit(r, "limit", usualTop)
		if err != nil {
			return nil, err
		}
		switch group := r.FormValue("group"); group {
		case "", "query":
			return h.Tracker.Top(v, by, window, n), nil
		case "source", "panel":
			return h.Tracker.TopSources(v, by, window, n, group == "panel"), nil
		}
		return nil, series.Errorf(series.ErrInvalid, `parameter "group" must be query, source or panel`)
	})
}

// Usage answers GET /api/v1/status/metric_names_stats.
func (h *HTTP) Usage() http.Handler {
	return answer(h.Tenant, func(r *http.Request, tenant series.Tenant) (any, error) {
		n, err := limit(r, "limit", usualNames)
		if err != nil {
			return nil, err
		}
		most, err := limit(r, "le", mostListed)
		if err != nil {
			return nil, err
		}
		order := r.FormValue("sort")
		byCost := order == "cost" && r.FormValue("days") != ""
		if !byCost && order != "" && order != "reads" {
			return nil, series.Errorf(series.ErrInvalid, `parameter "sort" must be reads, or cost together with "days"`)
		}
		metrics, err := h.Metrics(r.Context(), tenant)
		if err != nil {
			return nil, err
		}
		list, pruned := h.Names.Usage(tenant, metrics)
		since := h.Names.since.Unix()
		if r.FormValue("days") != "" {
			days, err := limit(r, "days", 0)
			if err != nil {
				return nil, err
			}
			if list, since, pruned, err = h.past(r.Context(), tenant, list, days); err != nil {
				return nil, err
			}
		}
		if r.FormValue("le") != "" {
			list = slices.DeleteFunc(list, func(u Usage) bool { return u.Reads > int64(most) })
		}
		if byCost {
			sortByCost(list)
		}
		return map[string]any{"since": since, "pruned": pruned, "not_counted": notCounted, "total": len(list), "metrics": list[:min(n, len(list))]}, nil
	})
}

// errNotRunning answers 404.
var errNotRunning = errors.New("no running query has this ID")

// Cancel answers POST /api/v1/admin/queries/{id}/cancel.
func (h *HTTP) Cancel() http.Handler {
	return answer(h.viewer, func(r *http.Request, v Viewer) (any, error) {
		id, err := strconv.ParseInt(r.PathValue("id"), 10, 64)
		if err != nil {
			return nil, series.Errorf(series.ErrInvalid, "query ID must be a number")
		}
		if !h.Tracker.Cancel(v, id) {
			return nil, errNotRunning
		}
		return map[string]any{"id": id}, nil
	})
}

func limit(r *http.Request, name string, usual int) (int, error) {
	text := r.FormValue(name)
	if text == "" {
		return usual, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n > mostListed {
		return 0, series.Errorf(series.ErrInvalid, "parameter %q must be a number no greater than %d", name, mostListed)
	}
	return n, nil
}

// answer sends what data returns for the request's tenant.
func answer[T any](tenantOf func(*http.Request) (T, error), data func(*http.Request, T) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tenant, err := tenantOf(r)
		if err != nil && !errors.Is(err, series.ErrInvalid) {
			envelope.Write(w, http.StatusUnauthorized, envelope.Failure("bad_data", err.Error()))
			return
		}
		var found any
		if err == nil {
			found, err = data(r, tenant)
		}
		if err == nil {
			envelope.Write(w, http.StatusOK, envelope.Success(found))
			return
		}
		code := http.StatusNotFound
		if !errors.Is(err, errNotRunning) {
			code = status.Prepare(w, err)
		}
		envelope.Write(w, code, envelope.Failure(status.Type(code), err.Error()))
	})
}
