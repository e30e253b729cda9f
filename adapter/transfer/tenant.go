package transfer

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
)

const tenantHeader = "X-Scope-OrgID"

// PreferTenant directs later writes to the given tenant, unless the user's own header or token selects
// another. own holds the user's headers. It reports whether writes go to that tenant.
// Call it before the Node is shared.
func (n *Node) PreferTenant(ctx context.Context, tenant string, own http.Header) (bool, error) {
	if selected := own.Get(tenantHeader); selected != "" {
		return selected == tenant, nil
	}
	var id struct {
		Identity
		AnyTenant bool
	}
	response, err := n.send(ctx, request{method: http.MethodPost, path: identityPath})
	if refused, ok := errors.AsType[*responseError](err); err != nil && (!ok || refused.temporary()) {
		return false, err
	}
	// If the node reports no identity, the header is set: the writes then fail rather than reach another tenant.
	if err == nil && decodeData(response, &id) == nil && id.MultiTenancy && !id.AnyTenant && !slices.Contains(strings.Split(id.Tenant, "|"), tenant) {
		return false, nil
	}
	n.tenant = tenant
	return true, nil
}

// do sends a request, on behalf of the preferred tenant if there is one.
func (n *Node) do(r *http.Request) (*http.Response, error) {
	if n.tenant != "" {
		r.Header.Set(tenantHeader, n.tenant)
	}
	return n.client.Do(r)
}
