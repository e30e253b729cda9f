package access

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"herringbone/storage/series"
)

// Right is what a request needs, and what a token has.
type Right string

// The rights of a token.
const (
	Write  Right = "write"  // Send samples.
	Read   Right = "read"   // Query.
	Delete Right = "delete" // Delete series, and read the receipts.
	Rules  Right = "rules"  // Edit rules and backfill them.
	Admin  Right = "admin"  // Make and revoke tokens, and cancel queries; of operators, everything that acts on a node.
)

// Open is for routes that anybody may use. No token has it.
const Open Right = "open"

// Rights are all that a token can have.
var Rights = []Right{Write, Read, Delete, Rules, Admin}

// rightNames lists the permissions for a message.
func rightNames() string {
	names := make([]string, len(Rights))
	for i, r := range Rights {
		names[i] = string(r)
	}
	return strings.Join(names, ", ")
}

// Need is what a route asks for.
type Need struct {
	Right Right
	// Operator: the route shows or changes more than one tenant's, or the node itself.
	Operator bool
	// OfAll: an operator who names no tenant means all of them.
	OfAll bool
}

// identity is who asks.
type identity struct {
	name      string // Of the token, for messages.
	token     *Token // nil if the request was not authenticated with a token.
	tokenMode bool
	operator  bool            // All tenants, and the nodes.
	tenants   []series.Tenant // The tenants that the caller may access. Unused for operators.
	rights    []Right
	asked     series.Tenant // The tenant of this request, or several; "": none was named.
	all       bool          // An operator, who has named none.
}

// anybody is who asks where nobody has to say it.
var anybody = &identity{operator: true, rights: Rights, asked: series.DefaultTenant}

// refusal is an error for the client.
type refusal struct {
	status int
	text   string
}

func (r *refusal) Error() string { return r.text }

// HTTPStatus is used by status.Of.
func (r *refusal) HTTPStatus() int { return r.status }

func refuse(status int, format string, args ...any) error {
	return &refusal{status, fmt.Sprintf(format, args...)}
}

// may returns why the identity may not use a route, or nil.
func (i *identity) may(need Need) error {
	switch {
	case need.Operator && !i.operator:
		return refuse(http.StatusForbidden, "this endpoint requires administrator access: use an operator token, or, in header mode without tenants.require_header, omit X-Scope-OrgID")
	case !slices.Contains(i.rights, need.Right):
		return refuse(http.StatusForbidden, "token %q does not have the %s permission", i.name, need.Right)
	}
	return nil
}

// ask chooses the tenants of the request. text is that of the header; "" if there is none.
func (i *identity) ask(text string) error {
	if text == "" {
		if i.asked, i.all = series.DefaultTenant, i.operator; !i.operator {
			names := make([]string, len(i.tenants))
			for n, t := range i.tenants {
				names[n] = string(t)
			}
			i.asked, _ = series.ParseTenants(strings.Join(names, "|")) // They were checked when the token was made.
		}
		return nil
	}
	asked, err := series.ParseTenants(text)
	if err != nil {
		return refuse(http.StatusBadRequest, "%s: %v", TenantHeader, err)
	}
	for _, t := range asked.Each() {
		if !i.operator && !slices.Contains(i.tenants, t) {
			return refuse(http.StatusForbidden, "token %q does not have access to tenant %s", i.name, t) // Whether there is one or not.
		}
	}
	i.asked = asked
	return nil
}

type identityKey struct{}

func with(ctx context.Context, i *identity) context.Context {
	return context.WithValue(ctx, identityKey{}, i)
}

var errNobody = errors.New("the request has not been authenticated")

// of returns who asks. A route without a Guard is an error, not somebody's data.
func of(ctx context.Context) (*identity, error) {
	i, ok := ctx.Value(identityKey{}).(*identity)
	if !ok {
		return nil, errNobody
	}
	return i, nil
}

// Several returns the tenants that a request reads, as series.ParseTenants does.
func Several(r *http.Request) (series.Tenant, error) {
	i, err := of(r.Context())
	if err != nil {
		return "", err
	}
	return i.asked, nil
}

// Caller describes a request's own credentials and what they allow.
type Caller struct {
	Tenant      series.Tenant   `json:"tenant"`            // The tenants that the request uses, or "" if it has none.
	Tenants     []series.Tenant `json:"tenants,omitempty"` // The tenants that the caller may select. Empty for an operator.
	TokenName   string          `json:"tokenName,omitempty"`
	Operator    bool            `json:"operator"`
	Permissions []Right         `json:"permissions"`
}

// CallerOf describes the caller of an authenticated request.
func CallerOf(ctx context.Context) (Caller, error) {
	i, err := of(ctx)
	if err != nil {
		return Caller{}, err
	}
	return Caller{Tenant: i.asked, Tenants: i.tenants, TokenName: i.name, Operator: i.operator, Permissions: i.rights}, nil
}

// Whose returns the tenants that a request is about where an operator need not name one: nil are all.
func Whose(ctx context.Context) ([]series.Tenant, error) {
	i, err := of(ctx)
	if err != nil || i.all {
		return nil, err
	}
	return i.asked.Each(), nil
}

// One returns the tenant of a request. That it names several wraps series.ErrInvalid.
func One(r *http.Request) (series.Tenant, error) {
	t, err := Several(r)
	if err == nil && t.Several() {
		return "", series.Errorf(series.ErrInvalid, "this endpoint supports only one tenant, but got %s: specify one in the %s header", t, TenantHeader)
	}
	return t, err
}

// May returns nil if who asks has a right. It is for what is known of a request only later, as that a statement
// deletes.
func May(ctx context.Context, right Right) error {
	i, err := of(ctx)
	if err != nil {
		return err
	}
	return i.may(Need{Right: right})
}

// InTokenMode reports whether the request was authenticated in token mode, where permissions control the admin API.
func InTokenMode(ctx context.Context) bool {
	i, err := of(ctx)
	return err == nil && i.tokenMode
}

// IsOperator reports whether the caller is an administrator of all tenants.
func IsOperator(ctx context.Context) bool {
	i, err := of(ctx)
	return err == nil && i.operator
}
