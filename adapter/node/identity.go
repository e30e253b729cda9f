package node

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"

	"herringbone/adapter/access"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/series"
)

// identityStatus is the response of /api/v1/status/identity.
type identityStatus struct {
	access.Caller
	Store        string `json:"store"`
	MultiTenancy bool   `json:"multiTenancy"`
	AnyTenant    bool   `json:"anyTenant"`
	TokenMode    bool   `json:"tokenMode"`
	AdminAPI     bool   `json:"adminAPI"`
	// DeleteMarker changes when data of the tenant is deleted, so that an import does not resume after that.
	DeleteMarker string `json:"deleteMarker,omitempty"`
}

// serveIdentity tells a client which store and tenant its requests use, and what it may do. Imports, exports and the
// web UI call it before they start.
func (n *node) serveIdentity(w http.ResponseWriter, r *http.Request) {
	caller, err := access.CallerOf(r.Context())
	if err != nil {
		refuse(err).ServeHTTP(w, r)
		return
	}
	only, _ := access.TenantFilter(r.Context()) // It fails only if CallerOf does.
	store, err := n.dir.Catalog.BucketProperty(r.Context(), owner.IdentityProperty)
	marker := ""
	if err == nil && caller.Tenant != "" {
		marker, err = n.deleteMarker(r.Context(), caller.Tenant)
	}
	if err != nil {
		refuse(err).ServeHTTP(w, r)
		return
	}
	writeJSON(w, http.StatusOK, map[string]any{"status": "success", "data": identityStatus{
		Caller: caller, Store: store, MultiTenancy: n.routes.auth.Mode() != access.Off, AnyTenant: only == nil,
		TokenMode: access.InTokenMode(r.Context()), AdminAPI: n.routes.adminEnabled(r.Context()), DeleteMarker: marker,
	}})
}

// deleteMarker is a hash of the tenant's newest delete request. The request's ID would show when a previous owner of the
// name was deleted.
func (n *node) deleteMarker(ctx context.Context, t series.Tenant) (string, error) {
	newest, err := n.dir.Catalog.Receipts(ctx, t, 1)
	id := string(t)
	if len(newest) > 0 {
		id = newest[0].ID
	}
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(id))), err
}
