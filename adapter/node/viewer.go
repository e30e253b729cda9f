package node

import (
	"net/http"

	"herringbone/adapter/access"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// queryViewer returns the tenants whose queries a request may list and cancel. An operator who specifies no tenant sees
// the queries of all tenants.
func queryViewer(r *http.Request) (series.Tenant, error) {
	tenants, err := access.TenantFilter(r.Context())
	if err != nil {
		return "", err
	}
	if tenants == nil {
		return queries.AllTenants, nil
	}
	return series.NewTenantSet(tenants...).Join(), nil
}
