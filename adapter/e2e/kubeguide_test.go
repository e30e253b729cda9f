package e2e

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"herringbone/storage/storagetest"
)

const (
	guideRepository = "registry.example.org/herringbone"
	releasedImage   = " --set image.repository=" + guideRepository + ",image.tag=released"
	currentImage    = " --set image.repository=" + guideRepository + ",image.tag=VERSION"
)

// helmAsTemplate replaces "helm -n NAMESPACE upgrade" with what a GitOps tool does. The chart then cannot see the cluster.
const helmAsTemplate = `helm() {
	shift 3
	[ "$1" != --install ] || shift
	"$HELM" template --kube-version=1.34 "$@" > rendered.yaml
	KUBECTL_APPLYSET=true kubectl -n monitoring apply --server-side --prune --applyset=applied -f rendered.yaml
}
`

// kubeGuide runs the commands of the Kubernetes guides, in a directory with the files that they show.
type kubeGuide struct {
	*kubelet
	dir     string
	prelude string // Starts every script.
	blocks  []codeBlock
	s3      *storagetest.S3
}

// kubeGuideFiles returns the YAML files of the guides by name.
func kubeGuideFiles(t *testing.T) map[string]string {
	files := map[string]string{}
	for _, b := range docBlocks(t) {
		if b.kind == "yaml kubernetes" {
			name, _, _ := strings.Cut(strings.TrimPrefix(b.text, "# "), "\n")
			files[name] = b.text
		}
	}
	return files
}

// newKubeGuide returns nil in the parent process, after the test has run in a network namespace.
func newKubeGuide(t *testing.T) *kubeGuide {
	t.Helper()
	oldBinary := findBinary(t, released) // Building it may need the network.
	if !withNetwork(t) {
		return nil
	}
	helm, err := findHelm()
	if err != nil {
		t.Fatal(err)
	}
	g := &kubeGuide{dir: t.TempDir(), s3: storagetest.StartS3(t)}
	g.kubelet = newKubelet(t, map[string]string{guideRepository + ":released": oldBinary, guideRepository + ":VERSION": adapterBinary})
	g.blocks = slices.DeleteFunc(docBlocks(t), func(b codeBlock) bool { return !strings.HasPrefix(filepath.Base(b.file), "kube") })
	g.prelude = fmt.Sprintf(`cd %q
export HOME=$PWD KUBECONFIG=%q PATH=%q:$PATH
HELM=%q POSTGRES_PASSWORD=%s S3_ACCESS_KEY=%s S3_SECRET_KEY=%s
helm() { "$HELM" "$@"; }
`, g.dir, g.api.kubeconfig, g.api.bin, helm, storagetest.PostgresPassword, storagetest.AccessKey, storagetest.SecretKey)

	run(t, "mkdir", g.s3.Root+"/backups")
	endpoint := "http://" + relay(t, strings.TrimPrefix(g.s3.URL, "http://"))
	local := strings.NewReplacer(
		"postgres://herringbone@postgres.example.org/herringbone?sslmode=require", g.newDatabase(),
		"region: eu-central-1", "region: us-east-1\n    path_style: true\n    endpoint: "+endpoint,
		"{ region: eu-central-1 }", fmt.Sprintf("{ region: us-east-1, path_style: true, endpoint: %q }", endpoint),
	)
	run(t, "mv", releasedChart(t, released), g.dir+"/released")
	if err := os.CopyFS(g.dir+"/deploy/helm", os.DirFS(deploy+"helm")); err != nil {
		t.Fatal(err)
	}
	files := kubeGuideFiles(t)
	files["cluster.yaml"] = g.file("deploy/helm/cluster.yaml")
	files["production.yaml"] = g.file("deploy/helm/production.yaml")
	for name, text := range files {
		replaceFile(t, g.dir+"/"+name, local.Replace(text))
	}
	g.issueCertificates()
	g.follow("openssl rand")
	g.follow("s3-access-key=")
	g.follow("postgres-password=")
	return g
}

// newDatabase returns the URL at which pods reach an empty database.
func (g *kubeGuide) newDatabase() string {
	database, err := url.Parse(storagetest.Database(g.t))
	if err != nil {
		g.t.Fatal(err)
	}
	database.User, database.Host = url.User("herringbone"), relay(g.t, database.Host)
	return database.String()
}

func (g *kubeGuide) file(name string) string {
	g.t.Helper()
	text, err := os.ReadFile(g.dir + "/" + name)
	if err != nil {
		g.t.Fatal(err)
	}
	return string(text)
}

func (g *kubeGuide) token(name string) string {
	return strings.TrimSpace(g.file("herringbone-tokens/" + name))
}

// shell runs a script without the user's environment, which could point Helm to another cluster.
func (g *kubeGuide) shell(script string) string {
	g.t.Helper()
	g.t.Log(script)
	return g.finish(start(g.t, "shell", "env", "-i", "PATH="+os.Getenv("PATH"), "sh", "-euc", g.prelude+script))
}

// block returns the first code block that contains a text.
func (g *kubeGuide) block(part string) string {
	g.t.Helper()
	i := slices.IndexFunc(g.blocks, func(b codeBlock) bool { return strings.Contains(b.text, part) })
	if i < 0 {
		g.t.Fatalf("the guides have no block with %q", part)
	}
	return g.blocks[i].text
}

func (g *kubeGuide) follow(part string) {
	g.t.Helper()
	g.shell(g.block(part))
}

// followExec runs a block with one kubectl exec command, which would need a real kubelet.
func (g *kubeGuide) followExec(part string) string {
	g.t.Helper()
	words := strings.Fields(strings.ReplaceAll(g.block(part), "\\\n", ""))
	dashes := slices.Index(words, "--")
	return g.exec(filepath.Base(words[dashes-1]), words[dashes+2:]...)
}

// upgrade installs or upgrades the release "herringbone", and returns the chart's notes.
func (g *kubeGuide) upgrade(chartAndFlags string) string {
	g.t.Helper()
	return g.shell("helm -n monitoring upgrade --install herringbone " + chartAndFlags)
}

// settle waits until all rollouts are complete, and the old pods have stopped.
func (g *kubeGuide) settle() {
	g.t.Helper()
	g.shell("kubectl rollout status statefulsets,deployments")
	g.until("all pods to be ready", func() error {
		for name, p := range g.pods {
			if !p.ready {
				return fmt.Errorf("%s is not ready: %w", name, p.unready)
			}
		}
		return nil
	})
}

// issueCertificates stands in for cert-manager. The certificates have the names and usages that the guide requests.
func (g *kubeGuide) issueCertificates() {
	const request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
	extendedUsages := map[string]string{"server auth": "serverAuth", "client auth": "clientAuth"}
	g.shell(request + "-subj /CN=ca -keyout ca.key -out ca.crt")
	for document := range strings.SplitSeq(g.file("certificates.yaml"), "---\n") {
		var certificate struct {
			Spec struct {
				SecretName       string
				DNSNames, Usages []string
			}
		}
		if err := yaml.Unmarshal([]byte(document), &certificate); err != nil {
			g.t.Fatal(err)
		}
		spec := certificate.Spec
		if len(spec.DNSNames) == 0 {
			continue
		}
		var usages []string
		for _, usage := range spec.Usages {
			if name, ok := extendedUsages[usage]; ok {
				usages = append(usages, name)
			}
		}
		g.shell(request + "-subj /CN=leaf -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt -addext basicConstraints=CA:FALSE" +
			" -addext 'subjectAltName=DNS:" + strings.Join(spec.DNSNames, ",DNS:") + "' -addext extendedKeyUsage=" + strings.Join(usages, ",") +
			"\nkubectl create secret generic " + spec.SecretName + " --from-file=tls.key,tls.crt,ca.crt")
	}
}
