package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/relabel"
)

func TestInvalidBlockedQueries(t *testing.T) {
	for entry, want := range map[string]string{
		`{"reason": "r"}`:                 "at least one of",
		`{"query": "up"}`:                 "set a reason",
		`{"query": "(", "reason": "r"}`:   "query: error parsing",
		`{"panel": 7, "reason": "r"}`:     "panel requires dashboard",
		`{"pattern": "a", "reason": "r"}`: "pattern",
		`null`:                            "empty entry",

		`{"literal": true, "query": "up", "reason": "r"}`:                 "not both",
		`{"literal": " ", "reason": "r"}`:                                 "only whitespace",
		`{"literal": "` + strings.Repeat(".", 3000) + `", "reason": "r"}`: "once it is quoted",
	} {
		if err := CheckTenantSettings([]byte(`{"blocked_queries": [` + entry + `]}`)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", entry, err, want)
		}
	}
}

func TestLiteralMatchesTheWholeQuery(t *testing.T) {
	for literal, blocks := range map[string]map[string]bool{
		`sum(rate(shared[5m]))`:            {" sum(rate(shared[5m]))\n": true, `sum(rate(shared[5m])) > 1`: false, `-sum(rate(shared[5m]))`: false},
		`shared{namespace=~"dev|up|prod"}`: {`sum by (group) (owner)`: false},
		"a\r\n  / b ":                      {"a / b": true, "a\n/\tb": true},
		`m{path=~"\\E\\ ü$1.*"}`:           {`m{path=~"\\E\\ ü$1x"}`: false},
	} {
		stored := fmt.Appendf(nil, `{"retention": "90d", "blocked_queries": [{"query": "x.", "literal": null, "reason": "r"}, {"literal": %q, "reason": "r"}]}`, literal)
		if err := CheckTenantSettings(stored); err != nil {
			t.Fatalf("%s: %v", stored, err)
		}
		settings, _ := StoredTenantSettings(stored)
		list, err := settings.Blocked()
		if err != nil || len(list) != 2 || list[0].Text.String() != "x." {
			t.Fatalf("%s: %v, %v", stored, list, err)
		}
		blocks[literal] = true
		for query, want := range blocks {
			if list[1].Text.MatchString(query) != want {
				t.Errorf("%s blocks %q: %v", list[1].Text, query, !want)
			}
		}
	}
}

func TestLikelyMistakesGetWarnings(t *testing.T) {
	c := Default()
	c.ReceiveRelabelConfigs = []*relabel.Config{{Action: relabel.Drop}, {Action: relabel.LabelDrop}}
	c.OIDC = []OIDCIssuer{{
		Issuer: "https://login.example.com/.well-known/openid-configuration",
		Rules:  []OIDCRule{{Claims: map[string]string{"email_verified": "TRUE", "active": "true"}}},
	}}
	var keys []string
	for _, warning := range c.Warnings() {
		keys = append(keys, strings.Fields(warning)[0])
	}
	if got := strings.Join(keys, " "); got != "receive_relabel_configs[1] oidc[0].issuer oidc[0].rules[0].claims.email_verified" {
		t.Errorf("warnings about %s", got)
	}
}
