package syntax

import (
	"strings"
	"testing"
)

func TestParameterNamesCannotCarrySQL(t *testing.T) {
	for name, plain := range map[string]bool{
		"since": true, "größe": true, "_a1": true, "12": true,
		"a + (FROM range(current_setting('temp_directory')::int))": false,
		"a-b": false, "a\u00a0b": false, "1e3": false, "1 + 1": false, "a$": false,
	} {
		where, params := "FROM m WHERE time < $"+QuoteName(name), Params{name: "2000-01-01"}
		_, selectErr := parse(t, where, params)
		_, deleteErr := parseDelete(t, "DELETE "+where, params)
		for _, err := range []error{selectErr, deleteErr} {
			if refused := err != nil && strings.Contains(err.Error(), "parameter name"); refused == plain {
				t.Errorf("%q: got %v, want plain=%t", name, err, plain)
			}
		}
	}
}
