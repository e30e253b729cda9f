package node

import (
	"net/http"

	"herringbone/adapter/access"
	"herringbone/storage/bucket/owner"
)

// identityStatus is the response of /api/v1/status/identity.
type identityStatus struct {
	access.Caller
	Store        string `json:"store"`
	MultiTenancy bool   `json:"multiTenancy"`
	AnyTenant    bool   `json:"anyTenant"`
	TokenMode    bool   `json:"tokenMode"`
	AdminAPI     bool   `json:"adminAPI"`
}

// serveIdentity tells a client which store and tenant its requests use, and what it may do. Imports, exports and the
// web UI call it before they start.
func (n *node) serveIdentity(w http.ResponseWriter, r *http.Request) {
	caller, err := access.CallerOf(r.Context())
	if err != nil {
		refuse(err).ServeHTTP(w, r)
		return
	}
	only, _ := access.Whose(r.Context()) // It fails only if CallerOf does.
	store, err := n.dir.Catalog.BucketNote(r.Context(), owner.IdentityNote)
	if err != nil {
		refuse(err).ServeHTTP(w, r)
		return
	}
	writeJSON(w, http.StatusOK, map[string]any{"status": "success", "data": identityStatus{
		Caller: caller, Store: store, MultiTenancy: n.routes.gate.Mode() != access.Off, AnyTenant: only == nil,
		TokenMode: access.InTokenMode(r.Context()), AdminAPI: n.routes.adminEnabled(r.Context()),
	}})
}
