package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"

	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
)

const kubernetes = deploy + "kubernetes/"

// object returns an empty one of a kind.
func object(kind string) any {
	switch kind {
	case "StatefulSet":
		return &appsv1.StatefulSet{}
	case "Deployment":
		return &appsv1.Deployment{}
	case "Service":
		return &corev1.Service{}
	case "Secret":
		return &corev1.Secret{}
	case "ConfigMap":
		return &corev1.ConfigMap{}
	case "Namespace":
		return &corev1.Namespace{}
	case "PodDisruptionBudget":
		return &policyv1.PodDisruptionBudget{}
	case "NetworkPolicy":
		return &networkingv1.NetworkPolicy{}
	case "Ingress":
		return &networkingv1.Ingress{}
	case "ServiceAccount":
		return &corev1.ServiceAccount{}
	case "HorizontalPodAutoscaler":
		return &autoscalingv2.HorizontalPodAutoscaler{}
	case "ServiceMonitor", "PrometheusRule": // Custom resources, whose types are not a dependency.
		return &map[string]any{}
	}
	return nil
}

// manifests returns the objects of the files that the kustomization names. Each is read by the
// types of Kubernetes, which know every field.
func manifests(t *testing.T) (all []any) {
	t.Helper()
	text, err := os.ReadFile(kubernetes + "kustomization.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var k struct{ Resources []string }
	if err := yaml.Unmarshal(text, &k); err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(kubernetes + "*.yaml")
	if err != nil || len(files) != len(k.Resources)+1 {
		t.Errorf("%d files beside the kustomization, which names %v, %v", len(files)-1, k.Resources, err)
	}
	for _, name := range k.Resources {
		text, err := os.ReadFile(kubernetes + name)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, objects(t, name, string(text))...)
	}
	return all
}

// objects returns those of one text.
func objects(t *testing.T, name, text string) (all []any) {
	t.Helper()
	for part := range strings.SplitSeq(strings.TrimPrefix(text, "---\n"), "\n---\n") {
		var head struct{ Kind string }
		if err := yaml.Unmarshal([]byte(part), &head); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		o := object(head.Kind)
		if o == nil {
			t.Fatalf("%s has the unknown kind %q", name, head.Kind)
		}
		if err := yaml.UnmarshalStrict([]byte(part), o); err != nil {
			t.Errorf("%s: %s: %v", name, head.Kind, err)
		}
		all = append(all, o)
	}
	return all
}

// TestHelm: the chart is one, makes what Kubernetes reads, and is what the manifests are made of.
func TestHelm(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	integrationtest.Needs(t, "Helm")
	helm, err := findHelm()
	if err != nil {
		t.Fatal(err)
	}
	const chart = deploy + "helm"
	for name, values := range map[string]string{"one node": openChart, "cluster": "--values=" + chart + "/cluster.yaml", "secure": "--values=" + chart + "/secure.yaml"} {
		run(t, helm, "lint", "--strict", chart, values)
		release, namespace := strings.Repeat("r", 52), strings.Repeat("n", 63) // As long as they can be.
		text, err := exec.Command(helm, "template", release, chart, "--kube-version", "1.30", values, "--namespace", namespace).Output()
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for _, o := range objects(t, name, string(text)) {
			if s, ok := o.(*appsv1.StatefulSet); ok {
				if p := s.Spec.Template.Spec; p.SetHostnameAsFQDN != nil {
					t.Error("a pod has a host's name that is too long for the kernel")
				}
				args := s.Spec.Template.Spec.Containers[0].Args
				knownFlags(t, name, args)
				check := []string{"check-config"}
				for _, a := range args {
					if strings.Contains(a, "$(POD)") {
						check = append(check, strings.NewReplacer("$(POD)", release+"-10", "$(NAMESPACE)", namespace).Replace(a))
					}
				}
				run(t, adapterBinary, check...)
			}
		}
	}
	if out, err := exec.Command(helm, "template", chart, "--kube-version", "1.30", "--set", "replicas=3").CombinedOutput(); err == nil || !strings.Contains(string(out), "config.catalog") {
		t.Errorf("a cluster without a catalog: %v\n%s", err, out)
	}
	made := t.TempDir()
	run(t, "make", "-C", "../..", "manifests", "HELM="+helm, "MANIFESTS="+made)
	for _, name := range []string{"nodes.yaml", "readers.yaml"} {
		want, err := os.ReadFile(filepath.Join(made, name))
		got, gotErr := os.ReadFile(kubernetes + name)
		if diff := cmp.Diff(string(want), string(got)); err != nil || gotErr != nil || diff != "" {
			t.Errorf("%s is not what make manifests writes: %v, %v\n%s", name, err, gotErr, diff)
		}
	}
}

// TestKubernetes: the manifests are what Kubernetes reads, name each other, and give the node
// flags and calls that it has.
func TestKubernetes(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	var pods []corev1.PodTemplateSpec
	var services []*corev1.Service
	var secret *corev1.Secret
	for _, o := range manifests(t) {
		switch o := o.(type) {
		case *appsv1.StatefulSet:
			pods = append(pods, o.Spec.Template)
		case *appsv1.Deployment:
			pods = append(pods, o.Spec.Template)
		case *corev1.Service:
			services = append(services, o)
		case *corev1.Secret:
			secret = o
		}
	}
	if len(pods) != 2 || len(services) != 3 || secret == nil {
		t.Fatalf("%d kinds of pods, %d services, secret %v", len(pods), len(services), secret)
	}
	n := newNode(t, "")
	n.startReady()
	for _, p := range pods {
		checkPod(t, n, &p, secret)
	}
	for _, s := range services {
		if !slices.ContainsFunc(pods, func(p corev1.PodTemplateSpec) bool { return selects(s, &p) }) {
			t.Errorf("service %s has no pods", s.Name)
		}
	}
	for _, p := range pods {
		if slices.ContainsFunc(p.Spec.Containers[0].Env, func(e corev1.EnvVar) bool { return strings.Contains(e.Name, "INSECURE") }) {
			t.Errorf("the pods %v allow unauthenticated access", p.Labels)
		}
	}
	config, err := os.ReadFile(kubernetes + "adapter.yml")
	if err != nil {
		t.Fatal(err)
	}
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	unedited := strings.ReplaceAll(string(config), "/etc/herringbone/secret/postgres-password", password)
	out, err := exec.CommandContext(t.Context(), adapterBinary, "check-config", "--config.file="+newNode(t, unedited).config).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "without certificates") {
		t.Errorf("adapter.yml opens the cluster port without being edited: %v\n%s", err, out)
	}
	checked := newNode(t, strings.Replace(unedited, "# insecure: true", "insecure: true", 1))
	for _, roles := range []string{"ingest,query,compact", "query"} {
		out, err := exec.CommandContext(t.Context(), adapterBinary, "check-config", "--config.file="+checked.config, "--roles="+roles).CombinedOutput()
		if err != nil {
			t.Errorf("adapter.yml with the roles %s: %v\n%s", roles, err, out)
		}
	}
}

func selects(s *corev1.Service, p *corev1.PodTemplateSpec) bool {
	for name, v := range s.Spec.Selector {
		if p.Labels[name] != v {
			return false
		}
	}
	for _, port := range s.Spec.Ports {
		if !slices.ContainsFunc(p.Spec.Containers[0].Ports, func(c corev1.ContainerPort) bool { return c.ContainerPort == port.Port }) {
			return false
		}
	}
	return true
}

func checkPod(t *testing.T, n *runningNode, p *corev1.PodTemplateSpec, secret *corev1.Secret) {
	t.Helper()
	c := &p.Spec.Containers[0]
	knownFlags(t, "kubernetes", c.Args)
	for _, probe := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		if probe == nil {
			continue
		}
		if _, err := n.get(probe.HTTPGet.Path); err != nil {
			t.Errorf("probe: %v", err)
		}
	}
	if c.Lifecycle == nil || c.Lifecycle.PreStop == nil || c.Lifecycle.PreStop.Sleep == nil {
		t.Error("new connections are refused until nobody is sent to a pod that ends")
	}
	if r := c.ReadinessProbe; r.FailureThreshold < 2 || r.TimeoutSeconds < 2 {
		t.Errorf("one late answer takes a node out: %+v", r)
	}
	for _, e := range c.Env {
		if e.ValueFrom == nil || e.ValueFrom.SecretKeyRef == nil {
			continue
		}
		if _, there := secret.StringData[e.ValueFrom.SecretKeyRef.Key]; !there || e.ValueFrom.SecretKeyRef.Name != secret.Name {
			t.Errorf("the secret has no %s", e.ValueFrom.SecretKeyRef.Key)
		}
	}
	for _, m := range c.VolumeMounts {
		if m.Name != "data" && !slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name }) {
			t.Errorf("there is no volume %s", m.Name)
		}
	}
}

// Nodes get their ordinal, and readers an address for parts of split queries.
func TestKubernetesPodIdentity(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	all := manifests(t)
	fields := map[string]string{"metadata.labels['apps.kubernetes.io/pod-index']": "4", "status.podIP": "127.0.0.2"}
	for want, pod := range map[string]corev1.PodTemplateSpec{
		"ordinal: 4":       firstOf[appsv1.StatefulSet](t, all).Spec.Template,
		"[127.0.0.2]:9295": firstOf[appsv1.Deployment](t, all).Spec.Template,
	} {
		cmd := exec.CommandContext(t.Context(), adapterBinary, "config")
		var variables []string
		for _, e := range pod.Spec.Containers[0].Env {
			value := strings.NewReplacer(variables...).Replace(e.Value)
			if e.ValueFrom != nil && e.ValueFrom.FieldRef != nil {
				value = fields[e.ValueFrom.FieldRef.FieldPath]
			}
			variables, cmd.Env = append(variables, "$("+e.Name+")", value), append(cmd.Env, e.Name+"="+value)
		}
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("the configuration lacks %q: %v\n%s", want, err, out)
		}
	}
}
