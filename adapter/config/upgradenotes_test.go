package config

import (
	"slices"
	"strings"
	"testing"
)

func TestUpgradeNotes(t *testing.T) {
	const minio = "endpoint: 'https://minio.example:9000'"
	for text, want := range map[string][]string{
		"": nil,
		"query: {features: [type-and-unit-labels]}":                                       {"__type__"},
		"bucket: {url: 's3://metrics', " + minio + "}":                                    nil,
		"bucket: {url: 's3://metrics', path_style: true, " + minio + "}":                  nil,
		"bucket: {url: 's3://metrics', path_style: false, " + minio + "}":                 {" bucket.path_style"},
		"bucket: {url: 's3://metrics', path_style: false}":                                nil,
		"bucket: {url: 's3://metrics.example', path_style: false}":                        {" bucket.path_style"},
		"bucket: {url: 'gs://metrics', path_style: false}":                                nil,
		"bucket: {url: 's3://metrics', path_style: false, endpoint: 'http://minio:9000'}": nil,
		"backup: {to: 's3://backups', bucket: {path_style: false, " + minio + "}}":        {"backup.bucket.path_style"},
	} {
		c := Default()
		if err := parseConfig([]byte(text), &c); err != nil {
			t.Errorf("%s: %v", text, err)
		}
		if got := c.UpgradeNotes(); !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("%s: got %q, want notes about %q", text, got, want)
		}
	}
}
