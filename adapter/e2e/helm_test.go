package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/yaml"

	"herringbone/adapter/server/servertest"
	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
)

// openChart is the flag with which the chart renders without TLS.
const openChart = "--set=insecure=true"

// renderChart returns the objects of the release "hb" for values in YAML and for values files of the chart.
func renderChart(t *testing.T, values string, files ...string) []any {
	t.Helper()
	text, err := helmTemplate(t, values, files...)
	if err != nil {
		t.Fatal(err)
	}
	return objects(t, "chart", text)
}

func helmTemplate(t *testing.T, values string, files ...string) (string, error) {
	t.Helper()
	var flags []string
	for _, file := range files {
		flags = append(flags, "--values="+deploy+"helm/"+file)
	}
	return helmTemplateWith(t, values, flags...)
}

func helmTemplateWith(t *testing.T, values string, flags ...string) (string, error) {
	t.Helper()
	return helmTemplateOf(t, deploy+"helm", values, flags...)
}

func helmTemplateOf(t *testing.T, chart, values string, flags ...string) (string, error) {
	t.Helper()
	integrationtest.Needs(t, "Helm")
	helm, err := findHelm()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), helm, "template", "hb", chart, "--kube-version=1.30")
	cmd.Args = append(cmd.Args, flags...)
	var stderr strings.Builder
	cmd.Args, cmd.Stdin, cmd.Stderr = append(cmd.Args, "--values=-"), strings.NewReader(values), &stderr
	text, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("helm template: %w: %s", err, &stderr)
	}
	return string(text), nil
}

// firstOf returns the first object of type T.
func firstOf[T any](t *testing.T, all []any) *T {
	t.Helper()
	for _, o := range all {
		if found, ok := o.(*T); ok {
			return found
		}
	}
	t.Fatalf("the chart has no %T", new(T))
	return nil
}

// localPod stands in for the kubelet. It runs the container of the StatefulSet as a local process, with
// its volumes in a temporary directory and its ports on loopback.
type localPod struct {
	t             *testing.T
	container     corev1.Container
	address, grpc string
	local         *strings.Replacer // Rewrites paths and addresses in the pod to local ones.
	env           []string
	certificate   tls.Certificate // In every Secret that the chart does not create.
}

func newLocalPod(t *testing.T, all []any) *localPod {
	t.Helper()
	spec, root := firstOf[appsv1.StatefulSet](t, all).Spec.Template.Spec, t.TempDir()
	p := &localPod{t: t, container: spec.Containers[0], address: freeAddress(t), grpc: freeAddress(t)}
	p.local = strings.NewReplacer("/etc/herringbone", root+"/etc/herringbone", "0.0.0.0:4317", p.grpc, "$(POD)", "hb-0", "$(NAMESPACE)", "default")
	// The environment of the images up to 0.10.0, which the container's environment overrides.
	p.env = []string{"HERRINGBONE_DATA_DIR=" + root + "/data", "HERRINGBONE_WEB_LISTEN_ADDRESS=" + p.address, "HERRINGBONE_WEB_INSECURE_ALLOW_UNAUTHENTICATED=true"}
	for _, e := range p.container.Env {
		if e.ValueFrom == nil {
			p.env = append(p.env, e.Name+"="+e.Value)
		}
	}
	provided := p.providedSecret()
	for _, m := range p.container.VolumeMounts {
		var files map[string]string
		i := slices.IndexFunc(spec.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name })
		switch {
		case m.Name == "data":
		case i < 0:
			t.Fatalf("there is no volume %s", m.Name)
		case spec.Volumes[i].ConfigMap != nil:
			files = firstOf[corev1.ConfigMap](t, all).Data
		case spec.Volumes[i].Secret != nil && spec.Volumes[i].Secret.SecretName == "hb-web":
			files = firstOf[corev1.Secret](t, all).StringData
		case spec.Volumes[i].Secret != nil:
			files = provided
		}
		if err := os.MkdirAll(root+m.MountPath, 0o700); err != nil {
			t.Fatal(err)
		}
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(root, m.MountPath, name), []byte(p.local.Replace(text)), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	return p
}

// providedSecret returns the files of a Secret that the user creates.
func (p *localPod) providedSecret() map[string]string {
	dir := p.t.TempDir()
	servertest.MakeCertificate(p.t, dir+"/crt", dir+"/key")
	cert, err := os.ReadFile(dir + "/crt")
	if err != nil {
		p.t.Fatal(err)
	}
	key, err := os.ReadFile(dir + "/key")
	if err != nil {
		p.t.Fatal(err)
	}
	if p.certificate, err = tls.X509KeyPair(cert, key); err != nil {
		p.t.Fatal(err)
	}
	return map[string]string{
		"tls.crt": string(cert), "tls.key": string(key), "ca.crt": string(cert), "postgres-password": "x",
		"web.yml": "tls_server_config: {cert_file: tls.crt, key_file: tls.key}\n" + basicAuthUsers(p.t),
	}
}

func basicAuthUsers(t *testing.T) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(servertest.Password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("basic_auth_users: {%s: %q}", servertest.User, hash)
}

// command returns the arguments of env(1) that run herringbone in the pod.
func (p *localPod) command(args ...string) []string {
	out := append(slices.Clone(p.env), adapterBinary)
	for _, a := range args {
		out = append(out, p.local.Replace(a))
	}
	return out
}

func (p *localPod) exec(args ...string) (string, error) {
	out, err := exec.CommandContext(p.t.Context(), "env", p.command(args...)...).CombinedOutput()
	return string(out), err
}

// status returns the status of a GET request, or 0 if it fails. Like the kubelet, it does not verify the server.
func (p *localPod) status(url string, certificates ...tls.Certificate) int {
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: certificates},
	}}
	res, err := client.Get(url)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	return res.StatusCode
}

func (p *localPod) probe(probe *corev1.Probe) error {
	if probe.Exec != nil {
		if out, err := p.exec(probe.Exec.Command[1:]...); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	url := strings.ToLower(string(probe.HTTPGet.Scheme)) + "://" + p.address + probe.HTTPGet.Path
	if status := p.status(url); status != http.StatusOK {
		return fmt.Errorf("%s returned %d", url, status)
	}
	return nil
}

// start starts the node and waits until all its probes pass.
func (p *localPod) start() {
	p.t.Helper()
	node := start(p.t, "pod", "env", p.command(p.container.Args...)...)
	for _, probe := range []*corev1.Probe{p.container.StartupProbe, p.container.LivenessProbe, p.container.ReadinessProbe} {
		await(p.t, "a probe to pass", time.Minute, func() error {
			if node.ended() {
				p.t.Fatalf("the node exited: %v", node.err)
			}
			return p.probe(probe)
		})
	}
}

func TestHelmPodStarts(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	for name, tt := range map[string]struct {
		values, prefix string
		files          []string
		scheme, user   string
		anonymous      int // The status of a query without credentials.
	}{
		"insecure": {values: "insecure: true", scheme: "http", anonymous: 200},
		"tokens":   {files: []string{"secure.yaml"}, values: "grpc: {enabled: true}", scheme: "https", anonymous: 401},
		"passwords and a route prefix": {
			values: "tls: {secret: s}\nargs: [--web.external-url=https://example.org/store/]\nwebConfig: {" + basicAuthUsers(t) + "}",
			prefix: "/store", scheme: "https", user: "ann:correct%20horse@", anonymous: 401,
		},
		"own web configuration": {
			values: "insecure: false\nsecret: s\nargs: [--web.config.file=/etc/herringbone/secret/web.yml]",
			scheme: "https", user: "ann:correct%20horse@", anonymous: 401,
		},
		"route prefix in the environment": {
			values: "insecure: true\nextraEnv: [{name: HERRINGBONE_WEB_EXTERNAL_URL, value: 'https://example.org/store/'}]",
			prefix: "/store", scheme: "http", anonymous: 200,
		},
		"client certificates": {
			values: "extraEnv: [{name: HERRINGBONE_URL, value: 'not://used'}]\ntls: {secret: s}\nwebConfig: {tls_server_config: {client_auth_type: RequireAndVerifyClientCert, client_ca_file: /etc/herringbone/tls/ca.crt}}",
			scheme: "https",
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newLocalPod(t, renderChart(t, tt.values, tt.files...))
			// The test listens on loopback, so check separately that the pod's real address is allowed.
			if out, err := p.exec(append([]string{"check-config", "--web.listen-address=0.0.0.0:9201"}, p.container.Args...)...); err != nil {
				t.Fatalf("check-config: %v: %s", err, out)
			}
			p.start()
			query := p.address + tt.prefix + "/api/v1/query?query=1"
			if got := p.status(tt.scheme + "://" + query); got != tt.anonymous {
				t.Errorf("a query without credentials returned %d, want %d", got, tt.anonymous)
			}
			if name == "tokens" {
				conn, err := net.Dial("tcp", p.grpc)
				if err != nil {
					t.Fatalf("gRPC port: %v", err)
				}
				_ = conn.Close()
			} else if got := p.status(tt.scheme+"://"+tt.user+query, p.certificate); got != 200 {
				t.Errorf("a query with credentials returned %d", got)
			}
		})
	}
}

// Values that ask for security never produce an open node, even with an old image that allows one.
func TestHelmFailsClosed(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	for _, values := range []string{"insecure: false", "tls: {secret: s}"} {
		p := newLocalPod(t, renderChart(t, values))
		out, err := p.exec(append([]string{"check-config", "--web.listen-address=0.0.0.0:9201"}, p.container.Args...)...)
		if err == nil || !strings.Contains(out, "refusing to listen") {
			t.Errorf("%s: %v: %s", values, err, out)
		}
	}
	for values, files := range map[string][]string{
		"":                                 {"cluster.yaml", "secure.yaml"},
		"config: {tenants: {mode: token}}": {"cluster.yaml"},
	} {
		if _, err := helmTemplate(t, values, files...); err == nil || !strings.Contains(err.Error(), "set clusterTLS.secret") {
			t.Errorf("tokens beside an open cluster port, with %v and %q: got %v", files, values, err)
		}
	}
	if text, err := helmTemplate(t, "clusterTLS: {allowInsecure: true}", "cluster.yaml", "secure.yaml"); err != nil || strings.Contains(text, `UNAUTHENTICATED, value: "true"`) {
		t.Errorf("secure.yaml does not close cluster.yaml: %v", err)
	}
	for values, want := range map[string]string{
		"":                                   "see secure.yaml",
		"config: {tenants: {mode: token}}":   "see secure.yaml",
		"args: [--web.config.file=/web.yml]": "set insecure: false if it enables TLS",
	} {
		if _, err := helmTemplate(t, values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", values, err, want)
		}
	}
}

func TestHelmRejectsValues(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	for values, want := range map[string]string{
		"{readers: 2, config: {cluster: {replicas: 3}}}":               "readers require config.catalog",
		"{readers: 2, config: {catalog: {url: a}, bucket: {url: b}}}":  "readers require config.cluster.replicas",
		"{replicas: 3, config: {catalog: {url: a}, bucket: {url: b}}}": "config.cluster.replicas of at least 2",
		"readerPools: {team-a: 2}":                                     "readerPools requires config.cluster.replicas",
		"readerPools: {Team_A: 2}":                                     "Team_A",
		"replicas: three":                                              "does not match pattern",
		"tls: {secretName: s}":                                         "secretName",
		"podLabels: {app.kubernetes.io/name: a}":                       "remove it from podLabels",
		"config: {cluster: {replicas: 3, listen: '0.0.0.0:7946'}}":     "port 9295",
		"config: {postgres: {listen: '0.0.0.0'}}":                      "must end with a port number",
		"args: [--web.external-url]":                                   "needs a value",
		"args: [--config.file=/a.yml]":                                 "remove it from args",
		"replicaCount: 3":                                              "replicaCount",
		"insecure: 'False'":                                            "does not match pattern",
		"grpc: {enabled: 'false'}":                                     "want boolean",
		"args: [--web.listen-address=0.0.0.0:8080]":                    "port 9201",
		"args: [--web.listen-address=127.0.0.1:9201]":                  "port 9201",
		"args: [--web.listen-address, '0.0.0.0:8080']":                 "port 9201",
		"{insecure: false, config: {cluster: {insecure: true}}}":       "set clusterTLS.secret",
		"webConfig: {tls_server_config: {client_allowed_sans: [a]}}":   "set probes.certFile",
		"extraEnv: [{name: HERRINGBONE_WEB_ROUTE_PREFIX, valueFrom: {fieldRef: {fieldPath: a}}}]": "not valueFrom",

		"migration: {enabled: true}":                        "requires nodeNames",
		"{migration: {enabled: true}, nodeNames: pod}":      "requires a destination",
		"{maintenance: {enabled: true}, nodeNames: pod}":    "replicas: 0",
		"{maintenance: {enabled: true}, replicas: 0}":       "requires nodeNames",
		"config: {tokens: [{name: a}]}":                     "set tokenSecret",
		"{tokenSecret: s, config: {tokens: [{name: a/b}]}}": "cannot be a key",
		"serviceMonitor: {token: {name: s}}":                "key",

		"{migration: {enabled: true}, nodeNames: pod, config: {catalog: {url: a}, cluster: {replicas: 3}}}":                        "no quorum",
		"{existingClaim: a, replicas: 3, config: {catalog: {url: a}, bucket: {url: b}, cluster: {replicas: 3}}}":                   "only with one replica",
		"{readers: 3, readerAutoscaling: {maxReplicas: 2}, config: {catalog: {url: a}, bucket: {url: b}, cluster: {replicas: 3}}}": "at least 3",
	} {
		if _, err := helmTemplateWith(t, values, "--set=tls.secret=s"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", values, err, want)
		}
	}
}

// TestHelmAcceptsValues renders the chart and its notes as a conditional subchart, with unusual but correct values.
func TestHelmAcceptsValues(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	parent := t.TempDir()
	if err := errors.Join(
		os.CopyFS(parent+"/charts/herringbone", os.DirFS(deploy+"helm")),
		os.WriteFile(parent+"/Chart.yaml", []byte("{apiVersion: v2, name: stack, version: 1.0.0, dependencies: [{name: herringbone, version: '>=0.1.0-0', condition: herringbone.enabled}]}"), 0o600),
		os.WriteFile(parent+"/values.yaml", []byte("herringbone: {insecure: true}"), 0o600),
		os.Mkdir(parent+"/templates", 0o700),
		os.WriteFile(parent+"/templates/notes.yaml", []byte(`notes: {{ include "stack/charts/herringbone/templates/NOTES.txt" .Subcharts.herringbone | quote }}`), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	const shared = "catalog: {url: a}, bucket: {url: b}"
	for values, want := range map[string][]string{
		"x-memory: &m {memory: 3Gi}, resources: {limits: *m}":                                  {"memory: 3Gi"},
		"replicas: '3', readers: '2', config: {" + shared + ", cluster: {replicas: 3}}":        {"--cluster.advertise", "name: hb-readers"},
		"readerPools: {a: 4, b: 1}, config: {" + shared + ", cluster: {replicas: 3}}":          {"replicas: 4", "--cluster.query-pool=a", "name: hb-queries-b"},
		"readers: '0', insecure: 'true', storageClass: null":                                   {`UNAUTHENTICATED, value: "true"`, "can read and write all data"},
		"args: [--web.external-url, 'https://example.org/m', --web.max-connections, 50000000]": {`path: "/m/-/healthy"`, `- "50000000"`},
		"image: {tag: 0.3}":                           {"image: herringbone:0.3\n", "Quote the tag"},
		"config: {cluster: {listen: '0.0.0.0:7946'}}": {"0.0.0.0:7946"},
		"config: {tenants: {mode: off}}":              {`mode: "off"`},

		"serviceMonitor: {enabled: true}, config: {tenants: {mode: header}}": {"Set serviceMonitor.token"},
		"existingClaim: my": {`claimName: "my"`},
		"networkPolicy: {enabled: false}, config: {cluster: {insecure: true}}":                {"disabled too", "delete pods --selector app.kubernetes.io/name=hb,"},
		"serviceMonitor: {enabled: true}, tls: {secret: s}, config: {tenants: {mode: token}}": {"serverName: hb.default.svc", "has no credentials"},
	} {
		text, err := helmTemplateOf(t, parent, "herringbone: {enabled: true, "+values+"}")
		if err != nil {
			t.Errorf("%s: %v", values, err)
			continue
		}
		for _, part := range want {
			if !strings.Contains(text, part) {
				t.Errorf("%s: the output lacks %q", values, part)
			}
		}
	}
}

// A node whose name has changed cannot open its volume.
func TestHelmKeepsNodeNames(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const cluster = "replicas: 3\nconfig: {catalog: {url: a}, bucket: {url: b}, cluster: {replicas: 3}}\n"
	const dnsName = "--catalog.node=$(POD).hb-nodes.$(NAMESPACE).svc.cluster.local"
	for _, tt := range []struct {
		installedArg, values string
		want                 bool
	}{
		{"--shutdown.timeout=60s", cluster, false},
		{"--shutdown.timeout=60s", cluster + "nodeNames: dns", true},
		{dnsName, "replicas: 1", true},
		{dnsName, cluster, true},
		{dnsName, cluster + "nodeNames: pod", false},
	} {
		text, err := helmTemplateWith(t, tt.values, openChart, "--dry-run=server", "--kubeconfig="+installedRelease(t, tt.installedArg))
		if err != nil || strings.Contains(text, dnsName) != tt.want {
			t.Errorf("installed with %s, upgraded to %q: want DNS names: %t, error: %v", tt.installedArg, tt.values, tt.want, err)
		}
	}
}

// installedRelease returns the kubeconfig of a fake API server with a StatefulSet whose container has one argument.
func installedRelease(t *testing.T, arg string) string {
	t.Helper()
	responses := map[string]string{
		"/apis/apps/v1": `{"kind": "APIResourceList", "groupVersion": "apps/v1", "resources": [{"name": "statefulsets", "kind": "StatefulSet", "namespaced": true}]}`,
		"/apis/apps/v1/namespaces/default/statefulsets/hb": `{"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": {"template": {"spec": {"containers": [{"args": ["` + arg + `"]}]}}}}`,
	}
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte(responses[r.URL.Path]))
	}))
	t.Cleanup(api.Close)
	file := filepath.Join(t.TempDir(), "kubeconfig")
	text := "current-context: c\ncontexts: [{name: c, context: {cluster: c}}]\nclusters: [{name: c, cluster: {server: '" + api.URL + "'}}]\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestHelmClusterPortAndProbeCertificate(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	text, err := helmTemplate(t, `
config: {cluster: {listen: ""}}
clusterTLS: {allowInsecure: true}
webConfig: {tls_server_config: {client_auth_type: VerifyClientCertIfGiven, client_allowed_sans: [a]}}
probes: {certFile: /a.crt, keyFile: /a.key}
`, "cluster.yaml", "secure.yaml")
	for _, want := range []string{"listen: 0.0.0.0:9295", "--cert-file=/a.crt", "--key-file=/a.key"} {
		if !strings.Contains(text, want) {
			t.Errorf("the chart lacks %q: %v", want, err)
		}
	}
}

func TestHelmAcceptsAVariableAsSQLAddress(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	if text, err := helmTemplateWith(t, "config: {postgres: {listen: '${ADDRESS}'}}", openChart); err != nil || strings.Contains(text, "targetPort: postgres") {
		t.Errorf("error %v, chart:\n%s", err, text)
	}
}

func TestHelmTagTimeoutAndSQLPorts(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	text, err := helmTemplate(t, `
image: {tag: 20260131}
args: [--shutdown.timeout=2m]
config: {postgres: {listen: "0.0.0.0:5433"}, flight: {listen: ":8815"}}
`, "cluster.yaml")
	if err != nil {
		t.Fatal(err)
	}
	objects(t, "chart", text)
	for part, want := range map[string]int{
		"image: herringbone:20260131": 2, "--shutdown.timeout": 2, "GracePeriodSeconds: 150": 1, "GracePeriodSeconds: 135": 1,
		"name: postgres, containerPort: 5433": 2, "port: 5433, targetPort: postgres": 2, "{ port: postgres }": 1,
		"name: flight, containerPort: 8815": 2, "port: 8815, targetPort: flight": 2, "{ port: flight }": 1,
	} {
		if got := strings.Count(text, part); got != want {
			t.Errorf("%q occurs %d times, want %d", part, got, want)
		}
	}
}

func TestHelmProductionValues(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	all := renderChart(t, `
clusterTLS: {secret: peers}
grpc: {enabled: true}
serviceAccount: {create: true, annotations: {role: metrics}}
ingress: {enabled: true, host: metrics.example.org, className: nginx, tlsSecret: public}
serviceMonitor: {enabled: true, endpoint: {interval: 30s}}
image: {pullSecrets: [{name: registry}]}
extraEnv: [{name: EXTRA, value: "1"}]
extraVolumes: [{name: extra, emptyDir: {}}]
extraVolumeMounts: [{name: extra, mountPath: /extra}]
podLabels: {team: a}
podAnnotations: {prometheus.io/scrape: "false"}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]
priorityClassName: high
affinity: {nodeAffinity: {}}
`, "cluster.yaml", "secure.yaml")
	nodes := firstOf[appsv1.StatefulSet](t, all).Spec.Template
	for _, pod := range []corev1.PodTemplateSpec{nodes, firstOf[appsv1.Deployment](t, all).Spec.Template} {
		s, c := pod.Spec, pod.Spec.Containers[0]
		for value, applied := range map[string]bool{
			"serviceAccount": s.ServiceAccountName == firstOf[corev1.ServiceAccount](t, all).Name,
			"cluster port":   slices.ContainsFunc(c.Ports, func(p corev1.ContainerPort) bool { return p.Name == "cluster" }),
			"pullSecrets":    len(s.ImagePullSecrets) == 1,
			"extraEnv":       c.Env[len(c.Env)-1].Name == "EXTRA",
			"extraVolumes":   s.Volumes[len(s.Volumes)-1].Name == "extra" && c.VolumeMounts[len(c.VolumeMounts)-1].Name == "extra",
			"pod metadata":   pod.Labels["team"] == "a" && pod.Annotations["prometheus.io/scrape"] == "false",
			"scheduling":     s.NodeSelector["disk"] == "ssd" && len(s.Tolerations) == 1 && len(s.TopologySpreadConstraints) == 1 && s.PriorityClassName == "high",
			"affinity":       s.Affinity != nil && s.Affinity.NodeAffinity != nil,
			"tls":            c.ReadinessProbe.HTTPGet.Scheme == corev1.URISchemeHTTPS,
		} {
			if !applied {
				t.Errorf("%s: %s is not applied", pod.Labels["app.kubernetes.io/component"], value)
			}
		}
	}
	if nodes.Spec.Affinity.PodAntiAffinity == nil {
		t.Error("setting a node affinity lets replicas share a machine")
	}
	if !slices.ContainsFunc(firstOf[networkingv1.NetworkPolicy](t, all).Spec.Ingress, func(r networkingv1.NetworkPolicyIngressRule) bool { return r.Ports[0].Port.StrVal == "grpc" }) {
		t.Error("the NetworkPolicy blocks the gRPC port")
	}
	if rule := firstOf[networkingv1.Ingress](t, all).Spec.Rules[0]; rule.Host != "metrics.example.org" || rule.HTTP.Paths[0].Backend.Service.Name != "hb" {
		t.Errorf("Ingress rule: %v", rule)
	}
	if monitor := fmt.Sprint(*firstOf[map[string]any](t, all)); !strings.Contains(monitor, "interval:30s path:/metrics port:http scheme:https") {
		t.Errorf("ServiceMonitor: %s", monitor)
	}
	if config := firstOf[corev1.ConfigMap](t, all).Data["adapter.yml"]; strings.Contains(config, "insecure") {
		t.Errorf("clusterTLS leaves cluster.insecure set:\n%s", config)
	}
	p := newLocalPod(t, all) // A warning would mean that a file is not mounted.
	if out, err := p.exec(append([]string{"check-config"}, p.container.Args...)...); err != nil || strings.Contains(out, "WARNING") {
		t.Errorf("check-config: %v: %s", err, out)
	}
}

func TestHelmChartVersion(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	version, err := os.ReadFile("../VERSION")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(deploy + "helm/Chart.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var chart struct{ Version, AppVersion string }
	if err := yaml.Unmarshal(text, &chart); err != nil {
		t.Fatal(err)
	}
	if want := strings.TrimSpace(string(version)); chart.Version != want || chart.AppVersion != want {
		t.Errorf("Chart.yaml has %+v; set both to %s, as in the VERSION file", chart, want)
	}
}
