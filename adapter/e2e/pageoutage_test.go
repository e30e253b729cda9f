package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"testing"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestPageDuringOutages opens the web UI of a cluster with continuous backup and Iceberg, while it lacks each dependency in turn.
func TestPageDuringOutages(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	pageDependencies(t)
	browser, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatal(err)
	}
	backup := fmt.Sprintf("backup: {to: 's3://%s/backup'}\n", storagetest.S3Bucket)
	c := newOutageCluster(t, outageOptions{shards: 1, groups: 1, resendDelay: time.Minute, config: backup})
	database, bucket := databaseRefuses(c), bucketRefuses(c)
	c.run(adapterBinary)

	replica := c.replicas()[0]
	replica.mustDo(http.MethodPatch, "/api/v1/admin/tenants/default", "application/json", `{"settings": {"iceberg": true}}`)
	var created struct{ Data struct{ Token string } }
	response := replica.mustDo(http.MethodPost, "/api/v1/admin/tokens", "application/json", `{"name": "ui", "operator": true, "rights": ["read", "admin"]}`)
	if err := json.Unmarshal([]byte(response), &created); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.nodes() {
		n.withToken(created.Data.Token).retry(http.MethodGet, "/api/v1/status/identity", "")
	}
	open := func(unavailable string) {
		t.Helper()
		pageTool(t, []string{
			"PAGE_BROWSER=" + browser, "PAGE_URL=https://" + replica.address + "/", "PAGE_QUERY_NODE=https://" + c.queryNode.address + "/",
			"PAGE_OPERATOR=" + created.Data.Token, "PAGE_UNAVAILABLE=" + unavailable,
		}, "node", "--test", "test/outage.js")
	}

	open("")
	for _, o := range []struct {
		name string
		outageSwitch
	}{{"catalog database", database}, {"bucket", bucket}} {
		c.awaitCachedFiles()
		c.begin(o.outageSwitch)
		c.writeProbes()
		c.failFlush(o.outageSwitch)
		c.checkProbes()
		open(o.name)
		c.end(o.outageSwitch)
	}
}

// TestPageInFirefox runs the main tasks in Debian's Firefox. It is in the tier of the other browser test of make long.
func TestPageInFirefox(t *testing.T) {
	tier.In(t, tier.SSO)
	t.Parallel()
	pageDependencies(t)
	browser, err := exec.LookPath("firefox-esr")
	if err != nil {
		t.Fatalf("this test needs Firefox (on Debian: apt-get install firefox-esr): %v", err)
	}
	n := newNode(t, "")
	n.startReady()
	pageTool(t, []string{"PAGE_BROWSER=" + browser, "PAGE_URL=" + n.url("/")}, "node", "--test", "test/firefox.js")
}
