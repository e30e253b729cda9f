package config

import (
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
	} {
		if err := CheckTenantSettings([]byte(`{"blocked_queries": [` + entry + `]}`)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", entry, err, want)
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
