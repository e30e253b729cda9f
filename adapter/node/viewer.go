package node

import (
	"net/http"

	"herringbone/adapter/access"
	"herringbone/storage/queries"
)

// queryViewer returns the tenants whose queries a request may list and cancel. An operator who specifies no tenant sees
// the queries of all tenants.
func queryViewer(r *http.Request) (queries.Viewer, error) {
	tenants, err := access.TenantFilter(r.Context())
	if err != nil {
		return queries.Viewer{}, err
	}
	return queries.Viewer{Tenants: tenants, All: tenants == nil}, nil
}
