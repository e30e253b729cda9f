package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestBucketKeys(t *testing.T) {
	for text, want := range map[string]string{
		"{}":                  "",
		"{url: s3://metrics}": "",
		"{url: s3://metrics/a/b, endpoint: http://127.0.0.1:9000}":                   "",
		"{url: s3://metrics, access_key: a}":                                         "must be set together",
		"{url: gs://metrics/a, secret_key_file: x}":                                  "",
		"{url: gs://metrics, access_key: a}":                                         "bucket.access_key",
		"{url: gs://metrics, region: a}":                                             "bucket.region",
		"{url: azure://metrics/a}":                                                   "",
		"{url: azure://metrics, access_key: a, secret_key_file: x}":                  "",
		"{url: azure://metrics, secret_key: canary}":                                 "storage account",
		"{url: azure://metrics, path_style: true}":                                   "bucket.path_style",
		"{url: ftp://metrics}":                                                       "bucket.url",
		"{url: s3://key:canary@metrics}":                                             "bucket.url",
		"{url: metrics}":                                                             "bucket.url",
		"{url: s3://metrics, endpoint: minio:9000}":                                  "endpoint",
		"{url: s3://metrics, endpoint: 'http://k:canary@minio'}":                     "endpoint",
		"{url: s3://metrics, timeout: 10ms}":                                         "bucket.timeout",
		"{url: s3://metrics, max_concurrency: 0}":                                    "bucket.max_concurrency",
		"{url: s3://metrics, access_key: a, secret_key: canary, secret_key_file: x}": "bucket.secret_key_file",
	} {
		c := Default()
		err := yaml.Unmarshal([]byte("bucket: "+text), &c)
		if err == nil {
			err = c.Validate()
		}
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "canary")) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

// The secret is in the options, and nowhere where somebody could read it.
func TestBucketSecret(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte("canary\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, b := range []BucketConfig{
		{URL: "s3://metrics", AccessKey: "a", SecretKey: "canary"},
		{URL: "s3://metrics", AccessKey: "a", SecretKeyFile: file},
		{URL: "azure://m", AccessKey: "a", SecretKey: "canary"},
		{URL: "gs://m", SecretKeyFile: file},
	} {
		o, err := b.Store()
		if err != nil || !strings.Contains(fmt.Sprintf("%+v", o), "canary") {
			t.Errorf("%+v, %v", o, err)
		}
		text, err := yaml.Marshal(b)
		if err != nil || strings.Contains(string(text), "canary") {
			t.Errorf("%s, %v", text, err)
		}
	}
}
