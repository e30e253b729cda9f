package access

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Permission is something that a token allows.
type Permission string

// The rights of a token.
const (
	Write  Permission = "write"  // Send samples.
	Read   Permission = "read"   // Query.
	Delete Permission = "delete" // Delete series, and read the receipts.
	Rules  Permission = "rules"  // Edit rules and backfill them.
	Admin  Permission = "admin"  // Make and revoke tokens, and cancel queries; of operators, everything that acts on a node.
)

// Open is for routes that anybody may use. No token has it.
const Open Permission = "open"

// AllPermissions lists the permissions that a token can have.
var AllPermissions = []Permission{Write, Read, Delete, Rules, Admin}

// permissionNames lists the permissions for a message.
func permissionNames() string {
	names := make([]string, len(AllPermissions))
	for i, r := range AllPermissions {
		names[i] = string(r)
	}
	return strings.Join(names, ", ")
}

// Requirement describes the access that a route requires.
type Requirement struct {
	Right Permission
	// Operator: the route shows or changes more than one tenant's, or the node itself.
	Operator bool
	// OfAll: an operator who names no tenant means all of them.
	OfAll bool
	// Filters: the route honours the caller's Filter, or reveals nothing about series. Other routes deny restricted callers.
	Filters bool

	connection    bool // The request stands for a client of a database protocol, and can last indefinitely.
	impliedTenant bool // The client may have filled in the tenant by itself.
}

// identity is who asks.
type identity struct {
	name        string // Of the token or user, for messages.
	token       *Token // nil if the request was not authenticated with one of our tokens.
	user        *user  // nil if it was not authenticated with an OpenID Connect token.
	tokenMode   bool
	operator    bool            // All tenants, and the nodes.
	tenants     []series.Tenant // The tenants that the caller may access. Unused for operators.
	selectable  []series.Tenant // The tenants that a user could have requested.
	permissions []Permission    // A user can have more. See has.
	// requested holds the tenants of this request, or nil if none was specified.
	requested   series.TenantSet
	all         bool // An operator, who has named none.
	filter      restrict.Filter
	anonymous   bool // Multi-tenancy is off.
	unconfirmed bool // See Unconfirmed.
}

var defaultTenant = series.TenantSet{series.DefaultTenant}

// anonymous is the identity of every caller when multi-tenancy is off.
var anonymous = &identity{operator: true, permissions: AllPermissions, requested: defaultTenant, anonymous: true}

// httpError is an error with the HTTP status to return to the client.
type httpError struct {
	status int
	text   string
}

func (r *httpError) Error() string { return r.text }

// HTTPStatus is used by status.Of.
func (r *httpError) HTTPStatus() int { return r.status }

func httpErrorf(status int, format string, args ...any) error {
	return &httpError{status, fmt.Sprintf(format, args...)}
}

// String names the caller in a message.
func (i *identity) String() string {
	if i.user != nil {
		return fmt.Sprintf("user %q", i.name)
	}
	return fmt.Sprintf("token %q", i.name)
}

// has reports whether the identity has a permission for everything that its request can access.
func (i *identity) has(p Permission) bool {
	return slices.Contains(i.permissions, p) || i.user != nil && i.user.covers(p, i.requested, i.filter)
}

// authorize returns an error unless the identity meets a route's requirement.
func (i *identity) authorize(need Requirement) error {
	switch {
	case need.Operator && !i.operator && i.user != nil:
		return httpErrorf(http.StatusForbidden, "this endpoint requires a rule with operator: true and the %s permission, which %s does not match", need.Right, i)
	case need.Operator && !i.operator:
		return httpErrorf(http.StatusForbidden, "this endpoint requires administrator access: use an operator token, and in header mode, omit X-Scope-OrgID")
	case i.has(need.Right):
		return nil
	case i.user != nil && len(i.user.tenants[need.Right]) > 0:
		return httpErrorf(http.StatusForbidden, "%s does not have the %s permission for all series that this request can access: narrow it with extra_label or extra_filters[] in the URL", i, need.Right)
	}
	return httpErrorf(http.StatusForbidden, "%s does not have the %s permission", i, need.Right)
}

// selectTenants sets the tenants of the request from the value of the tenant header, which is "" if the header
// is absent.
func (i *identity) selectTenants(text string) error {
	if text == "" {
		if i.requested, i.all = defaultTenant, i.operator; !i.operator {
			i.requested = series.NewTenantSet(i.tenants...)
		}
		return nil
	}
	asked, err := series.ParseTenants(text)
	if err != nil {
		return httpErrorf(http.StatusBadRequest, "%s: %v", TenantHeader, err)
	}
	for _, t := range asked {
		if !i.operator && !slices.Contains(i.tenants, t) {
			return httpErrorf(http.StatusForbidden, "%s does not have access to tenant %s", i, t) // Whether there is one or not.
		}
	}
	i.requested = asked
	return nil
}

type identityKey struct{}

func withIdentity(ctx context.Context, i *identity) context.Context {
	return context.WithValue(ctx, identityKey{}, i)
}

var errUnauthenticated = errors.New("the request has not been authenticated")

// identityFrom returns the caller's identity. It fails for a route without a Guard, so that such a route cannot
// expose a tenant's data.
func identityFrom(ctx context.Context) (*identity, error) {
	i, ok := ctx.Value(identityKey{}).(*identity)
	if !ok {
		return nil, errUnauthenticated
	}
	return i, nil
}

// TenantIDs returns the tenants that a request reads.
func TenantIDs(r *http.Request) (series.TenantSet, error) {
	tenants, _, err := Scope(r)
	return tenants, err
}

// Scope returns the tenants that a request reads, and its Filter.
func Scope(r *http.Request) (series.TenantSet, restrict.Filter, error) {
	i, err := identityFrom(r.Context())
	if err != nil {
		return nil, restrict.Filter{}, err
	}
	return i.requested, i.filter, nil
}

// Caller describes a request's own credentials and what they allow.
type Caller struct {
	Tenant      string          `json:"tenant"`            // The tenants that the request uses, or "" if it has none.
	Tenants     []series.Tenant `json:"tenants,omitempty"` // The tenants that the caller may select. Empty for an operator.
	TokenName   string          `json:"tokenName,omitempty"`
	Operator    bool            `json:"operator"`
	Permissions []Permission    `json:"permissions"`
	Selectors   []string        `json:"selectors,omitempty"` // The caller can access only the series that match one of these.

	// These are set instead of TokenName for an OpenID Connect user.
	User    string  `json:"user,omitempty"`
	Expires int64   `json:"expires,omitempty"` // Seconds since the Unix epoch.
	Grants  []Grant `json:"grants,omitempty"`
}

// CallerOf describes the caller of an authenticated request.
func CallerOf(ctx context.Context) (Caller, error) {
	i, err := identityFrom(ctx)
	if err != nil {
		return Caller{}, err
	}
	c := Caller{Tenant: i.requested.String(), Tenants: i.tenants, Operator: i.operator, Permissions: i.permissions, Selectors: i.filter.Selectors()}
	if i.user == nil {
		c.TokenName = i.name
		return c, nil
	}
	c.User, c.Expires, c.Grants, c.Tenants = i.name, i.user.token.Expires.Unix(), i.user.grants, i.selectable
	c.Permissions = slices.DeleteFunc(slices.Clone(AllPermissions), func(p Permission) bool { return !i.has(p) })
	return c, nil
}

// callerNames returns the name of the request's user or token. Without either, the user is that of basic authentication, which
// the web configuration or a proxy checks. A user without a password may be a secret, and is left out.
func (i *identity) callerNames(r *http.Request) (user, token string) {
	switch {
	case i.user != nil:
		return i.name, ""
	case i.token != nil:
		return "", i.name
	}
	if name, password, _ := r.BasicAuth(); password != "" {
		return name, ""
	}
	return "", ""
}

// TenantFilter returns the tenants to which a request is restricted. It returns nil, meaning all tenants, for an
// operator who specified none.
func TenantFilter(ctx context.Context) ([]series.Tenant, error) {
	i, err := identityFrom(ctx)
	if err != nil || i.all {
		return nil, err
	}
	return slices.Clone(i.requested), nil
}

// TenantID returns the single tenant of a request. If the request specifies several, the error wraps
// series.ErrInvalid.
func TenantID(r *http.Request) (series.Tenant, error) {
	t, err := TenantIDs(r)
	if len(t) == 0 {
		return "", err
	}
	if len(t) > 1 {
		return "", series.Errorf(series.ErrInvalid, "this endpoint supports only one tenant, but got %s: specify one in the %s header", t, TenantHeader)
	}
	return t[0], nil
}

// CheckPermission returns an error unless the caller has a permission. It is for requirements that are only
// known after routing, such as the permission for an SQL DELETE.
func CheckPermission(ctx context.Context, permission Permission) error {
	i, err := identityFrom(ctx)
	if err != nil {
		return err
	}
	need := Requirement{Right: permission}
	if i.user != nil { // A request that was admitted as a read may have outlived its token.
		if err := i.user.check(need); err != nil {
			return err
		}
	}
	return i.authorize(need)
}

// InTokenMode reports whether the request was authenticated in token mode, where permissions control the admin API.
func InTokenMode(ctx context.Context) bool {
	i, err := identityFrom(ctx)
	return err == nil && i.tokenMode
}

// IsOperator reports whether the caller is an administrator of all tenants.
func IsOperator(ctx context.Context) bool {
	i, err := identityFrom(ctx)
	return err == nil && i.operator
}
