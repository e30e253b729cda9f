package access

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/promql"
)

func readRule(claim, pattern string, selectors ...string) ClaimRule {
	return ClaimRule{Claims: map[string]string{claim: pattern}, Grant: Grant{Tenant: "default", Permissions: []Permission{Read}, Selectors: selectors}}
}

func mustCompile(t *testing.T, r ClaimRule) []*claimRule {
	t.Helper()
	rule, err := compileRule(r)
	if err != nil {
		t.Fatal(err)
	}
	return []*claimRule{rule}
}

func TestClaimIsALiteralValue(t *testing.T) {
	values := []string{"shop", "billing", ".*", "a|shop", `shop"} or {a!="`, `x\`, `\E.*`, "$1", "${2}", "a-z", "[a-z]+", "(?i)SHOP", "a\x00b", "läden", "shop,a=b"}
	for _, selector := range []string{`{team="$1-prod"}`, `{team=~"${1}-(prod|test)"}`} {
		rules := mustCompile(t, readRule("groups", "team-(.+)", selector))
		for _, own := range values {
			grants := grantsOf(rules, map[string]any{"groups": []any{"other", "team-" + own}})
			if len(grants) != 1 {
				t.Fatalf("%s with %q: grants %v", selector, own, grants)
			}
			f, err := promql.ParseFilter(grants[0].Selectors)
			if err != nil {
				t.Fatalf("%s with %q: %v", selector, own, err)
			}
			for _, value := range values {
				if allowed := f.Allows(labels.FromStrings("team", value+"-prod")); allowed != (value == own) {
					t.Errorf("%s with %q allows %q: %t", selector, own, value, allowed)
				}
			}
		}
	}
}

func TestClaimsMatch(t *testing.T) {
	const token = `{"groups": ["team-a", "team-b", "team-", "old-team-c"], "realm_access": {"roles": ["ops"]}, "email": "a@example.org.evil", "email_verified": false,
		"kubernetes.io": {"namespace": "shop"}, "https://example.org/team": "x", "id": 12,
		"scope": "openid metrics.read", "scp": "team.a  team.b", "title": "former sre"}`
	var claims map[string]any
	decoder := json.NewDecoder(strings.NewReader(token))
	decoder.UseNumber()
	if err := decoder.Decode(&claims); err != nil {
		t.Fatal(err)
	}
	verified, ownTenant := readRule("groups", "team-a"), readRule("groups", "team-(.+)")
	verified.Claims["email_verified"], ownTenant.Tenant = "true", "t-$1"
	for name, c := range map[string]struct {
		rule ClaimRule
		want string
	}{
		"each element, but no empty group": {readRule("groups", "team-(.*)", `{n="$1"}`), `[{default false [read] [{n="a"} {n="b"}]}]`},
		"nested claim":                     {readRule("realm_access.roles", "ops"), `[{default false [read] []}]`},
		"dots in a nested claim":           {readRule("kubernetes.io.namespace", "(.+)", `{n="$1"}`), `[{default false [read] [{n="shop"}]}]`},
		"dots in a name":                   {readRule("https://example.org/team", "x"), `[{default false [read] []}]`},
		"number":                           {readRule("id", "12"), `[{default false [read] []}]`},
		"tenant from a group":              {ownTenant, `[{t-a false [read] []} {t-b false [read] []}]`},
		"one scope":                        {readRule("scope", `metrics\.read`), `[{default false [read] []}]`},
		"all scopes":                       {readRule("scope", `openid metrics\.read`), `[{default false [read] []}]`},
		"each scope":                       {readRule("scp", `team\.(\w+)`, `{n="$1"}`), `[{default false [read] [{n="a"} {n="b"}]}]`},
		"other claims are not split":       {readRule("title", "sre"), `[]`},
		"anchored":                         {readRule("email", `x|.*@example\.org`), `[]`},
		"absent claim":                     {readRule("roles", ".*"), `[]`},
		"object":                           {readRule("realm_access", ".*"), `[]`},
		"all claims must match":            {verified, `[]`},
	} {
		if got := fmt.Sprint(grantsOf(mustCompile(t, c.rule), claims)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
