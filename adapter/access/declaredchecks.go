package access

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"herringbone/storage/series"
)

// This file has the checks that only declared tokens need, because they change independently of the catalog.

var errTokenFileUnusable = &httpError{http.StatusServiceUnavailable, "cannot verify the token because a token file is missing, empty or invalid; the server log has the cause"}

// identifyWithCurrentFiles is identify, but reads the token files again before it returns 401, after which Prometheus
// drops its samples. For the same reason, a write gets 503 if its token may belong in a file that is unusable.
func (g *Authenticator) identifyWithCurrentFiles(r *http.Request, need Requirement) (*identity, error) {
	i, err := g.identify(r, need)
	if !unauthorized(err) || len(g.Declared.current().declarations) == 0 {
		return i, err
	}
	// A client that shares an empty Secret with the node sends the header without a token.
	text, _ := tokenOf(r)
	if text == "" && r.Header.Get("Authorization") == "" {
		return nil, err
	}
	files := g.Declared.refresh(time.Now())
	switch {
	case files.tokens[g.Declared.digest(text)] != nil:
		return g.identify(r, need)
	case need.Right == Write && len(files.problems) > 0:
		return nil, errTokenFileUnusable
	}
	return nil, err
}

func unauthorized(err error) bool {
	own, ok := errors.AsType[*httpError](err)
	return ok && own.status == http.StatusUnauthorized
}

// checkDeclared returns an error if a token's value has been removed, its declaration has changed, or its tenant is deleted.
func (k *snapshot) checkDeclared(t *Token) error {
	if now := t.declaredIn.current().tokens[t.Secret]; now == nil || !now.sameAccess(t) {
		return errAccessChanged // Not 401: a writer can retry with its next value.
	}
	if slices.ContainsFunc(t.Tenants, k.isDeleted) {
		return httpErrorf(http.StatusForbidden, "token %q is declared for tenant %s, which has been deleted: create the tenant again, or remove the declaration", t.Name, t.Tenants[0])
	}
	return nil
}

func (t *Token) sameAccess(other *Token) bool {
	sameTenants := t.Operator == other.Operator && slices.Equal(t.Tenants, other.Tenants)
	return sameTenants && slices.Equal(t.Permissions, other.Permissions) && slices.Equal(t.Selectors, other.Selectors)
}

// isDeleted reports whether a tenant's deletion has started, and it has not been created again. A declaration can name a
// new tenant, so that a store needs no manual command, but it must not bring back a deleted one.
func (k *snapshot) isDeleted(name series.Tenant) bool {
	_, deleted := k.deletions[name]
	return deleted && !k.exists(name)
}

// checkDeclaredDelegation checks the value's current declaration, which may differ from the one that issued the credentials.
func (g *Authenticator) checkDeclaredDelegation(digest string, tenant series.Tenant, k *snapshot) error {
	t := g.Declared.current().tokens[digest]
	switch {
	case t == nil:
		return errRevoked
	case !slices.Contains(t.Permissions, Read) || len(t.Selectors) > 0:
		return httpErrorf(http.StatusForbidden, "token %q can no longer read all series of the tenant", t.Name)
	}
	return k.stillAllows(&identity{token: t, requested: series.NewTenantSet(tenant)}, Requirement{Right: Read})
}

// checkTokenNotDeclared explains why the API cannot change a declared token, if the caller may see it.
func (a *API) checkTokenNotDeclared(i *identity, id string) error {
	for _, d := range a.Gate.Declared.current().declarations {
		if d.ID == id && i.manages(d.Token) {
			return httpErrorf(http.StatusConflict, "token %q is declared in the configuration: change the tokens block or the token's file instead", d.Name)
		}
	}
	return nil
}

// checkTenantNotDeclared returns an error if a tenant has a declared token. Deleting the tenant could not revoke it, so
// its holder would get access to the next tenant with that name.
func (a *API) checkTenantNotDeclared(name series.Tenant) error {
	for _, d := range a.Gate.Declared.current().declarations {
		if slices.Contains(d.Tenants, name) {
			return httpErrorf(http.StatusConflict, "tenant %s was not deleted because it has the declared token %q: first remove its tokens from the configuration of all nodes, and reload", name, d.Name)
		}
	}
	return nil
}
