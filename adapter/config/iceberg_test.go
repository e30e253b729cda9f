package config

import "testing"

func TestBucketLocation(t *testing.T) {
	for want, b := range map[string]BucketConfig{
		"s3://b":     {URL: "s3://b/"},
		"gs://b/x/y": {URL: "gs://b/x/y/"},
		"abfss://c@account.dfs.core.windows.net/x":      {URL: "azure://c/x", AccessKey: "account"},
		"abfss://c@account.dfs.core.chinacloudapi.cn/x": {URL: "azure://c/x", Endpoint: "https://account.blob.core.chinacloudapi.cn"},
	} {
		if got, err := b.Location(); got != want || err != nil {
			t.Errorf("%s: got %q, %v, want %q", b.URL, got, err, want)
		}
	}
}
