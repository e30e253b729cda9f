package objectstore

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// TestHosts: the endpoint is the host that is asked, also where it is Amazon's; without one,
// the bucket's region has its own. Nothing is sent.
func TestHosts(t *testing.T) {
	for _, tt := range []struct{ bucket, endpoint, region, want string }{
		{"metrics", "", "eu-west-1", "metrics.s3.dualstack.eu-west-1.amazonaws.com"},
		{"metrics", "", "ap-east-2", "metrics.s3.dualstack.ap-east-2.amazonaws.com"},
		{"metrics", "", "ap-southeast-6", "metrics.s3.dualstack.ap-southeast-6.amazonaws.com"},
		{"metrics", "https://s3.amazonaws.com", "eu-west-1", "metrics.s3.dualstack.eu-west-1.amazonaws.com"},
		{"metrics", "https://s3.eu-west-1.amazonaws.com", "eu-west-1", "metrics.s3.eu-west-1.amazonaws.com"},
		{"metrics", "https://s3.eu-west-1.amazonaws.com", "", "metrics.s3.eu-west-1.amazonaws.com"},
		{"metrics", "https://s3.dualstack.eu-west-1.amazonaws.com", "eu-west-1", "metrics.s3.dualstack.eu-west-1.amazonaws.com"},
		{"metrics", "https://s3.xx-unheard-1.amazonaws.com", "xx-unheard-1", "metrics.s3.xx-unheard-1.amazonaws.com"},
		{"metrics", "https://s3-fips.us-east-1.amazonaws.com", "us-east-1", "metrics.s3-fips.us-east-1.amazonaws.com"},
		{"metrics", "https://bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com", "eu-west-1", "metrics.bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com"},
		{"metrics", "https://minio.example:9000", "us-east-1", "minio.example:9000"},
		{"metrics.example", "https://s3.eu-west-1.amazonaws.com", "eu-west-1", "s3.eu-west-1.amazonaws.com"},
		{"metrics.example", "", "eu-west-1", "s3.dualstack.eu-west-1.amazonaws.com"},
	} {
		c, err := NewS3(S3Options{Bucket: tt.bucket, Endpoint: tt.endpoint, Region: tt.region, AccessKey: "a", SecretKey: "b"}, 4)
		if err != nil {
			t.Fatal(err)
		}
		u, err := c.core.PresignedGetObject(t.Context(), tt.bucket, "x", time.Minute, nil)
		if err != nil || u.Host != tt.want {
			t.Errorf("bucket %s, endpoint %q, region %q: asked is %v, want %s (%v)", tt.bucket, tt.endpoint, tt.region, u, tt.want, err)
		}
	}
}

func TestAddressing(t *testing.T) {
	for _, tt := range []struct {
		addressing     Addressing
		endpoint, want string
	}{
		{VirtualHosted, "https://storage.example", "metrics.storage.example/x"},
		{VirtualHosted, "http://storage.example:9000", "metrics.storage.example:9000/x"},
		{VirtualHosted, "http://minio:9000", "minio:9000/metrics/x"},
		{VirtualHosted, "http://127.0.0.1:9000", "127.0.0.1:9000/metrics/x"},
		{VirtualHosted, "http://[::ffff:127.0.0.1]:9000", "[::ffff:127.0.0.1]:9000/metrics/x"},
		{AutoAddressing, "https://storage.example", "storage.example/metrics/x"},
		{PathStyle, "https://s3.eu-west-1.amazonaws.com", "s3.eu-west-1.amazonaws.com/metrics/x"},
	} {
		c, err := NewS3(S3Options{Bucket: "metrics", Endpoint: tt.endpoint, Addressing: tt.addressing, Region: "eu-west-1", AccessKey: "a", SecretKey: "b"}, 4)
		if err != nil {
			t.Fatal(err)
		}
		u, err := c.core.PresignedGetObject(t.Context(), "metrics", "x", time.Minute, nil) // It sends nothing.
		if err != nil || u.Host+u.Path != tt.want {
			t.Errorf("%+v: got %v, %v", tt, u, err)
		}
	}
}

// cannedTransport responds without a connection.
type cannedTransport func(*http.Request) (*http.Response, error)

func (f cannedTransport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestErrorsNamePathStyle(t *testing.T) {
	fails := func(err error) cannedTransport {
		return func(*http.Request) (*http.Response, error) { return nil, err }
	}
	responds := func(status int, code string) cannedTransport {
		return func(*http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			w.WriteHeader(status)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
			return w.Result(), nil
		}
	}
	const host = "metrics.storage.example"
	wrongCertificate := &tls.CertificateVerificationError{Err: x509.HostnameError{Certificate: &x509.Certificate{}, Host: host}}
	for name, tt := range map[string]struct {
		store         cannedTransport
		named, denied bool
	}{
		"prefix taken for the bucket": {store: responds(http.StatusNotFound, "NoSuchBucket"), named: true, denied: true},
		"prefix is no bucket name":    {store: responds(http.StatusBadRequest, "InvalidBucketName"), named: true},
		"host does not resolve":       {store: fails(&net.OpError{Op: "dial", Err: &net.DNSError{Name: host, IsNotFound: true}}), named: true},
		"certificate lacks the host":  {store: fails(wrongCertificate), named: true},
		"proxy does not resolve":      {store: fails(&net.DNSError{Name: "proxy.example", IsNotFound: true})},
		"wrong credentials":           {store: responds(http.StatusForbidden, "AccessDenied"), denied: true},
	} {
		for _, addressing := range []Addressing{VirtualHosted, AutoAddressing} {
			c, err := newS3(S3Options{Bucket: "metrics", Endpoint: "https://storage.example", Addressing: addressing, Region: "eu-west-1", AccessKey: "a", SecretKey: "b"}, tt.store)
			if err != nil {
				t.Fatal(err)
			}
			content, err := body(strings.NewReader("x"), 0, 1, "writer")
			if err != nil {
				t.Fatal(err)
			}
			_, _, listErr := c.List(t.Context(), "", "")
			_, getErr := c.Get(t.Context(), "x", make([]byte, 1), 0)
			named := tt.named && addressing == VirtualHosted
			for _, err := range []error{listErr, getErr, c.Put(t.Context(), "x", content)} {
				if err == nil || strings.Contains(err.Error(), "path_style") != named || errors.Is(err, ErrDenied) != tt.denied {
					t.Errorf("%s, addressing %d: %v", name, addressing, err)
				}
			}
		}
	}
}
