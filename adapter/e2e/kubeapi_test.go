package e2e

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"herringbone/adapter/server/servertest"
)

const (
	kubeNamespace = "monitoring"
	kubeCore      = "/api/v1/namespaces/" + kubeNamespace
	kubeOperator  = "/apis/monitoring.coreos.com/v1/namespaces/" + kubeNamespace
	kubeToken     = "test"
)

// controlPlane is a real API server, with etcd and the controllers of StatefulSets and Deployments.
type controlPlane struct {
	*server
	bin        string // The directory of the programs.
	kubeconfig string
}

// kubeTransport sends a server's requests over TLS, with a token.
type kubeTransport struct {
	*http.Transport
	token string
}

func (k kubeTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme = "https"
	r.Header.Set("Authorization", "Bearer "+k.token)
	return k.Transport.RoundTrip(r)
}

func kubeClient(t *testing.T, address, token string, config *tls.Config) *server {
	s := newServer(t, address, "", address)
	transport := &http.Transport{TLSClientConfig: config}
	t.Cleanup(transport.CloseIdleConnections)
	s.client.Transport = kubeTransport{transport, token}
	return s
}

// startControlPlane must run in the test's own network namespace. Every program binds and advertises only loopback.
func startControlPlane(t *testing.T) *controlPlane {
	t.Helper()
	bin, dir := os.Getenv("HERRINGBONE_KUBERNETES"), t.TempDir()
	if bin == "" {
		t.Fatal("HERRINGBONE_KUBERNETES is not set: run make long-kubernetes")
	}
	const address, etcd, etcdPeer = "127.0.0.1:6443", "http://127.0.0.1:2379", "http://127.0.0.1:2380"
	cert, key := dir+"/tls.crt", dir+"/tls.key"
	roots := servertest.MakeCertificate(t, cert, key)
	c := &controlPlane{server: kubeClient(t, address, kubeToken, &tls.Config{RootCAs: roots}), bin: bin, kubeconfig: dir + "/kubeconfig"}
	replaceFile(t, dir+"/tokens", kubeToken+",test,test,system:masters\n")
	replaceFile(t, c.kubeconfig, fmt.Sprintf(`
current-context: test
contexts: [{name: test, context: {cluster: test, user: test, namespace: %s}}]
clusters: [{name: test, cluster: {server: "https://%s", certificate-authority: %q}}]
users: [{name: test, user: {token: %s}}]
`, kubeNamespace, address, cert, kubeToken))

	start(t, "etcd", bin+"/etcd", "--data-dir="+dir+"/etcd", "--logger=zap", "--log-level=error", "--listen-client-urls="+etcd, "--advertise-client-urls="+etcd,
		"--listen-peer-urls="+etcdPeer, "--initial-advertise-peer-urls="+etcdPeer, "--initial-cluster=default="+etcdPeer)
	start(t, "kube-apiserver", bin+"/kube-apiserver", "--etcd-servers="+etcd, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
		"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.78.0.0/24", "--tls-cert-file="+cert, "--tls-private-key-file="+key,
		"--token-auth-file="+dir+"/tokens", "--disable-admission-plugins=ServiceAccount",
		"--service-account-issuer=https://"+address, "--service-account-key-file="+cert, "--service-account-signing-key-file="+key)
	await(t, "the API server", 5*time.Minute, func() error {
		_, err := c.get("/readyz")
		return err
	})
	c.create("/api/v1/namespaces", "metadata: {name: "+kubeNamespace+", labels: {pod-security.kubernetes.io/enforce: restricted}}")
	_, err := c.do(http.MethodPost, kubeCore+"/pods", "application/yaml", []byte("{metadata: {name: root}, spec: {containers: [{name: a, image: a}]}}"))
	if err == nil || !strings.Contains(err.Error(), "violates PodSecurity") {
		t.Fatalf("the restricted policy is not enforced: %v", err)
	}
	for _, kind := range []string{"ServiceMonitor", "PrometheusRule"} {
		c.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", fmt.Sprintf(`
metadata: {name: %[1]ss.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {plural: %[1]ss, kind: %[2]s}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
`, strings.ToLower(kind), kind))
	}
	start(t, "kube-controller-manager", bin+"/kube-controller-manager", "--kubeconfig="+c.kubeconfig, "--secure-port=0", "--leader-elect=false",
		"--controllers=statefulset,deployment,replicaset,garbagecollector")
	return c
}

func (c *controlPlane) create(path, object string) {
	c.t.Helper()
	if _, err := c.do(http.MethodPost, path, "application/yaml", []byte(object)); err != nil {
		c.t.Fatalf("POST %s: %v", path, err)
	}
}

// request sends a request about an object that a controller may have deleted. It returns nil if so.
func (c *controlPlane) request(method, path, contentType, body string) []byte {
	c.t.Helper()
	text, err := c.do(method, path, contentType, []byte(body))
	if response, ok := errors.AsType[*answerError](err); ok && response.status == http.StatusNotFound {
		return nil
	}
	if err != nil {
		c.t.Fatalf("%s %s: %v", method, path, err)
	}
	return text
}

// read decodes an object, and reports whether it exists.
func (c *controlPlane) read(path string, into any) bool {
	c.t.Helper()
	text := c.request(http.MethodGet, path, "", "")
	if text == nil {
		return false
	}
	if err := json.Unmarshal(text, into); err != nil {
		c.t.Fatalf("%s: %v", path, err)
	}
	return true
}

func (c *controlPlane) secret(ref corev1.SecretKeySelector) string {
	c.t.Helper()
	var secret corev1.Secret
	if !c.read(kubeCore+"/secrets/"+ref.Name, &secret) || secret.Data[ref.Key] == nil {
		c.t.Fatalf("there is no Secret %q with the key %q", ref.Name, ref.Key)
	}
	return string(secret.Data[ref.Key])
}

// replaceFile writes a file atomically, unless it already has that content.
func replaceFile(t testing.TB, name, text string) {
	t.Helper()
	if old, err := os.ReadFile(name); err == nil && string(old) == text {
		return
	}
	err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name+".new", []byte(text), 0o644), os.Rename(name+".new", name))
	if err != nil {
		t.Fatal(err)
	}
}
