package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestTokensBlock(t *testing.T) {
	const valid = `
tenants: {mode: token}
tokens:
  - name: grafana
    tenant: default
    permissions: [read]
    selectors: ['{team="a"}']
    file: grafana.token
  - {name: root, operator: true, permissions: [admin], file: /secrets/root}
`
	load := func(text string) (Config, error) {
		c, err := parseFile("/etc/herringbone.yml", []byte(text))
		if err != nil {
			return c, err
		}
		return c, c.Validate()
	}
	c, err := load(valid)
	const want = `[{grafana /etc/grafana.token {default false [read] [{team="a"}]}} {root /secrets/root { true [admin] []}}]`
	if got := fmt.Sprint(c.Declarations()); err != nil || got != want || len(c.Warnings()) > 0 {
		t.Errorf("got %s, %v and the warnings %q", got, err, c.Warnings())
	}
	const selectors = `['{team="a"}']`
	for _, c := range []struct{ old, replacement, want string }{
		{"name: grafana", "name:", "tokens[0]: token name is required"},
		{"name: root", "name: grafana", "different names"},
		{"/secrets/root", "grafana.token", "different files"},
		{"grafana.token", "", "file is required"},
		{"tenant: default", "tenant:", "either tenant or operator"},
		{"tenant: default", "tenant: a|b", "tenant"},
		{"tenant: default", "operator: true", "cannot have label selectors"},
		{"[read]", "[query]", `unknown permission "query"`},
		{"[read]", "[]", "at least one"},
		{"[read]", "[rules]", "cannot have the rules permission"},
		{selectors, "", "tokens[0].selectors has an empty value"},
		{selectors, "[]", "must not be empty"},
		{selectors, "[null]", "empty"},
		{selectors, "['{}']", "must not be empty"},
	} {
		if _, err := load(strings.Replace(valid, c.old, c.replacement, 1)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s as %q: got %v, want %q", c.old, c.replacement, err, c.want)
		}
	}
}
