package promql

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// prometheusFeatures returns the values that Prometheus' --enable-feature accepts. Its help text omits some of them, and
// its main package cannot be imported, so they are read from the source.
func prometheusFeatures(t *testing.T) (names []string) {
	t.Helper()
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "github.com/prometheus/prometheus").Output()
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "cmd/prometheus/main.go"))
	if err != nil {
		t.Fatal(err)
	}
	function := regexp.MustCompile(`(?s)\) setFeatureListOptions\(.*?\n}\n`).Find(source)
	for _, clause := range regexp.MustCompile(`case "(.+)":`).FindAllSubmatch(function, -1) {
		names = append(names, strings.Split(string(clause[1]), `", "`)...)
	}
	if !slices.Contains(names, "promql-experimental-functions") {
		t.Fatalf("Prometheus has moved its feature flags; found only %q", names)
	}
	return names
}

func TestEveryFeatureFlagIsClassified(t *testing.T) {
	supported := slices.Concat(knownFeatures, writeFeatures, permanentFeatures)
	for _, name := range prometheusFeatures(t) {
		if hasReason := foreignFeatures[name] != ""; slices.Contains(supported, name) == hasReason {
			t.Errorf("%s must be either supported, or in foreignFeatures with a reason", name)
		}
	}
}

func TestUnquotedNames(t *testing.T) {
	const expr = "sum by (service.name) (http.requests)"
	for want, features := range map[string][]string{
		`sum by (\"service.name\") ({__name__=\"http.requests\"})`: nil,
		expr: {"promql-unquoted-utf8-names"},
	} {
		h := testAPI(t, filled(t), func(o *Options) { o.Features = features }).Handler()
		if w := get(h, "/api/v1/format_query?query="+url.QueryEscape(expr)); !strings.Contains(w.Body.String(), want) {
			t.Errorf("with %q: %d %s, want %s", features, w.Code, w.Body, want)
		}
	}
}
