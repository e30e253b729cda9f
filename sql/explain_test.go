package sql

import "testing"

func TestProfileWithoutOperatorsIsAnError(t *testing.T) {
	for name, text := range map[string]string{
		"no keys":                  `{}`,
		"the format of DuckDB 1.5": `{"latency": 1, "children": [{"operator_type": "PROJECTION"}]}`,
		"unknown operator keys":    `{"operator": [{"kind": "PROJECTION"}]}`,
	} {
		if _, err := parseProfile(text); err == nil {
			t.Errorf("%s: got no error", name)
		}
	}
}
