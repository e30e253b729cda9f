package syntax

import (
	"strings"
	"testing"
)

func TestClausesAfterAParenthesisedQuery(t *testing.T) {
	for text, keepsItsMeaning := range map[string]bool{
		"(FROM m) ORDER BY time LIMIT 3":                            true,
		"(FROM m ORDER BY time) LIMIT 3 OFFSET 1":                   true,
		"(FROM m ORDER BY time OFFSET 3) LIMIT 2":                   true,
		"(SELECT DISTINCT job FROM m) ORDER BY job":                 true,
		"FROM m OFFSET 3 LIMIT 2":                                   true,
		"FROM (FROM m LIMIT 3) ORDER BY time":                       true,
		"(FROM m LIMIT 3) UNION ALL (FROM m LIMIT 3) ORDER BY time": true,
		"(FROM m LIMIT 3) OFFSET 2":                                 false,
		"(FROM m LIMIT 3) ORDER BY time DESC":                       false,
		"(FROM m LIMIT 10 PERCENT) ORDER BY time":                   false,
		"(FROM m OFFSET 3) ORDER BY time":                           false,
		"(FROM m OFFSET 3) OFFSET 1":                                false,
		"(FROM m ORDER BY time) ORDER BY value":                     false,
		"(FROM m UNION ALL FROM m LIMIT 3) ORDER BY time":           false,
		"SELECT count(*) FROM ((FROM m LIMIT 3) LIMIT 2)":           false,
	} {
		_, err := parse(t, text, nil)
		if keepsItsMeaning && err != nil {
			t.Errorf("%s: %v", text, err)
		}
		if !keepsItsMeaning && (err == nil || !strings.Contains(err.Error(), "parenthesised query")) {
			t.Errorf("%s: got %v, want a refusal", text, err)
		}
	}
}
