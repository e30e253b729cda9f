package sql

import (
	"context"

	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

func errTenantWide(what string) error {
	return series.Errorf(ErrForbidden, "%s describes the whole tenant, so it is not available when access is restricted by label", what)
}

// filterOf returns the series that a request may access.
func (e *Engine) filterOf(ctx context.Context, r *Request) (f restrict.Filter, err error) {
	if e.opts.Filter != nil {
		if f, err = e.opts.Filter(ctx); err != nil {
			return f, err
		}
	}
	return f.And(r.Filter)
}
