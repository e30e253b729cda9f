package main

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"herringbone/adapter/access"
	"herringbone/adapter/transfer"
)

// requestHeaders returns the headers and credentials that are sent with each request.
func (c *connection) requestHeaders() http.Header {
	r := &http.Request{Header: http.Header{}}
	_ = c.authorize(r) // The first request reports the error.
	return r.Header
}

// warnIfTenantIgnored warns if the user selected a tenant to write to, but the node will not use it. It reports whether it did.
func (c *connection) warnIfTenantIgnored(ctx context.Context, n *transfer.Node, out io.Writer) bool {
	selected := c.requestHeaders().Get(access.TenantHeader)
	if selected == "" {
		return false
	}
	if id := n.Identify(ctx, true); id.Tenant != "" && id.Tenant != selected && !id.MultiTenancy {
		fmt.Fprintf(out, "Warning: multi-tenancy is disabled on %v, so it ignores the %s header. The samples go to tenant %q, not %q, and cannot be separated later.\n",
			n, access.TenantHeader, id.Tenant, selected)
		return true
	}
	return false
}

// announceTenant names the tenant that an export reads, unless it is the one the user selected, or the only one.
func (c *connection) announceTenant(ctx context.Context, n *transfer.Node, out io.Writer) {
	switch id, selected := n.Identify(ctx, false), c.requestHeaders().Get(access.TenantHeader); {
	case id.Tenant == "" || id.Tenant == selected:
	case id.MultiTenancy && selected == "":
		fmt.Fprintf(out, "Exporting tenant %q only. To export another tenant, add --header '%s: NAME'.\n", id.Tenant, access.TenantHeader)
	case !id.MultiTenancy && selected != "":
		fmt.Fprintf(out, "Exporting tenant %q: multi-tenancy is disabled on %v, so it ignores the %s header.\n", id.Tenant, n, access.TenantHeader)
	}
}
