package access

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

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
	case i.user != nil:
		return fmt.Sprintf("%s/%s%d:%s", ByToken, userDelegation, i.user.token.Expires.Unix(), i.user.issuer.fingerprint), nil
	case i.tokenMode && i.token.declaredIn != nil:
		return ByToken.String() + "/" + declaredPrefix + i.token.Secret, nil // A salted digest.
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
		if description, isUser := strings.CutPrefix(id, userDelegation); isUser {
			return g.checkUserDelegation(description, t, k)
		}
		if digest, isDeclared := strings.CutPrefix(id, declaredPrefix); isDeclared {
			return g.checkDeclaredDelegation(digest, t, k)
		}
		i.token = &Token{ID: id} // Without selectors, because a token that has any cannot delegate.
	}
	err := k.stillAllows(i, Requirement{Right: Read})
	if errors.Is(err, errAccessChanged) {
		return httpErrorf(http.StatusForbidden, "the token has been given label selectors since the credentials were issued")
	}
	return err
}

// userDelegation cannot start the ID of one of our tokens, so earlier releases reject such a delegation.
const userDelegation = "user:"

// checkUserDelegation does not have the user's claims, so any change of the issuer's rules ends the delegation.
func (g *Authenticator) checkUserDelegation(description string, t series.Tenant, k *snapshot) error {
	expiry, fingerprint, _ := strings.Cut(description, ":")
	expires, err := strconv.ParseInt(expiry, 10, 64)
	switch {
	case err != nil || time.Now().Unix() >= expires:
		return httpErrorf(http.StatusUnauthorized, "the token for which the credentials were issued has expired")
	case !slices.ContainsFunc(g.Issuers.all(), func(i *issuer) bool { return i.fingerprint == fingerprint }):
		return httpErrorf(http.StatusForbidden, "the oidc rules have changed since the credentials were issued")
	case k.deleting(series.NewTenantSet(t)):
		return httpErrorf(http.StatusForbidden, "tenant %s is being deleted", t)
	}
	return nil
}
