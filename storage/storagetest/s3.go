package storagetest

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"herringbone/internal/integrationtest"
	"herringbone/storage/bucket/objectstore"
)

// This file runs a real S3 server for tests: versitygw over a directory.

// s3Version is the version of versitygw; the Makefile names it as well.
const s3Version = "v1.8.0"

var findS3 = sync.OnceValues(func() (string, error) {
	return find("HERRINGBONE_VERSITYGW", "versitygw-"+s3Version, goInstall("github.com/versity/versitygw/cmd/versitygw", s3Version))
})

// Credentials of every server.
const (
	AccessKey = "herringbone-test"
	SecretKey = "not-a-secret-of-anybody"
	// S3Bucket exists from the start.
	S3Bucket = "metrics"
)

// S3 is a running S3 server.
type S3 struct {
	URL  string
	Root string // The directory that holds a directory for each bucket.

	t       testing.TB
	address string
	end     func()
}

// StartS3 starts a server that ends with the test at the latest.
func StartS3(t testing.TB) *S3 {
	t.Helper()
	address := FreeAddress(t)
	s := &S3{URL: "http://" + address, Root: t.TempDir(), t: t, address: address}
	if err := os.Mkdir(filepath.Join(s.Root, S3Bucket), 0o755); err != nil {
		t.Fatal(err)
	}
	s.Restart()
	return s
}

// Options lead to its bucket.
func (s *S3) Options() objectstore.S3Options {
	return objectstore.S3Options{Bucket: S3Bucket, Endpoint: s.URL, Region: "us-east-1", Addressing: objectstore.PathStyle, AccessKey: AccessKey, SecretKey: SecretKey}
}

// Kill ends the process; its objects stay.
func (s *S3) Kill() { s.end() }

// Restart starts it again after Kill, and returns when it answers.
func (s *S3) Restart() {
	s.t.Helper()
	s.end = start(s.t, s.URL, Binary(s.t), "--port", s.address, "--access", AccessKey, "--secret", SecretKey, "--quiet", "posix", s.Root)
}

// Binary is the path of versitygw.
func Binary(t testing.TB) string {
	t.Helper()
	integrationtest.Needs(t, "an S3 server")
	path, err := findS3()
	if err != nil {
		t.Fatal(err)
	}
	return path
}
