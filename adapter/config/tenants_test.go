package config

import (
	"errors"
	"strings"
	"testing"
	"time"

	"herringbone/storage/series"
)

// TestTenantSettings: what is set for a tenant takes the place of what the file says of it, and of nobody else.
func TestTenantSettings(t *testing.T) {
	c := Default()
	text := "tenants: {retention: {a: 1d, b: 2d}}\nlimits: {samples_per_second: 5, active_series: 7}\n" +
		"storage: {retention: 30d, retention_rules: [{tenant: a, match: up, keep: 2h}, {match: '{job=\"x\"}', keep: 3h}]}\n"
	if err := parseConfig([]byte(text), &c); err != nil {
		t.Fatal(err)
	}
	s, err := ParseTenantSettings([]byte(`{"retention":"0s","retention_rules":[{"match":"down","keep":"4h"}],"partition_tags":[{"label":"job"}],"limits":{"samples_per_second":9}}`))
	if err != nil {
		t.Fatal(err)
	}
	with := c.WithTenants(map[series.Tenant]TenantSettings{"a": s})
	o, err := with.CompactorOptions(0)
	if err != nil {
		t.Fatal(err)
	}
	if o.TenantKeep["a"] != 0 || o.TenantKeep["b"] != 48*time.Hour || o.DefaultKeep != 30*24*time.Hour {
		t.Errorf("kept for %v, others for %v", o.TenantKeep, o.DefaultKeep)
	}
	if len(o.Retention) != 2 || o.Retention[0].Tenant != "" || o.Retention[1].Keep != 4*time.Hour {
		t.Errorf("rules %+v", o.Retention)
	}
	if keep := with.writeRetention(); keep("a") != 0 || keep("other") != 30*24*time.Hour {
		t.Error("samples that a tenant keeps for ever are refused when they are old, or those of all others are not")
	}
	if tags := with.StorageOptions("data", 0).Templates["a"]; len(tags) != 1 || tags[0].Label != "job" || len(c.Storage.PartitionTags) > 0 {
		t.Errorf("partition tags %v, in the file %v", tags, c.Storage.PartitionTags)
	}
	if l, err := s.LimitsOver(c.Limits); err != nil || l.SamplesPerSecond != 9 || l.ActiveSeries != 7 {
		t.Errorf("limits %+v, %v", l, err)
	}
	for text, want := range map[string]string{
		`{"retention":"10m"}`:                                           "at least 1h",
		`{"retentoin":"10d"}`:                                           "retentoin",
		`{"retention_rules":[{"match":"up","keep":"1s"}]}`:              "keep",
		`{"retention_rules":[{"tenant":"b","match":"up","keep":"1d"}]}`: "tenant",
		`{"downsampling":[{"resolution":"7m","after":"1d"}]}`:           "resolution",
		`{"limits":{"samples":1}}`:                                      "samples",
		`{"limits":{"selectors":[{"match":"{","active_series":1}]}}`:    "limits.selectors[0].match",
		`{"limits":{"selectors":[{"match":"up"}]}}`:                     "limits.selectors[0].active_series",
		`{"limits":{"sql_memory_per_query":"1MiB"}}`:                    "at least 32MiB",
		`{"limits":{"active_series":-1}}`:                               "active_series",
		`{"partition_tags":[{"label":"x","buckets":5000}]}`:             "buckets",
	} {
		if err := CheckTenantSettings([]byte(text)); !errors.Is(err, series.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
}
