package access

import (
	"context"
	"net/http"
	"strings"

	"herringbone/storage/series"
)

// Delegate describes how the caller was authenticated, for temporary credentials that must end with the caller's own
// access. The result contains no secret and proves nothing, so those credentials must protect it from changes.
func (g *Authenticator) Delegate(ctx context.Context) (string, error) {
	i, err := identityFrom(ctx)
	switch {
	case err != nil:
		return "", err
	case i.anonymous:
		return Off.String(), nil
	case i.tokenMode:
		return ByToken.String() + "/" + i.token.ID, nil
	}
	return ByHeader.String(), nil
}

// CheckDelegation returns an error unless the caller that Delegate described may still read a tenant.
func (g *Authenticator) CheckDelegation(delegation string, t series.Tenant) error {
	s, k := g.modeState(), g.snapshot.Load()
	if s.err != nil {
		return s.err
	}
	mode, id, _ := strings.Cut(delegation, "/")
	if mode != s.mode.String() {
		return httpErrorf(http.StatusForbidden, "the tenant mode has changed since the credentials were issued")
	}
	i := &identity{requested: series.NewTenantSet(t)}
	if s.mode == ByToken {
		if !g.fresh(k) {
			return errCatalogUnavailable
		}
		i.token = &Token{ID: id}
	}
	return k.stillAllows(i, Requirement{Right: Read})
}
