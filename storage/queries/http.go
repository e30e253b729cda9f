package queries

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"

	"herringbone/internal/envelope"
	"herringbone/storage/series"
	"herringbone/storage/status"
	"herringbone/storage/usage"
)

// HTTP serves the usage of metrics.
type HTTP struct {
	Names *Names
	// Tenant reads from a request whose metrics are shown. Its error is answered with
	// 400 if it wraps series.ErrInvalid and with 401 otherwise.
	Tenant func(*http.Request) (series.Tenant, error)
	// Metrics are the names of all metrics of a tenant.
	Metrics func(context.Context, series.Tenant) ([]string, error)
	// Past calls fn with what a tenant has used on each day from one on, see series.Day.
	Past func(ctx context.Context, t series.Tenant, from int64, fn func(*usage.Day) error) error
}

// Bounds of limit.
const (
	usualTop, usualNames = 20, 1000
	mostListed           = 100_000
)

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
func answer(tenantOf func(*http.Request) (series.Tenant, error), data func(*http.Request, series.Tenant) (any, error)) http.Handler {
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
		code := status.Prepare(w, err)
		envelope.Write(w, code, envelope.Failure(status.Type(code), err.Error()))
	})
}
