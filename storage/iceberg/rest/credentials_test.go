package rest

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"

	"herringbone/storage/iceberg"
)

type delegating struct{ Access }

func (delegating) Delegate(context.Context) (string, error) { return "off", nil }

func TestSignatures(t *testing.T) {
	const name = "a%2Eb/samples/2026-11-01+7d/__name__~8=3/L0-x.parquet"
	o := Options{Access: delegating{}, Validity: time.Hour, BaseURL: func(*http.Request) string { return "https://proxy.example/metrics" }}
	s := New(o)
	issue := func(s *Server, n iceberg.Namespace) map[string]string {
		config, err := s.issue(httptest.NewRequest(http.MethodGet, "/", nil), n)
		if err != nil {
			t.Fatal(err)
		}
		return config
	}
	sign := func(endpoint, secret, token string) *http.Request {
		r := httptest.NewRequest(http.MethodGet, endpoint+"/herringbone/"+escapePath(name), nil)
		r.Header.Set("Range", "bytes=0-9")
		r.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
		r = signer.SignV4(*r, accessKey, secret, token, region)
		r.Host, r.URL.Path = "node:9201", "/rewritten" // As a reverse proxy does.
		return r
	}
	signWith := func(c map[string]string) *http.Request {
		return sign(c["s3.endpoint"], c["s3.secret-access-key"], c["s3.session-token"])
	}
	own, other := issue(s, iceberg.Namespace{Tenant: "a"}), issue(s, iceberg.Namespace{Tenant: "b"})
	if c, err := s.verify(signWith(own), name); err != nil || c.Namespace.Tenant != "a" {
		t.Fatalf("a valid request: %+v, %v", c, err)
	}
	if _, err := s.verify(signWith(own), name+"x"); !errors.Is(err, errSignature) {
		t.Errorf("another object: %v", err)
	}
	for what, r := range map[string]*http.Request{
		"no signature":           httptest.NewRequest(http.MethodGet, "/", nil),
		"a wrong secret":         sign(own["s3.endpoint"], "wrong", own["s3.session-token"]),
		"another tenant's token": sign(own["s3.endpoint"], own["s3.secret-access-key"], other["s3.session-token"]),
		"another process":        signWith(issue(New(o), iceberg.Namespace{Tenant: "a"})),
	} {
		if _, err := s.verify(r, name); !errors.Is(err, errSignature) {
			t.Errorf("%s: %v", what, err)
		}
	}
	s.opts.Validity = -time.Minute
	if _, err := s.verify(signWith(issue(s, iceberg.Namespace{Tenant: "a"})), name); !errors.Is(err, errExpired) {
		t.Errorf("expired credentials: %v", err)
	}
}
