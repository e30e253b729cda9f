package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

const guideCluster = "deploy/helm -f node.yaml -f storage.yaml -f scale.yaml"

func TestChartGrowsWithHelm(t *testing.T) {
	tier.In(t, tier.Kubernetes)
	g := newKubeGuide(t)
	if g == nil {
		return
	}
	stack, token := g.secureReleasedNode()
	g.migrateAndScale(stack, token)
	stack.checkMonitoring()
	g.checkRuleReload(token)

	g.upgrade(guideCluster + " -f maintenance.yaml")
	g.settle()
	t.Log(g.followExec("herringbone fsck"))
	g.upgrade(guideCluster)
	g.settle()
	stack.checkSamples()
}

func TestChartGrowsWithTemplateAfterSkippedMigration(t *testing.T) {
	tier.In(t, tier.Kubernetes)
	g := newKubeGuide(t)
	if g == nil {
		return
	}
	g.prelude += helmAsTemplate
	stack, token := g.secureReleasedNode()
	first := g.pods["herringbone-0"]
	checkStalled := func(flags string) {
		g.upgrade(guideCluster + flags)
		g.awaitUnready(4, "migrate-storage")
		stack.checkSamples()
		if first.DeletionTimestamp != nil {
			t.Fatal("pod 0 was stopped")
		}
		if objects, err := os.ReadDir(g.s3.Root + "/" + storagetest.S3Bucket); err != nil || len(objects) > 0 {
			t.Fatalf("the new pods wrote to the bucket: %v, %v", objects, err)
		}
	}
	checkStalled("") // Both steps at once.
	g.upgrade("deploy/helm -f node.yaml")
	g.settle()
	checkStalled(" --set migration.enabled=false")
	g.migrateAndScale(stack, token)
}

func TestChartSecuresRunningCluster(t *testing.T) {
	tier.In(t, tier.Kubernetes)
	g := newKubeGuide(t)
	if g == nil {
		return
	}
	g.upgrade("./released -f cluster.yaml" + releasedImage)
	g.settle()
	stack := g.startStack()
	g.upgrade("deploy/helm --reuse-values " + openChart) // The old image, and none of the new defaults.
	g.settle()
	notes := g.upgrade("deploy/helm -f cluster.yaml" + currentImage)
	g.settle()
	stack.checkSamples()

	g.upgrade("deploy/helm -f cluster.yaml --set clusterTLS.secret=herringbone-cluster-tls" + currentImage)
	g.awaitUnready(2, "restart all nodes together") // The last node and one reader.
	if command := strings.Replace(g.block("delete pods"), "-n", "--namespace", 1); !strings.Contains(notes, command) {
		t.Errorf("the notes lack the command %s:\n%s", command, notes)
	}
	g.follow("delete pods")
	g.settle()
	stack.checkSamples()

	stack.addSecureWrite()
	g.upgrade("deploy/helm -f production.yaml" + currentImage)
	g.settle()
	stack.checkSamples()
}

// A backup of a new production cluster is restored into another release, which runs as another user.
func TestChartRestoresBackup(t *testing.T) {
	tier.In(t, tier.Kubernetes)
	g := newKubeGuide(t)
	if g == nil {
		return
	}
	const backup = "s3://metrics/backups"
	token := g.token("admin")
	g.upgrade("deploy/helm -f production.yaml --set readerAutoscaling.maxReplicas=4" + currentImage)
	g.settle()
	if _, err := g.client(g.pods["herringbone-1"], token).do(http.MethodPost, "/write", "", []byte("saved value=1")); err != nil {
		t.Fatal(err)
	}
	g.exec("herringbone-0", "backup", "create", "--to="+backup, "--config.file=/etc/herringbone/config/adapter.yml",
		"--url=https://localhost:9201", "--ca-file=/etc/herringbone/tls/ca.crt", "--bearer-token-file=/etc/herringbone/tokens/admin")
	g.shell("helm uninstall herringbone")

	restored := "helm upgrade --install restored deploy/helm -f node.yaml -f storage.yaml --set nodeNames=dns" +
		" --set config.bucket.url=s3://metrics/restored --set-literal 'config.catalog.url=" + g.newDatabase() + "'" +
		" --set podSecurityContext.runAsUser=1000680000,podSecurityContext.fsGroup=1000680000"
	g.shell(restored + " -f maintenance.yaml\nkubectl apply -f claim.yaml")
	g.settle()
	g.exec("restored-maintenance", "restore", "--from="+backup)
	g.shell(restored)
	g.settle()
	g.awaitSeries(g.client(g.pods["restored-0"], token), `{__name__=~"saved.*"}[1h]`, 1)
}

// secureReleasedNode installs the last release without TLS, and upgrades it to the guide's single node.
// It returns a token that is stored in the catalog.
func (g *kubeGuide) secureReleasedNode() (*kubeStack, string) {
	g.upgrade("./released " + openChart + releasedImage)
	g.settle()
	stack := g.startStack()
	token := regexp.MustCompile(`(?m)^herringbone_\S+`).FindString(g.exec("herringbone-0", "token", "first"))
	g.upgrade("deploy/helm " + openChart + releasedImage)
	g.settle()
	stack.checkSamples()

	stack.addSecureWrite()
	g.follow("-f node.yaml\n")
	stack.remoteWrites = stack.remoteWrites[1:]
	stack.reload()
	stack.checkSamples()
	g.followExec("token list")
	return stack, token
}

func (g *kubeGuide) migrateAndScale(stack *kubeStack, token string) {
	g.follow("-f storage.yaml\n")
	stack.checkSamples()
	g.follow("-f scale.yaml\n")
	g.settle()
	stack.checkSamples()
	if len(g.pods) != 5 {
		g.t.Fatalf("got %d pods, want 3 nodes and 2 readers", len(g.pods))
	}
	for name, p := range g.pods {
		if _, err := g.client(p, token).get("/api/v1/labels"); err != nil {
			g.t.Errorf("%s rejects the token from before the migration: %v", name, err)
		}
		var response *answerError
		if _, err := g.client(p, "wrong").get("/api/v1/labels"); !errors.As(err, &response) || response.status != http.StatusUnauthorized {
			g.t.Errorf("%s with a wrong token: %v", name, err)
		}
	}
}

// awaitUnready waits until a number of pods give a reason for being unready, and pass their liveness probes.
func (g *kubeGuide) awaitUnready(want int, reason string) {
	g.t.Helper()
	g.until("unready pods", func() error {
		got, all := 0, ""
		for name, p := range g.pods {
			all += fmt.Sprintf("\n%s: %v", name, p.unready)
			if strings.Contains(fmt.Sprint(p.unready), reason) && g.httpProbe(p, p.Spec.Containers[0].LivenessProbe) == nil {
				got++
			}
		}
		if got != want {
			return fmt.Errorf("%d pods report %q, want %d:%s", got, reason, want, all)
		}
		return nil
	})
}

// checkRuleReload replaces the guide's rules with a converted PrometheusRule, which must not restart a pod.
func (g *kubeGuide) checkRuleReload(token string) {
	apply := func(group string) *kubePod {
		g.upgrade(guideCluster + " -f rules.yaml")
		g.settle()
		last := g.pods["herringbone-2"]
		client := g.client(last, token)
		g.until("the rule group "+group, func() error {
			text, err := client.get("/api/v1/rules")
			if err == nil && !strings.Contains(string(text), `"name":"`+group+`"`) {
				return fmt.Errorf("got %s", text)
			}
			return err
		})
		return last
	}
	before := apply("availability")
	g.shell(strings.Replace(g.block("get prometheusrule"), "NAME", "herringbone", 1))
	if apply("herringbone-writes") != before {
		g.t.Error("changing the rules restarted the pods")
	}
}
