package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/yaml"

	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
)

// releasedChart returns a directory with the chart of a release.
func releasedChart(t *testing.T, commit string) string {
	t.Helper()
	integrationtest.Needs(t, "the Git history")
	dir := t.TempDir()
	run(t, "sh", "-euc", `git -C ../.. archive "$1:deploy/helm" | tar -x -C "$2"`, "sh", commit, dir)
	return dir
}

// The objects equal the ones that the last release's chart renders. So names, selectors, volumes and the tag stay
// the same, and that release's image accepts the flags and the configuration.
func TestHelmKeepsReleasedObjects(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	previous := releasedChart(t, released)
	reused := t.TempDir() // helm upgrade --reuse-values renders the new templates with the old defaults.
	run(t, "cp", "-r", deploy+"helm/.", reused)
	run(t, "cp", previous+"/values.yaml", reused)
	for name, tt := range map[string]struct{ file, values string }{
		"one node": {"values.yaml", "insecure: true"},
		"secure":   {"secure.yaml", "serviceMonitor: {enabled: true, endpoint: {tlsConfig: {insecureSkipVerify: true}}}"},
		"cluster": {"cluster.yaml", `{insecure: true, readerPools: {a: 1}, grpc: {enabled: true}, storageClass: fast, serviceAccount: {create: true},
			ingress: {enabled: true, host: a}, args: [--config.expand-env], config: {rule_files: [a.yml]}, extraVolumes: [{name: tokens, emptyDir: {}}]}`},
	} {
		render := func(chart string) []any {
			text, err := helmTemplateOf(t, chart, tt.values, "--values="+chart+"/"+tt.file)
			if err != nil {
				t.Fatal(err)
			}
			return objects(t, name, text)
		}
		want := render(previous)
		for _, chart := range []string{deploy + "helm", reused} {
			if diff := cmp.Diff(want, render(chart)); diff != "" {
				t.Errorf("%s with %s:\n%s", name, chart, diff)
			}
		}
	}
}

func TestHelmTemplateNamesHaveAPrefix(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	var text string
	for _, content := range chartFiles(t, "templates/*") {
		text += content
	}
	for _, m := range regexp.MustCompile(`define "([^"]+)"`).FindAllStringSubmatch(text, -1) {
		if !strings.HasPrefix(m[1], "herringbone.") {
			t.Errorf("a parent chart can replace the template %s by accident", m[1])
		}
	}
}

// chartFiles returns the content of the chart's files by base name.
func chartFiles(t *testing.T, pattern string) map[string]string {
	t.Helper()
	names, err := filepath.Glob(deploy + "helm/" + pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("no files match %s: %v", pattern, err)
	}
	files := map[string]string{}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		files[filepath.Base(name)] = string(text)
	}
	return files
}

// The chart edits expressions as text, so the parser checks that it has only set the job of every selector.
func TestHelmAlertsSelectTheRelease(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	text, err := helmTemplateWith(t, "prometheusRule: {enabled: true}", openChart, "--show-only=templates/prometheusrule.yaml")
	if err != nil {
		t.Fatal(err)
	}
	type ruleFile struct {
		Groups []struct {
			Name  string
			Rules []map[string]any
		}
	}
	var got, want struct{ Spec ruleFile }
	if err := errors.Join(yaml.Unmarshal([]byte(text), &got), yaml.Unmarshal([]byte(chartFiles(t, "monitoring/rules.yml")["rules.yml"]), &want.Spec)); err != nil {
		t.Fatal(err)
	}
	last := len(got.Spec.Groups) - 1 // The chart adds this group.
	if pods := got.Spec.Groups[last].Rules; len(pods) != 1 || pods[0]["expr"] != `(count(up{job="hb"}) or vector(0)) < 1` {
		t.Errorf("without a ServiceMonitor, %s must select only the job: %v", podsMissing, pods)
	}
	got.Spec.Groups = got.Spec.Groups[:last]
	rewrite := func(file ruleFile, edit func(*parser.VectorSelector)) {
		for _, group := range file.Groups {
			for _, rule := range group.Rules {
				expr, err := parser.NewParser(parser.Options{}).ParseExpr(fmt.Sprint(rule["expr"]))
				if err != nil {
					t.Fatalf("%s: %v", rule["expr"], err)
				}
				parser.Inspect(expr, func(n parser.Node, _ []parser.Node) error {
					if selector, ok := n.(*parser.VectorSelector); ok {
						edit(selector)
					}
					return nil
				})
				rule["expr"] = expr.String()
			}
		}
	}
	rewrite(got.Spec, func(*parser.VectorSelector) {})
	rewrite(want.Spec, func(s *parser.VectorSelector) {
		s.LabelMatchers = slices.DeleteFunc(s.LabelMatchers, func(m *labels.Matcher) bool { return m.Name == "job" })
		s.LabelMatchers = append(s.LabelMatchers, labels.MustNewMatcher(labels.MatchEqual, "job", "hb"))
	})
	if diff := cmp.Diff(want, got); diff != "" || len(got.Spec.Groups) == 0 {
		t.Errorf("the PrometheusRule is empty, or differs from rules.yml:\n%s", diff)
	}
}

func TestHelmDashboards(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	text, err := helmTemplateWith(t, "dashboards: {enabled: true}", openChart, "--show-only=templates/dashboards.yaml")
	if err != nil {
		t.Fatal(err)
	}
	got := firstOf[corev1.ConfigMap](t, objects(t, "chart", text))
	for name, want := range chartFiles(t, "monitoring/grafana/*") {
		if strings.TrimSpace(got.Data["herringbone-"+name]) != strings.TrimSpace(want) {
			t.Errorf("%s differs from its source", name)
		}
	}
	if got.Labels["grafana_dashboard"] != "1" {
		t.Errorf("the sidecar does not select the labels %v", got.Labels)
	}
	if len(text) > 256<<10 {
		t.Errorf("%d bytes do not fit into the annotation of kubectl apply", len(text))
	}
}

func TestHelmPlatformValues(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	text, err := helmTemplate(t, `
fullnameOverride: store
podSecurityContext: {runAsUser: null, fsGroup: 7}
securityContext: {runAsGroup: 8}
extraEnvFrom: [{secretRef: {name: a}}]
initContainers: [{name: proxy, image: a}]
sidecars: [{name: sidecar, image: a}]
nodeNames: dns
migration: {enabled: true}
zoneLabel: zone
storageAnnotations: {backup: daily}
service: {type: LoadBalancer}
readerService: {type: NodePort}
readerPools: {a: 0}
readerAutoscaling: {maxReplicas: 9}
networkPolicy: {extraIngress: [{ports: [{port: 8080}]}]}
`, "production.yaml")
	if err != nil {
		t.Fatal(err)
	}
	all := objects(t, "chart", text)
	set, readers := firstOf[appsv1.StatefulSet](t, all), firstOf[appsv1.Deployment](t, all)
	node, reader := set.Spec.Template.Spec, readers.Spec.Template.Spec
	scaler, policy := firstOf[autoscalingv2.HorizontalPodAutoscaler](t, all).Spec, firstOf[networkingv1.NetworkPolicy](t, all).Spec
	wait := corev1.EnvVar{Name: "HERRINGBONE_CATALOG_WAIT_FOR_STORE", Value: "true"}
	for value, applied := range map[string]bool{
		"fullnameOverride":       set.Name == "store" && !regexp.MustCompile(`\bhb\b`).MatchString(text),
		"podSecurityContext":     node.SecurityContext.RunAsUser == nil && *node.SecurityContext.FSGroup == 7 && *node.SecurityContext.RunAsNonRoot,
		"securityContext":        *reader.Containers[0].SecurityContext.RunAsGroup == 8,
		"extraEnvFrom":           len(node.InitContainers[1].EnvFrom) == 1 && len(reader.Containers[0].EnvFrom) == 1,
		"initContainers":         node.InitContainers[0].Name == "proxy" && len(reader.InitContainers) == 1,
		"sidecars":               len(node.Containers) == 2 && len(reader.Containers) == 2,
		"migration":              slices.Equal(node.InitContainers[1].Args, append([]string{"migrate-storage", "--if-needed"}, node.Containers[0].Args...)),
		"waiting for the store":  slices.Contains(node.Containers[0].Env, wait) && slices.Contains(reader.Containers[0].Env, wait),
		"zoneLabel":              slices.Contains(node.Containers[0].Args, "--cluster.zone=$(POD_ZONE)") && *node.TopologySpreadConstraints[0].MinDomains == 3,
		"storageAnnotations":     set.Spec.VolumeClaimTemplates[0].Annotations["backup"] == "daily",
		"Service types":          strings.Count(text, "type: LoadBalancer") == 1 && strings.Count(text, "type: NodePort") == 2,
		"readerAutoscaling":      readers.Spec.Replicas == nil && scaler.ScaleTargetRef.Name == readers.Name && *scaler.MinReplicas == 2,
		"a pool of size 0":       strings.Count(text, "kind: HorizontalPodAutoscaler") == 1,
		"readerDisruptionBudget": strings.Count(text, "kind: PodDisruptionBudget") == 3,
		"policy's components":    slices.Equal(policy.PodSelector.MatchExpressions[0].Values, []string{"node", "reader", "reader-a"}),
		"policy's peers":         cmp.Equal(policy.Ingress[1].From[0].PodSelector, &policy.PodSelector),
		"extraIngress":           policy.Ingress[2].Ports[0].Port.IntVal == 8080,
	} {
		if !applied {
			t.Errorf("not applied: %s", value)
		}
	}
}

func TestHelmMaintenancePod(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	for values, claim := range map[string]string{
		"replicas: 2, maintenance: {enabled: true, ordinal: 2}":        "data-hb-2",
		"replicas: 0, maintenance: {enabled: true}, existingClaim: my": "my",
	} {
		all := renderChart(t, "{nodeNames: dns, "+values+"}", "cluster.yaml")
		pod := firstOf[appsv1.Deployment](t, all).Spec.Template
		if got := pod.Spec.Volumes[0].PersistentVolumeClaim.ClaimName; got != claim {
			t.Errorf("%s: the claim is %s", values, got)
		}
		const component = "app.kubernetes.io/component"
		for _, o := range all {
			if s, ok := o.(*corev1.Service); ok && slices.Contains([]string{"", pod.Labels[component]}, s.Spec.Selector[component]) {
				t.Errorf("the Service %s selects the maintenance pod", s.Name)
			}
		}
	}
}

// The guide's values give a valid configuration, and other rules leave the pods unchanged.
func TestHelmGuideValues(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	dir, files := t.TempDir(), kubeGuideFiles(t)
	var flags []string
	for _, name := range []string{"node.yaml", "storage.yaml", "scale.yaml", "rules.yaml"} {
		replaceFile(t, dir+"/"+name, files[name])
		flags = append(flags, "--values="+dir+"/"+name)
	}
	render := func(values string) []any {
		text, err := helmTemplateWith(t, values, flags...)
		if err != nil {
			t.Fatal(err)
		}
		return objects(t, "chart", text)
	}
	all := render("")
	p := newLocalPod(t, all)
	out, err := p.exec(append([]string{"config", "--all"}, p.container.Args...)...)
	for _, want := range []string{"watch_files: true", "/rule-groups/*.yml", "/etc/herringbone/tokens/grafana"} {
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("the configuration lacks %q: %v\n%s", want, err, out)
		}
	}
	if diff := cmp.Diff(firstOf[appsv1.StatefulSet](t, all), firstOf[appsv1.StatefulSet](t, render("ruleGroups: [{name: other}]"))); diff != "" {
		t.Errorf("changing the rules restarts the pods:\n%s", diff)
	}
}
