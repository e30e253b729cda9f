package workload

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// The settings of the S3 server that StartS3 starts.
const (
	S3Bucket    = "metrics"
	S3AccessKey = "herringbone"
	S3SecretKey = "only-on-loopback"
	S3Region    = "us-east-1"
)

// S3Name is the name of the S3 server, and of its directory.
const S3Name = "versitygw"

// StartS3 starts versitygw in a directory below root. It serves any objects that are already there.
func StartS3(ctx context.Context, binary, root string) (*Server, error) {
	p := Peer{
		Name: S3Name, Binary: binary, Version: "--version", Ready: "/health",
		Args: []string{
			"--port", "$ADDRESS", "--access", S3AccessKey, "--secret", S3SecretKey, "--region", S3Region,
			"--health", "/health", "--quiet", "--keep-alive", "posix", "$DIR",
		},
	}
	if err := os.MkdirAll(filepath.Join(root, p.Name, "data", S3Bucket), 0o755); err != nil {
		return nil, err
	}
	return p.Start(ctx, root)
}

// BucketConfig returns the bucket block of a node that uses such a server.
func BucketConfig(endpoint, prefix string) string {
	return fmt.Sprintf("bucket: {url: s3://%s/%s, endpoint: %q, region: %s, path_style: true, access_key: %s, secret_key: %s}\n",
		S3Bucket, prefix, endpoint, S3Region, S3AccessKey, S3SecretKey)
}
