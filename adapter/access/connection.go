package access

import (
	"context"
	"net/http"
	"net/url"

	"herringbone/storage/series"
)

// AdmitReader is Guard for protocols other than HTTP. tenant takes the place of the tenant header, and may be empty.
// The returned context is cancelled when the token is revoked or expires, or the tenant is deleted. The caller must honour its Filter, and call end.
func (g *Authenticator) AdmitReader(ctx context.Context, tenant, token string) (_ context.Context, _ series.Tenant, end func(), err error) {
	return g.admitReader(ctx, tenant, token, false)
}

// AdmitPostgresReader is AdmitReader with a database name as the tenant. The name is ignored while multi-tenancy is disabled,
// because the protocol requires one, and clients default it to the user's name.
func (g *Authenticator) AdmitPostgresReader(ctx context.Context, database, token string) (_ context.Context, _ series.Tenant, end func(), err error) {
	return g.admitReader(ctx, database, token, true)
}

func (g *Authenticator) admitReader(ctx context.Context, tenant, token string, impliedTenant bool) (_ context.Context, _ series.Tenant, end func(), err error) {
	r := (&http.Request{URL: &url.URL{}, Header: http.Header{}}).WithContext(ctx)
	if tenant != "" {
		r.Header.Set(TenantHeader, tenant)
	}
	if token != "" {
		r.SetBasicAuth("", token)
	}
	if r, end, err = g.admit(r, Requirement{Right: Read, Filters: true, connection: true, impliedTenant: impliedTenant}); err != nil {
		return nil, "", nil, err
	}
	t, err := TenantID(r)
	if err != nil {
		end()
		return nil, "", nil, err
	}
	return r.Context(), t, end, nil
}
