package objectstore

import (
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
