package spec

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func mustParse(t *testing.T, text string) *Group {
	t.Helper()
	g, err := ParseGroup([]byte(text), "t", "n", StoredParser)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func TestLoadFileErrors(t *testing.T) {
	for text, want := range map[string]string{
		"- name: g\n  rules:\n  - {record: a, expr: up}\n  - {record: b, expr: 'sum('}": `line 5: group "g", rule "b": could not parse`,
		"- name: g\n  rules:\n  - {alert: a, expr: up, labels: {x: '{{ nope }}'}}":      `line 4: group "g", rule "a": label "x"`,
		"- name: g\n  rules:\n  - {alert: a, expr: 'up[5m]'}":                           "line 4: group \"g\", rule \"a\": the expression returns a range vector",
		"- name: g\n  rules:\n  - {alert: a, expression: up}":                           "line 4",
		"- name: g\n  rules:\n  -":                                                      "line 4",
		"- name: g\n  rules:\n  - {alert: a, expr: up, for: 5}":                         "line 4: for: ",
		"- name: g\n  query_offset: -1m":                                                "line 3: query_offset: ",
		"- name: g\n- name: g":                                                          `line 3: group name "g" is repeated`,
		"- name: g\n---\n---\ngroups: []":                                               "only one YAML document",
		"- name: g\n  labels:\n    <<: {a: b}\n    {{ $labels.job }}: down":             "", // The parser must not panic.
		"- name: g\n---\ngroups: []":                                                    "only one YAML document",
	} {
		path := filepath.Join(t.TempDir(), "rules.yml")
		if err := os.WriteFile(path, []byte("groups:\n"+text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := LoadFile(path, "t", StoredParser); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
	if _, err := ReadFiles([]string{"missing.yml"}); err == nil {
		t.Error("a missing file was accepted")
	}
}

func TestOversizedGroups(t *testing.T) {
	long := strings.Repeat("x", 100_000)
	for _, text := range []string{
		"name: g\nlabels: {a: " + long + "}\nrules:\n" + strings.Repeat("- {record: r, expr: up}\n", 30),
		"name: g\nrules:\n- {record: r, expr: &e " + long + "}\n" + strings.Repeat("- {record: r, expr: *e}\n", 30),
		"name: g\nrules:\n- &r {record: r, expr: 'up{a=~\"(" + long[:400] + ".){1000}\"}'}\n" + strings.Repeat("- *r\n", 15),
		"name: g\nrules:\n- {alert: a, expr: up, annotations: {a: '{{ 1 }}" + long + "'}}",
	} {
		if _, err := ParseGroup([]byte(text), "t", "n", StoredParser); err == nil || !strings.Contains(err.Error(), "er than") {
			t.Errorf("%.60q: %.200v", text, err)
		}
	}
}

func TestExpensiveGroupsAreRejected(t *testing.T) {
	var keys strings.Builder
	for i := range maxYAMLKeys + 1 {
		fmt.Fprintf(&keys, "k%d: v, ", i)
	}
	withLabel := func(value string) string {
		return "{name: g, labels: {a: '" + value + "'}, rules: [{alert: A, expr: up}]}"
	}
	repeated := "{" + strings.Repeat("a: b, ", maxYAMLKeys) + "}"
	for _, c := range [][2]string{
		{"labels: " + repeated, `line 1: duplicate key "a"`},
		{"name: g\n---\n" + repeated, "only one YAML document"},
		{"labels: {" + keys.String() + "}", "more than 256 keys"},
		{"rules: &a [*a]", "nested deeper"},
		{"rules: [&a [" + strings.Repeat("x,", 1000) + "], " + strings.Repeat("*a,", 1000) + "]", "larger than"},
		{"rules: [" + strings.Repeat("{x: y},", 1000) + "]", "unknown key"},
		{"{name: g, rules: [{expr: up, alert: " + strings.Repeat("x", 2000) + "}]}", "name is longer"},
		{`{name: g, rules: [{record: r, expr: 'up{a=~"(?i)` + strings.Repeat("[B-\U0001e900]", 200) + `"}'}]}`, "larger than"},
		{withLabel("{{ stack -9000000000 }}"), `"stack" is not defined`},
		{withLabel("{{ print (-9 | stack).X }}"), `"stack" is not defined`},
		{withLabel("{{" + strings.Repeat("(", 5000) + "1" + strings.Repeat(")", 5000) + "}}"), "nested deeper"},
		{withLabel(strings.Repeat("{{if 1}}", 500) + strings.Repeat("{{end}}", 500)), "nested deeper"},
	} {
		if _, err := ParseGroup([]byte(c[0]), "t", "n", StoredParser); err == nil || !strings.Contains(err.Error(), c[1]) || len(err.Error()) > 2*MaxErrorBytes {
			t.Errorf("%.60q: got %.200v, want %q", c[0], err, c[1])
		}
	}
}

func TestDefinitionRoundTrips(t *testing.T) {
	for _, prefix := range []string{"", " ", "\t", "\n", "\n  ", "\n\t", "\r\n"} {
		expr := prefix + "vector(1)\n> 0\n"
		for _, note := range []string{expr, prefix, "\u2028a\nb", "a\n\tb \n\n", "<<", "null", "1"} {
			g := mustParse(t, fmt.Sprintf("{name: g, interval: 2m, query_offset: 0s, limit: 1, labels: {a: %[2]q}, rules: "+
				"[{alert: A, expr: %[1]q, for: 1m, keep_firing_for: 3m, labels: {b: %[2]q}, annotations: {c: %[2]q}}, {record: r, expr: %[1]q, metadata: {type: gauge, unit: %[2]q, help: %[2]q}}]}", expr, note))
			if diff := cmp.Diff(g.RuleGroup, mustParse(t, g.Definition()).RuleGroup); diff != "" {
				t.Errorf("%q, %q (-want +got):\n%s", expr, note, diff)
			}
		}
	}
}

func TestMimirGroupFields(t *testing.T) {
	g := mustParse(t, "{name: g, evaluation_delay: 5m, align_evaluation_time_on_interval: true}")
	s := Settings{Interval: time.Minute, QueryOffset: time.Minute}
	if got := mustParse(t, g.Definition()).Schedule(&s); got != (Schedule{Interval: time.Minute, Offset: 5 * time.Minute}) {
		t.Errorf("the schedule is %+v", got)
	}
	if _, err := ParseGroup([]byte("{name: g, evaluation_delay: 5m, query_offset: 1m}"), "t", "n", StoredParser); err == nil {
		t.Error("conflicting offsets were accepted")
	}
}

func TestConstantExpressions(t *testing.T) {
	for text, want := range map[string]bool{
		"vector(1)": true, "1": true, "vector(pi()) > 0": true, "hour(vector(0))": true,
		"up or vector(1)": false, "day_of_week() == 0": false, "vector(time())": false, "timestamp(vector(1))": false,
	} {
		g := mustParse(t, fmt.Sprintf("{name: g, rules: [{alert: A, expr: %q}]}", text))
		if got := g.ParsedRules[0].IsConstant(); got != want {
			t.Errorf("%s is constant: %v", text, got)
		}
	}
}

func TestStoredExpressionsKeepTheirRegexps(t *testing.T) {
	const text = "sum(rate({a=~ # why\n '1', b!~`\\d\"+`, c=\"0\"}[5m])) / on() x{d=~\"\"} + info(up, {e=~\"é.+\"}) + {f!~''} + {g!~'|x'}"
	want, err := StoredParser.Parser.ParseExpr(text)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := StoredParser.ParseExpr(text); err != nil || got.String() != want.String() {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}
