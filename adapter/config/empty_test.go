package config

import (
	"strings"
	"testing"
)

func TestEmptyValuesAreRejected(t *testing.T) {
	for key, text := range map[string]string{
		"storage.retention_rules[1].tenant": "storage: {retention_rules: [{match: a, keep: 1d}, {match: b, keep: 1d, tenant: VALUE}]}",
		"downsampling[0].tenant":            "downsampling: [{tenant: VALUE}]",
		"downsampling[0].match":             "downsampling: [{<<: {match: VALUE}}]",
		"tenants.mode":                      "tenants: {mode: VALUE}",
		"rules.tenant":                      "rules: {tenant: VALUE}",
		"downsampling[0].keep_samples":      "downsampling: [{keep_samples: }]",
		"tenants.require_header":            "tenants: {require_header: }",
		"retention.max_share":               "retention: {max_share: }",
		"collection.max_share":              "collection: {max_share: }",
		"collection.grace":                  "collection: {grace: }",
		"backup.to":                         "backup: {to: VALUE, keep: 30d}",
		"backup.keep":                       "backup: {keep: }",
	} {
		for _, empty := range []string{"", "''", "null"} {
			text := strings.ReplaceAll(text, "VALUE", empty)
			if err := parseConfig([]byte(text), new(Default())); err == nil || !strings.HasPrefix(err.Error(), key+" has an empty value") {
				t.Errorf("%s: %v", text, err)
			}
		}
	}
	if err := parseConfig([]byte("tenants:\nbucket: {url: ''}\ndownsampling:\nstorage: {retention_rules: []}"), new(Default())); err != nil {
		t.Errorf("harmless empty values: %v", err)
	}
}

func TestRulePatternWithoutFilesWarns(t *testing.T) {
	c := Default()
	c.RuleFiles = []string{"*.go", "missing/*.yml"}
	if got := c.Warnings(); len(got) != 1 || got[0] != `the pattern "missing/*.yml" in rule_files matches no file` {
		t.Errorf("warnings: %q", got)
	}
}

func TestBackupURLUnderTheWrongKeyWarns(t *testing.T) {
	for to, want := range map[string]int{"": 1, "s3://backups": 0} {
		c := Default()
		c.Backup.To, c.Backup.Bucket = to, &BucketConfig{URL: "s3://backups"}
		if got := c.Warnings(); len(got) != want {
			t.Errorf("backup.to %q: %q", to, got)
		}
	}
}

func TestTenantSettingErrorsNameTheSetting(t *testing.T) {
	for text, want := range map[string]string{
		`{"retention":"1m"}`: "retention is 1m",
		`{"retention_rules":[{"match":"up","keep":"1s"}]}`:               "retention_rules[0].keep",
		`{"partition_tags":[{"label":"x","buckets":5000}]}`:              "partition_tags[0]",
		`{"downsampling":[{"match":"","resolution":"1h","after":"1d"}]}`: "downsampling[0].match has an empty value",
	} {
		if err := CheckTenantSettings([]byte(text)); err == nil || !strings.HasPrefix(strings.TrimPrefix(err.Error(), "invalid configuration: "), want) {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
}
