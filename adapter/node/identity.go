package node

import (
	"net/http"

	"herringbone/adapter/access"
	"herringbone/storage/bucket/owner"
)

// serveIdentity tells a client which store and tenant its requests use. Imports and exports ask before they start.
func (n *node) serveIdentity(w http.ResponseWriter, r *http.Request) {
	tenant, err := access.Several(r)
	if err != nil {
		refuse(err).ServeHTTP(w, r)
		return
	}
	only, _ := access.Whose(r.Context()) // It fails only if Several does.
	store, err := n.dir.Catalog.BucketNote(r.Context(), owner.IdentityNote)
	if err != nil {
		refuse(err).ServeHTTP(w, r)
		return
	}
	writeJSON(w, http.StatusOK, map[string]any{"status": "success", "data": map[string]any{
		"store": store, "tenant": tenant, "multiTenancy": n.routes.gate.Mode() != access.Off, "anyTenant": only == nil,
	}})
}
