package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

func validateText(text string) error {
	c, err := parseFile("herringbone.yml", []byte(text))
	if err != nil {
		return err
	}
	return c.Validate()
}

func TestRuleThatDropsEverythingIsRejected(t *testing.T) {
	for rules, reason := range map[string]string{
		`{source_labels: [user_id], action: drop}`:                 "match it with .+",
		`{source_labels: [a], regex: "x|.*", action: drop}`:        "matches all values",
		`{source_labels: [a], regex: "|[^x].*|x.*", action: drop}`: "matches all values",
		`{source_labels: [a, b], regex: ".+", action: drop}`:       "matches all values",
		`{source_labels: [a, b], regex: ".*;.*", action: drop}`:    "matches all values",
		`{source_labels: [__name__], regex: ".+", action: drop}`:   "matches all values",
		`{source_labels: [a, b], regex: "up", action: keep}`:       `joined with ";"`,
		`{source_labels: [__name__], regex: "", action: keep}`:     "matches no values",
		`{action: drop}`:                                                   "no source_labels",
		`{regex: "node_.*", action: keep}`:                                 "no source_labels",
		`{source_labels: [a], target_label: a, action: dropequal}`:         "with itself",
		`{regex: "job|instance", action: labelkeep}`:                       "removes __name__",
		`{action: labeldrop}`:                                              "removes __name__",
		`{source_labels: [user_id], regex: ".+", action: drop}`:            "",
		`{source_labels: [a], regex: "", action: drop}`:                    "",
		`{source_labels: [a], regex: "(?-s).*", action: drop}`:             "",
		`{source_labels: [a, b], regex: ".+;.*", action: drop}`:            "",
		`{source_labels: [a, b], separator: "", regex: up, action: keep}`:  "",
		`{source_labels: [a], regex: "(a|b)*a(a|b){20}", action: keep}`:    "",
		`{source_labels: [a], action: keep}`:                               "",
		`{regex: "debug_.*", action: drop}`:                                "",
		`{source_labels: [a], target_label: b, action: dropequal}`:         "",
		`{regex: "__name__|job", action: labelkeep}`:                       "",
		`{action: labeldrop}, {target_label: __name__, replacement: rest}`: "",
	} {
		err := validateText("receive_relabel_configs: [" + rules + "]")
		if (err == nil) != (reason == "") || !strings.Contains(fmt.Sprint(err), reason) {
			t.Errorf("%s: got %v, want %q", rules, err, reason)
		}
	}
}

func TestAllRelabellingIsChecked(t *testing.T) {
	for key, text := range map[string]string{
		"receive_relabel_configs":                                  "receive_relabel_configs: RULES",
		"forward.remote_write[0].write_relabel_configs":            "forward: {remote_write: [{url: 'http://127.0.0.1:1/', write_relabel_configs: RULES}]}",
		"alerting.alert_relabel_configs":                           "alerting: {alert_relabel_configs: RULES}",
		"alerting.alertmanagers[0].relabel_configs":                "alerting: {alertmanagers: [{relabel_configs: RULES}]}",
		"alerting.named_alertmanagers.eu[0].alert_relabel_configs": "alerting: {named_alertmanagers: {eu: [{alert_relabel_configs: RULES}]}}",
	} {
		err := validateText(strings.Replace(text, "RULES", "[{target_label: a, replacement: b}, {source_labels: [c], action: drop}]", 1))
		if !strings.Contains(fmt.Sprint(err), key+"[1] drops everything") {
			t.Errorf("%s: got %v", key, err)
		}
	}
}

// A proof that no string has an outcome must hold for all short strings.
func TestRegexSearchAgreesWithMatching(t *testing.T) {
	rng := seed.Rand(t)
	texts := []string{""}
	for i := 0; len(texts[i]) < 4; i++ {
		for _, r := range "aAb;\n" {
			texts = append(texts, texts[i]+string(r))
		}
	}
	parts := []string{".*", ".*", ".+", ".", "a", "(?i:a)", "[^a]*", ";", "|", "|", `\b`, `\B`, "^", "(?m:$)", "(?-s:.)*", "a?", ")|("}
	proofs := 0
	for range tier.Size(300, 1000, 20000) {
		expr := "^(?s:"
		for range 1 + rng.IntN(5) {
			expr += parts[rng.IntN(len(parts))]
		}
		expr += ")$"
		inputs := []string{"^(?s:.*)$", "^(?s:.+)$", "^(?s:.*;.*)$"}[rng.IntN(3)]
		isInput, isMatch := regexp.MustCompile(inputs).MatchString, regexp.MustCompile(expr).MatchString
		for _, outcome := range []bool{true, false} {
			if mayHaveOutcome(inputs, expr, outcome) {
				continue
			}
			proofs++
			if i := slices.IndexFunc(texts, func(s string) bool { return isInput(s) && isMatch(s) == outcome }); i >= 0 {
				t.Fatalf("%s on %s cannot give %t, but does for %q", expr, inputs, outcome, texts[i])
			}
		}
	}
	if proofs == 0 {
		t.Error("nothing was proven")
	}
}
