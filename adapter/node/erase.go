package node

import (
	"context"
	"slices"

	"herringbone/adapter/access"
	"herringbone/remote/election"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// eraseTenant removes a tenant's durable state, after its requests have ended on all nodes. It can be repeated.
// Per-tenant state in the catalog belongs here, and state in a node's memory belongs in forgetTenant.
func (n *node) eraseTenant(ctx context.Context, t series.Tenant) (request string, err error) {
	if err := n.rules.DeleteTenant(ctx, t); err != nil { // First, because rules write samples.
		return "", err
	}
	for _, prefix := range election.Prefixes(t) {
		if err := n.dir.Catalog.ForgetElections(ctx, prefix); err != nil {
			return "", err
		}
	}
	n.forgetTenant(t)
	if request, err = n.store.EraseTenant(ctx, t); err != nil {
		return "", err
	}
	if err := n.ring.EraseTenant(ctx, t); err != nil {
		return "", err
	}
	return request, n.forward.Discard(t)
}

// forgetTenant drops what this node remembers about a deleted tenant. It runs on every node, when the deletion starts and
// when it has finished. The results cache needs no call, because the delete request invalidates it.
func (n *node) forgetTenant(t series.Tenant) {
	if n.routes.api.Load() == nil { // The node has not served any request yet.
		return
	}
	if n.write != nil {
		n.write.ForgetTenant(t)
	}
	n.store.ForgetTenant(t)
	n.limits.Forget(t)
	n.meter.Retire(t)
	n.tracker.Forget(t)
	n.routes.rejected.Forget(t)
	n.askedFor.Forget(t)
	if n.sql != nil {
		n.sql.ForgetTenant(t)
	}
}

// ownDeletes hides the request that deleted a name's previous owner from the list of delete requests. The administrator who
// has its ID can still look it up.
type ownDeletes struct {
	*catalog.Catalog
	auth *access.Authenticator
}

// Receipts implements compactor.Receipts.
func (d ownDeletes) Receipts(ctx context.Context, t series.Tenant, limit int) ([]manifest.Tombstone, error) {
	list, err := d.Catalog.Receipts(ctx, t, limit)
	if access.IsOperator(ctx) {
		return list, err
	}
	return slices.DeleteFunc(list, func(r manifest.Tombstone) bool { return r.ID == d.auth.LastDeletion(t) }), err
}
