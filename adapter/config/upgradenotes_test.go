package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestUpgradeNotes(t *testing.T) {
	const shared = "catalog: {url: 'postgres://a@localhost/x'}\nbucket: {url: 's3://b'}\n"
	const receivers = "remote_write: [{url: 'http://a', send_native_histograms: false}, {url: 'http://b'}]"
	for text, want := range map[string][]string{
		"":                        nil,
		"tenants: {mode: header}": {"require_header"},
		"tenants: {mode: header, require_header: true}":      nil,
		"postgres: {dialect: duckdb}":                        nil,
		"postgres: {listen: ':5433', dialect: duckdb}":       {"$1::int"},
		"postgres: {listen: ':5433', dialect: postgresql}":   {"count_star()"},
		"postgres: {listen: ':5433'}":                        {"postgres.dialect defaults"},
		"flight: {listen: ':8815'}":                          {"Flight SQL"},
		"flight: {listen: ':8815'}\ntenants: {mode: token}":  nil,
		"forward: {" + receivers + "}":                       {"all_tenants", "remote_write[1].send_native_histograms"},
		"forward: {all_tenants: false, " + receivers + "}":   {"remote_write[1].send_native_histograms"},
		"forward: {" + receivers + "}\ntenants: {mode: off}": {"remote_write[1].send_native_histograms"},
		shared + "roles: [query]":                            {"outside a cluster"},
		shared + "roles: [query]\ncluster: {replicas: 3}":    nil,
		shared + "roles: [ingest]":                           {"query.memory defaults"},
		shared + "roles: [ingest]\nquery: {memory: 1GiB}":    nil,
		shared: nil,
	} {
		file := filepath.Join(t.TempDir(), "herringbone.yml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := Load(file)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got, err := c.UpgradeNotes(file, false); err != nil || !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("%s: got %q and %v, want notes about %q", text, got, err, want)
		}
	}
}
