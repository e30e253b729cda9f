package config

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

// Rare keys are printed if all are asked for or if somebody has set them, be it to the default.
func TestPrintedKeys(t *testing.T) {
	const text = "storage: {series_idle: 30m}\ncompaction: {duty: 0.25, units: [day]}\ntracing: {tls_config: {server_name: a}}\n"
	file := filepath.Join(t.TempDir(), "some.yml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Load(file)
	if err != nil {
		t.Fatal(err)
	}
	flag := Default()
	flag.Query.MaxNodes++
	for name, tt := range map[string]struct {
		c         Config
		o         PrintOptions
		has, lack string // With spaces between.
	}{
		"defaults": {Default(), PrintOptions{}, "retention write_rate memory", "series_idle duty settle tls_config max_nodes"},
		"all":      {Default(), PrintOptions{All: true}, "retention write_rate series_idle duty settle tls_config insecure_skip_verify max_nodes", ""},
		"file":     {c, PrintOptions{File: file}, "retention series_idle duty units tls_config server_name", "settle page_cache headers max_nodes insecure_skip_verify"},
		"flag":     {flag, PrintOptions{}, "max_nodes", "log_slower_than"},
	} {
		got, err := Print(tt.c, tt.o)
		if err != nil {
			t.Fatal(err)
		}
		has := func(key string) bool { return regexp.MustCompile(`(?m)^ +` + key + `:`).MatchString(got) }
		for _, key := range strings.Fields(tt.has) {
			if !has(key) {
				t.Errorf("%s: %s is not printed:\n%s", name, key, got)
			}
		}
		for _, key := range strings.Fields(tt.lack) {
			if has(key) {
				t.Errorf("%s: %s is printed:\n%s", name, key, got)
			}
		}
		again := Default()
		if err := parseConfig([]byte(got), &again); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if diff := cmp.Diff(tt.c, again); diff != "" {
			t.Errorf("%s: what is printed means something else (-configuration +printed):\n%s", name, diff)
		}
	}
}

// fullConfig has an element in every list, so that YAML shows every key.
func fullConfig() Config {
	c := Default()
	keep := true
	c.Storage.RetentionRules = []RetentionRule{{Tenant: "x", Match: "a", Keep: 1}}
	c.Limits.Selectors = []SelectorLimit{{Match: "a", ActiveSeries: 1}}
	c.Storage.PartitionTags = map[string][]PartitionTag{"<tenant>": {{Label: "a"}}}
	c.Query.Features = []string{"x"}
	c.Downsampling = []DownsamplingRule{{Tenant: "x", Match: "a", KeepSamples: &keep, KeepFiner: &keep}}
	return c
}

// yamlPaths lists the keys of a YAML value as the page writes them.
func yamlPaths(prefix string, v any) []string {
	var out []string
	switch v := v.(type) {
	case map[string]any:
		for key, below := range v {
			path := strings.TrimPrefix(prefix+"."+key, ".")
			out = append(append(out, path), yamlPaths(path, below)...)
		}
	case []any:
		for _, below := range v {
			out = append(out, yamlPaths(prefix+"[]", below)...)
		}
	}
	return out
}

// Every key that YAML knows is on the page, and means something.
func TestEveryKeyHasItsMeaning(t *testing.T) {
	keys, err := configKeys(configKeysSource)
	if err != nil {
		t.Fatal(err)
	}
	known := map[string]bool{}
	for _, k := range keys {
		known[k.path] = true
		if len(k.meaning) < 15 || !strings.HasSuffix(k.meaning, ".") {
			t.Errorf("%s means %q, want a sentence", k.path, k.meaning)
		}
	}
	text, err := yaml.Marshal(fullConfig())
	if err != nil {
		t.Fatal(err)
	}
	var tree any
	if err := yaml.Unmarshal(text, &tree); err != nil {
		t.Fatal(err)
	}
	paths := yamlPaths("", tree)
	for _, path := range paths {
		if !known[path] && path != "storage.partition_tags.<tenant>" {
			t.Errorf("%s is not on the page", path)
		}
	}
	if len(paths) < 80 {
		t.Errorf("only %d keys found", len(paths))
	}
}

// A key without a comment is an error, not a gap on the page.
func TestKeyWithoutMeaning(t *testing.T) {
	const comment = "\t// How far back an instant selector looks for the latest sample. Must be greater than 0.\n"
	source := strings.Replace(configKeysSource, comment, "", 1)
	if source == configKeysSource {
		t.Fatal("the comment that the test takes away is not there")
	}
	_, err := configKeys(source)
	if err == nil || !strings.Contains(err.Error(), "query.lookback_delta has no description") || strings.Contains(err.Error(), "query.timeout") {
		t.Errorf("error %v", err)
	}
}

// Zero means automatic, unlimited or disabled depending on the key, so no description may leave it open.
func TestDescriptionsExplainZero(t *testing.T) {
	keys, err := configKeys(configKeysSource)
	if err != nil {
		t.Fatal(err)
	}
	explained := regexp.MustCompile(`\b0[Bs] |[Mm]ust be (at least|greater than|longer than)|Required.*at least`)
	for _, k := range keys {
		if (k.kind == "size" || k.kind == "duration") && !explained.MatchString(k.meaning) {
			t.Errorf("%s: the description gives neither the meaning of 0 nor a minimum", k.path)
		}
	}
}

func TestReferenceIsCurrent(t *testing.T) {
	page, err := Docs()
	if err != nil {
		t.Fatal(err)
	}
	checkGenerated(t, "../../docs/reference/configuration.md", page)
}

// checkGenerated compares a generated file with want, or rewrites it if UPDATE_DOCS is set.
func checkGenerated(t *testing.T, name, want string) {
	t.Helper()
	if os.Getenv("UPDATE_DOCS") != "" {
		if err := os.WriteFile(name, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, string(got)); diff != "" {
		t.Errorf("%s is out of date; run this test with UPDATE_DOCS=1 (-code +file):\n%s", name, diff)
	}
}
