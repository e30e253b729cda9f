package access

import (
	"fmt"
	"net/http"

	"herringbone/storage/series"
)

// Without tenants, all requests belong to the default tenant. A request or a setting that asks for isolation is then an error,
// because merged data cannot be separated later. Only an explicit tenants.mode: off says that this is intended.

// errTenantsDisabled is the cause of a rejected write. It has status 503, so that clients keep their samples until the
// mode is set.
var errTenantsDisabled = &httpError{http.StatusServiceUnavailable, "multi-tenancy is disabled"}

// identifyWithoutTenants is identify for the mode Off.
func (g *Authenticator) identifyWithoutTenants(r *http.Request, need Requirement) (*identity, error) {
	if g.ExplicitOff {
		return anonymous, nil
	}
	for _, name := range r.Header.Values(TenantHeader) {
		if name != "" && name != string(series.DefaultTenant) && !need.impliedTenant {
			return nil, tenantsDisabled(need, fmt.Sprintf("the request names the tenant %.200q", name), ByHeader)
		}
	}
	return g.limitByToken(r, need, anonymous)
}

// tenantsDisabled returns the error for a request that needs another mode, for the given reason.
func tenantsDisabled(need Requirement, reason string, needed Mode) error {
	err := fmt.Errorf("%s, but %w: set tenants.mode to %s to separate tenants, or to off to use the default tenant for all requests",
		reason, errTenantsDisabled, needed)
	if need.Right != Write {
		return &httpError{http.StatusBadRequest, err.Error()}
	}
	return err
}
