package transfer

import (
	"context"
	"errors"
	"net/http"
	"regexp"
)

const tenantHeader = "X-Scope-OrgID"

// noAccess matches a node's error for a token that belongs to other tenants, in the current wording and in that of
// version 0.3.0. An operator token never gets this error.
var noAccess = regexp.MustCompile(`does not have access to tenant|is not for the tenant`)

// PreferTenant directs later writes to the given tenant, unless the user's own header or token selects
// another. own holds the user's headers. It reports whether writes go to that tenant.
// Call it before the Node is shared.
func (n *Node) PreferTenant(ctx context.Context, tenant string, own http.Header) (bool, error) {
	if selected := own.Get(tenantHeader); selected != "" {
		return selected == tenant, nil
	}
	emptyWrite := request{method: http.MethodPost, path: "api/v1/write", body: []byte{0}, header: map[string]string{
		"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy", tenantHeader: tenant,
	}}
	response, err := n.send(ctx, emptyWrite)
	var refused *answerError
	switch {
	case err == nil:
		_ = response.Body.Close() // Only the status matters.
	case !errors.As(err, &refused) || refused.temporary():
		return false, err
	case refused.status == http.StatusForbidden:
		// Any other cause, such as a tenant that is being deleted, must not redirect the samples.
		if !noAccess.MatchString(refused.text) {
			return false, err
		}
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
