package flightsql

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"testing"

	"herringbone/sql"
)

func TestTokenCheckSeesTheClientCertificate(t *testing.T) {
	var got sql.Client
	s := &service{opts: Options{Tokens: func() bool { return true }, Authorize: func(ctx context.Context, c sql.Client) (*sql.Grant, error) {
		got = c
		return &sql.Grant{Context: ctx, End: func() {}}, nil
	}}}
	for _, chains := range [][][]*x509.Certificate{nil, {{{}}}} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
		r.TLS = &tls.ConnectionState{VerifiedChains: chains}
		if s.lacksToken(r) || len(got.Chains) != len(chains) {
			t.Errorf("%d verified chains: authorized %+v", len(chains), got)
		}
	}
}
