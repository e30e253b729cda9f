package runner

import (
	"testing"

	"herringbone/rules/spec"
)

func TestInputsAreMatchedByLabels(t *testing.T) {
	for expr, want := range map[string]int{
		`r`: 1, `r{g="1"}`: 1, `r{g="2"}`: 0, `r{g!="1"}`: 0, `r{x="2"}`: 1, `r{g=~"1|2"}`: 1, `{g="1"}`: 3, `{__name__=~"r|s"}`: 1,
		`ALERTS{alertname="A",t="x"}`: 1, `ALERTS{alertname="B"}`: 0,
	} {
		groups := settingsWith(t, "{name: a, rules: [{record: x, expr: '"+expr+"'}]}\n---\n"+
			"{name: b, rules: [{record: r, expr: up, labels: {g: '1'}}, {alert: A, expr: up, labels: {t: '{{ 1 }}'}}]}").Files
		if got := len(findInputs(&groups[0].ParsedRules[0], writersOf(groups[1:])["t"])); got != want {
			t.Errorf("%s: %d inputs", expr, got)
		}
	}
}

func TestBackfillOrder(t *testing.T) {
	groups := settingsWith(t, `{name: g, rules: [{record: d, expr: c + d}, {alert: A, expr: d}, {record: a, expr: up}, {record: x, expr: z}]}
---
{name: h, rules: [{record: b, expr: a}, {record: c, expr: b}, {record: z, expr: x}]}
---
{name: i, rules: [{record: f, expr: e}, {record: e, expr: up}, {record: p, expr: q}, {record: q, expr: p}]}`).Files
	var order string
	if VisitInBackfillOrder(groups, func(g *spec.Group, i int) { order += g.Rules[i].Record }); order != "abcdzxefpq" {
		t.Errorf("the order is %s", order)
	}
}
