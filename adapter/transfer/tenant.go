package transfer

import (
	"context"
	"errors"
	"net/http"
)

const tenantHeader = "X-Scope-OrgID"

// PreferTenant directs later writes to the given tenant, unless the user's own header or token selects
// another. It reports whether they go to that tenant. Call it before the Node is shared.
func (n *Node) PreferTenant(ctx context.Context, tenant string) (bool, error) {
	authorize, own := n.authorize, &http.Request{Header: http.Header{}}
	if err := authorize(own); err != nil {
		return false, err
	}
	if selected := own.Header.Get(tenantHeader); selected != "" {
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
		return false, nil
	}
	n.authorize = func(r *http.Request) error {
		err := authorize(r)
		r.Header.Set(tenantHeader, tenant)
		return err
	}
	return true, nil
}
