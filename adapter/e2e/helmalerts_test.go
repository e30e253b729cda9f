package e2e

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/promql/parser"
	"sigs.k8s.io/yaml"

	"herringbone/internal/tier"
)

// podsMissing exists only in the chart, which knows how many pods there should be.
const podsMissing = "HerringbonePodsMissing"

// Node 1 disappears after 20 minutes, while an extra reader keeps the number of pods up. After 40 minutes, no pod is left.
const podsMissingTest = `
rule_files: [rules.yml]
tests:
  - input_series:
      - { series: 'up{job="hb",namespace="ns",service="hb",pod="hb-0"}', values: 1x40 stale }
      - { series: 'up{job="hb",namespace="ns",service="hb",pod="hb-1"}', values: 1x20 stale }
      - { series: 'up{job="hb",namespace="ns",service="hb",pod="hb-2"}', values: 1x40 stale }
      - { series: 'up{job="hb",namespace="ns",service="hb-queries",pod="hb-readers-5d8f-a"}', values: 1x40 stale }
      - { series: 'up{job="hb",namespace="ns",service="hb-queries",pod="hb-readers-5d8f-b"}', values: 1x40 stale }
      - { series: 'up{job="hb",namespace="ns",service="hb-queries-team",pod="hb-readers-team-7c9b-a"}', values: 1x40 stale }
      - { series: 'up{job="hb",namespace="other",service="hb",pod="hb-1"}', values: 1x60 }
    alert_rule_test:
      - { alertname: HerringbonePodsMissing, eval_time: 29m }
      - alertname: HerringbonePodsMissing
        eval_time: 32m
        exp_alerts:
          - exp_labels: { severity: page, namespace: ns, job: hb, component: node }
            exp_annotations:
              summary: Prometheus finds only 2 of 3 pods of hb.
              runbook: docs/runbook.md#herringbonepodsmissing
              runbook_url: https://git.example.org/main/docs/runbook.md#herringbonepodsmissing
    promql_expr_test:
      - expr: count by (component) (ALERTS{alertstate="firing"})
        eval_time: 52m
        exp_samples:
          - { labels: '{component="node"}', value: 1 }
          - { labels: '{component="reader"}', value: 1 }
          - { labels: '{component="reader-team"}', value: 1 }
`

func TestHelmAlertsNoticeMissingPods(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	text, err := helmTemplateWith(t, `{readers: 1, readerPools: {team: 1}, serviceMonitor: {enabled: true},
		prometheusRule: {enabled: true, runbookBaseURL: "https://git.example.org/main/"}}`,
		"--namespace=ns", "--values="+deploy+"helm/cluster.yaml", "--show-only=templates/prometheusrule.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var object struct{ Spec json.RawMessage }
	if err := yaml.Unmarshal([]byte(text), &object); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	replaceFile(t, dir+"/rules.yml", string(object.Spec))
	replaceFile(t, dir+"/test.yml", podsMissingTest)
	promtool(t, nil, "test", "rules", dir+"/test.yml")
}

// kube-prometheus-stack groups and routes alerts by namespace.
func TestAlertsKeepNamespace(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	for _, rule := range alertRules(t) {
		expr, err := parser.NewParser(parser.Options{}).ParseExpr(rule.Expr)
		if err != nil {
			t.Fatal(err)
		}
		parser.Inspect(expr, func(n parser.Node, _ []parser.Node) error {
			if a, ok := n.(*parser.AggregateExpr); ok && slices.Contains(a.Grouping, "namespace") == a.Without {
				t.Errorf("%s%s drops the namespace in %s", rule.Alert, rule.Record, a)
			}
			return nil
		})
	}
}
