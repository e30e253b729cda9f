package access

import (
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"time"

	"herringbone/adapter/oidc"
	"herringbone/promql"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// This file gives the requests of an OpenID Connect user their identity.
//
// One of our tokens has the same selectors for all its permissions and tenants, and the code that enforces access relies
// on that. A user can have different ones for each. A request therefore gets an identity that is made only of the grants
// with the permission that its route needs, for the tenants that it uses. Any further permission, such as that for
// an SQL DELETE, counts only if it covers all series that this identity can reach.

// defaultUserClaims name a user, in order of preference.
var defaultUserClaims = []string{"preferred_username", "email", "sub"}

const maxUserName = 200

// user is the holder of a verified token. It is immutable.
type user struct {
	name    string
	token   *oidc.Token
	issuers *Issuers
	issuer  *issuer // As it was configured when the token was verified.
	grants  []Grant

	asOperator []Permission
	tenants    map[Permission][]series.Tenant // Sorted.
	reach      map[scope]reach
}

type scope struct {
	permission Permission
	tenant     series.Tenant
}

// reach is the union of the selectors of all grants of one scope.
type reach struct {
	filter restrict.Filter
	text   string // filter.String()
	err    error  // The selectors exceed a limit.
}

func newUser(issuers *Issuers, from *issuer, token *oidc.Token) *user {
	u := &user{
		name: userName(token.Claims, from.UserClaim), token: token, issuers: issuers, issuer: from, grants: grantsOf(from.rules, token.Claims),
		tenants: map[Permission][]series.Tenant{}, reach: map[scope]reach{},
	}
	selectors, unrestricted := map[scope][]string{}, map[scope]bool{}
	for _, g := range u.grants {
		if g.Operator {
			u.asOperator = append(u.asOperator, g.Permissions...)
			continue
		}
		for _, p := range g.Permissions {
			s := scope{p, g.Tenant}
			selectors[s] = append(selectors[s], g.Selectors...)
			unrestricted[s] = unrestricted[s] || g.Selectors == nil
		}
	}
	for s, texts := range selectors {
		var r reach
		if !unrestricted[s] {
			slices.Sort(texts)
			r.filter, r.err = promql.ParseFilter(slices.Compact(texts))
			r.text = r.filter.String()
		}
		u.reach[s] = r
		u.tenants[s.permission] = append(u.tenants[s.permission], s.tenant)
	}
	for _, tenants := range u.tenants {
		slices.Sort(tenants)
	}
	return u
}

func userName(claims map[string]any, preferred string) string {
	for _, claim := range append([]string{preferred}, defaultUserClaims...) {
		if values := claimValues(claims, claim); len(values) > 0 && values[0] != "" {
			return fmt.Sprintf("%.*s", maxUserName, values[0])
		}
	}
	return "unnamed"
}

// size estimates the memory of a user whose token has the given length.
func (u *user) size(tokenBytes int) int64 {
	const perClaimByte, perScope, perSelectorByte = 8, 512, 64 // Decoded JSON and compiled expressions are larger than their text.
	bytes := tokenBytes * perClaimByte
	for _, r := range u.reach {
		bytes += perScope + len(r.text)*perSelectorByte
	}
	return int64(bytes)
}

// errAccessChanged is a 503, because the request may well be allowed if it is sent again.
var errAccessChanged = &httpError{http.StatusServiceUnavailable, "the caller's access changed while the request was running; send the request again"}

func (u *user) expired() bool { return !time.Now().Before(u.token.Expires) }

// reusable reports whether verifying the user's token again would give the same result.
func (u *user) reusable() bool {
	return !u.expired() && u.issuer == u.issuers.current(u.issuer) && u.issuers.isOnlySigner(u.issuer, u.token)
}

// check returns an error if a running request must end: its token has expired, its key was withdrawn, or the configuration
// now gives it other grants.
func (u *user) check(need Requirement) error {
	// Tokens often last five minutes, and Grafana uses one until a few seconds before its end. Slow panels would fail at random.
	mayFinish := need.Right == Read && !need.connection
	if u.expired() && !mayFinish {
		return errExpired(u.name, need)
	}
	current := u.issuers.current(u.issuer)
	switch {
	case current == nil || !u.issuers.isOnlySigner(current, u.token):
		return errAccessChanged
	case current == u.issuer:
		return nil
	case !u.token.IsFor(current.Audiences) || !reflect.DeepEqual(grantsOf(current.rules, u.token.Claims), u.grants):
		return errAccessChanged
	}
	return nil
}

var errRenewToken = &httpError{http.StatusServiceUnavailable, "send the request again with a new token"}

// errExpired is 401, except for a write. A writer drops its samples after a 401, and a node cannot tell whether it was
// able to renew its token: the service that does that can be down while the keys are available.
func errExpired(name string, need Requirement) error {
	if need.Right == Write {
		return fmt.Errorf("the token of user %q has expired; %w", name, errRenewToken)
	}
	return httpErrorf(http.StatusUnauthorized, "the token of user %q has expired", name)
}

// tenantsWith returns the existing tenants for which the user has a permission. A rule must not create a tenant, or bring
// back a deleted one, so the others do not count.
func (u *user) tenantsWith(p Permission, k *snapshot) []series.Tenant {
	return slices.DeleteFunc(slices.Clone(u.tenants[p]), func(name series.Tenant) bool { return !k.exists(name) })
}

func (k *snapshot) exists(name series.Tenant) bool {
	if t := k.tenants[name]; t != nil {
		return !t.Deleting
	}
	return name == series.DefaultTenant
}

// identity returns the identity of a request that needs a permission. tenantHeader is "" if the request has none.
func (u *user) identity(p Permission, tenantHeader string, k *snapshot) (*identity, error) {
	i := &identity{name: u.name, user: u, tokenMode: true, permissions: []Permission{p}, operator: slices.Contains(u.asOperator, p)}
	own := u.tenantsWith(p, k)
	if i.operator {
		err := i.selectTenants(tenantHeader)
		if tenantHeader == "" { // Becoming an operator must not hide the tenants that other rules give.
			i.requested = series.NewTenantSet(append(own, series.DefaultTenant)...)
		}
		return i, err
	}
	if len(own) == 0 {
		return nil, u.explainDenial(p)
	}
	i.tenants = own
	if err := i.selectTenants(tenantHeader); err != nil {
		return nil, err
	}
	// The filter says nothing about other tenants, so the request may not manage their tokens.
	i.tenants, i.selectable = i.requested, own
	first := u.reach[scope{p, i.requested[0]}]
	for _, t := range i.requested {
		switch r := u.reach[scope{p, t}]; {
		case r.err != nil:
			return nil, httpErrorf(http.StatusForbidden, "the rules give user %q too many selectors for tenant %s: %v", u.name, t, r.err)
		case r.text != first.text:
			return nil, httpErrorf(http.StatusBadRequest, "user %q has different selectors for the tenants %s: specify one in the %s header", u.name, i.requested, TenantHeader)
		}
	}
	i.filter = first.filter
	return i, nil
}

// covers reports whether the user has a permission for all series that pass a filter in some tenants.
func (u *user) covers(p Permission, tenants series.TenantSet, f restrict.Filter) bool {
	if slices.Contains(u.asOperator, p) {
		return true
	}
	for _, t := range tenants {
		r, granted := u.reach[scope{p, t}]
		if !granted || r.err != nil || !r.filter.Covers(f) {
			return false
		}
	}
	return len(tenants) > 0
}

// explainDenial says why the user has a permission for no tenant.
func (u *user) explainDenial(p Permission) error {
	var why string
	switch {
	case len(u.tenants[p]) > 0:
		why = fmt.Sprintf("has the %s permission only for tenants that have not been created or are being deleted: %.200s", p, series.NewTenantSet(u.tenants[p]...).String())
	case len(u.grants) > 0:
		why = fmt.Sprintf("does not have the %s permission", p)
	default:
		why = "matches no rule"
	}
	return httpErrorf(http.StatusForbidden, "user %q %s. Check the rules for the issuer %s in the oidc block of the configuration. The token has %s",
		u.name, why, u.issuer.Connection.Issuer, describeClaims(u.issuer.rules, u.token.Claims))
}

// identifyUser is identify for an OpenID Connect token.
func (g *Authenticator) identifyUser(r *http.Request, text string, need Requirement, tenantHeader string) (*identity, error) {
	arrived := time.Now()
	u, err := g.Issuers.authenticate(r.Context(), text, need)
	if err != nil {
		return nil, err
	}
	k := g.snapshot.Load()
	if !g.fresh(k) { // The deletion of a tenant relies on this, as it does for our tokens.
		return nil, errCatalogUnavailable
	}
	i, err := u.identity(need.Right, tenantHeader, k)
	if err == nil || len(u.tenantsWith(need.Right, k)) == len(u.tenants[need.Right]) {
		return i, err
	}
	// The tenant may have just been created on another node, and Prometheus does not retry after a 403.
	if g.refresh(r.Context(), arrived) != nil {
		return nil, errCatalogUnavailable
	}
	i, err = u.identity(need.Right, tenantHeader, g.snapshot.Load())
	return i, g.retryIfStoreInDoubt(need, err)
}

// isForIssuers reports whether a request's token should be verified with Issuers.
func (g *Authenticator) isForIssuers(text string) bool {
	return text != "" && len(g.Issuers.all()) > 0 && !g.isOwnToken(text)
}
