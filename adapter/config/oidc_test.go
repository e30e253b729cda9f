package config

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestOIDCBlock(t *testing.T) {
	const valid = `
tenants: {mode: token}
oidc:
  - issuer: https://login.example.org/realm
    audience: herringbone
    ca_file: ca.pem
    sign_in: {client_id: ui, scopes: [groups]}
    rules:
      - claims: {groups: 'team-(.+)', email_verified: true}
        tenant: default
        permissions: [read]
        selectors: ['{namespace="${1}"}']
  - issuer: https://login.example.org/realm
    jwks_file: keys.json
    audience: [a, b]
    rules: [{claims: {sub: x}, tenant: other, permissions: [write]}]
`
	dir := t.TempDir()
	load := func(text string) (Config, error) {
		c, err := parseFile(filepath.Join(dir, "herringbone.yml"), []byte(text))
		if err != nil {
			return c, err
		}
		return c, c.Validate()
	}
	c, err := load(valid)
	if err != nil {
		t.Fatal(err)
	}
	if i := c.Issuers()[0]; i.CAFile != filepath.Join(dir, "ca.pem") || fmt.Sprint(*i.SignIn) != "{login.example.org ui [openid groups]}" {
		t.Errorf("got %+v with %+v", i, i.SignIn)
	}
	if i := c.Issuers()[1]; i.JWKSFile != filepath.Join(dir, "keys.json") || fmt.Sprint(i.Audiences) != "[a b]" {
		t.Errorf("got %+v", i)
	}
	const selectors, claims = `['{namespace="${1}"}']`, `{groups: 'team-(.+)', email_verified: true}`
	for _, c := range []struct{ old, replacement, want string }{
		{"mode: token", "mode: header", "requires tenants.mode: token"},
		{"https://", "http://", "oidc[0].issuer must use https"},
		{"audience: herringbone", "audience:", "oidc[0].audience is required"},
		{"[a, b]", "[]", "oidc[1].audience is required"},
		{"[a, b]", "[a, '']", "oidc[1].audience is required"},
		{"jwks_file: keys.json", "", "oidc[1].issuer is listed twice"},
		{"keys.json", "", "oidc[1].jwks_file has an empty value"},
		{"jwks_file: keys.json", "jwks_url: http://example.org", "jwks_url must use https"},
		{"keys.json", "keys.json\n    jwks_url: https://example.org", "jwks_file cannot be combined"},
		{"ca_file: ca.pem", "jwks_url: https://example.org", "sign_in needs discovery"},
		{"ca_file: ca.pem", "accept_id_token_header: true", "must be the same in all entries"},
		{"client_id: ui, ", "", "sign_in.client_id is required"},
		{selectors, "", "oidc[0].rules[0].selectors has an empty value"},
		{selectors, "[]", "selectors must not be empty"},
		{selectors, "[null]", "empty"},
		{selectors, "['{}']", "must not be empty"},
		{"${1}", "$2", "$2 requires"},
		{"${1}", "$team", "$1 to $9"},
		{`namespace="`, `namespace!="`, "with = or =~"},
		{"email_verified: true", "email: (.+)", "exactly one of the patterns"},
		{"email_verified: true", "email_verified: null", "claims.email_verified must be"},
		{"team-(.+)", "a)|(b", "claims.groups"},
		{claims, "{}", "claims is required"},
		{"[read]", "[query]", `unknown permission "query"`},
		{"[read]", "[rules]", "cannot have the rules permission"},
		{"tenant: default", "operator: true", "cannot have selectors"},
		{"tenant: default", "tenant: a|b", "tenant:"},
		{"tenant: default", "operator: false", "either tenant or operator"},
	} {
		if _, err := load(strings.Replace(valid, c.old, c.replacement, 1)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s as %q: got %v, want %q", c.old, c.replacement, err, c.want)
		}
	}
}
