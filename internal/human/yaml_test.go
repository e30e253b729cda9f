package human

import "testing"

func TestYAML(t *testing.T) {
	for message, want := range map[string]string{
		"yaml: unmarshal errors:\n  line 2: field tls not found in type web.Config": `line 2: unknown key "tls"`,
		"line 3: field a already set in type web.Config":                            `line 3: duplicate key "a"`,
		"cannot unmarshal !!str `many` into int64":                                  "expected an integer, got `many`",
		"cannot unmarshal !!str `1000` into int":                                    "expected an integer, got the string `1000`: remove the quotes",
		"cannot unmarshal !!str `true` into bool":                                   "expected true or false, got the string `true`: remove the quotes",
		"cannot unmarshal !!float `1.5` into int":                                   "expected an integer, got `1.5`",
		"cannot unmarshal !!str `query` into config.Roles":                          "expected a list, got `query`",
		"cannot unmarshal !!map into []string":                                      "expected a list, got a block of keys",
		"cannot unmarshal !!str `30d` into config.WebConfig":                        "expected a block of keys, got `30d`",
		"cannot unmarshal !!seq into config.Secret; a hint":                         "a list is not allowed here; a hint",
		"line 1: did not find expected key":                                         "line 1: did not find expected key",
	} {
		if got := YAML(message); got != want {
			t.Errorf("YAML(%q) = %q, want %q", message, got, want)
		}
	}
}
