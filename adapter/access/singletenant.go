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
	if g.ExplicitOff || need.impliedTenant {
		return anonymous, nil
	}
	for _, name := range r.Header.Values(TenantHeader) {
		if name == "" || name == string(series.DefaultTenant) {
			continue
		}
		err := fmt.Errorf("the request names the tenant %.200q, but %w: set tenants.mode to header to separate tenants, or to off to use the default tenant for all requests",
			name, errTenantsDisabled)
		if need.Right != Write {
			err = &httpError{http.StatusBadRequest, err.Error()}
		}
		return nil, err
	}
	return anonymous, nil
}

// CheckDeclarations returns an error if tokens are configured, but no request needs one because tenants.mode was forgotten.
// While the mode is unknown it returns nil, and CheckMode checks the tokens later.
func (g *Authenticator) CheckDeclarations(configured []Declaration) error {
	return g.checkTokensProtect(len(configured) > 0)
}

func (g *Authenticator) checkTokensProtect(declared bool) error {
	if !declared || g.ExplicitOff || g.mode.Load() == modeUnknown || g.Mode() != Off {
		return nil
	}
	return series.Errorf(series.ErrInvalid, "tokens are declared, but multi-tenancy is disabled, so they protect nothing: "+
		"set tenants.mode to token, or to off until all clients have their tokens")
}
