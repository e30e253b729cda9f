package e2e

import (
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestCheckConfigConnects: check-config --connect says whether a node would find its catalog and its
// bucket, and changes neither.
func TestCheckConfigConnects(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	store := storagetest.StartFakeS3(t)
	database, objects := storagetest.Database(t), store.URL
	check := func(config string) (string, error) {
		n := newNode(t, config)
		out, err := exec.CommandContext(t.Context(), adapterBinary, "check-config", "--connect", "--config.file="+n.config, "--data.dir="+n.dir).CombinedOutput()
		return string(out), err
	}
	good := onPostgres(database, "a") + overS3(objects, "connect")
	for range 2 { // The second one would find what the first one has made.
		if out, err := check(good); err != nil || !strings.Contains(out, "catalog: connected to") || !strings.Contains(out, "(empty)") {
			t.Errorf("%v\n%s", err, out)
		}
	}
	if left := store.Keys(); len(left) > 0 {
		t.Errorf("the check has left %q in the bucket", left)
	}
	readOnly := storagetest.StartFakeS3(t)
	readOnly.Add("connect/_catalog/other", time.Now())
	readOnly.Denies = func(r *http.Request) bool { return r.Method != http.MethodGet && r.Method != http.MethodHead }
	if out, err := check(onPostgres(database, "a") + overS3(readOnly.URL, "connect") + "roles: [query]\n"); err != nil || !strings.Contains(out, "(not empty)") {
		t.Errorf("a query node with read-only credentials: %v\n%s", err, out)
	}
	server := storagetest.SharedPostgres(t)
	if err := server.Exec("postgres", `CREATE ROLE unprivileged LOGIN PASSWORD 's3cret'`); err != nil {
		t.Fatal(err)
	}
	unprivileged := strings.Replace(database, "herringbone:"+storagetest.PostgresPassword, "unprivileged:s3cret", 1)
	pooled := strings.Replace(database, server.Address, server.StartPgBouncer("pool_mode = transaction").Address, 1)
	away := freeAddress(t)
	for want, config := range map[string]string{
		"write a test object": onPostgres(database, "a") + overS3(readOnly.URL, "connect"),
		"CREATE privilege":    onPostgres(unprivileged, "a") + overS3(objects, "connect"),
		"pool mode":           onPostgres(pooled, "a") + overS3(objects, "connect"),
		"catalog.url":         onPostgres("postgres://a:s3cret@"+away+"/x", "a") + overS3(objects, "connect"),
		"bucket.url":          onPostgres(database, "a") + overS3("http://"+away, "connect"),
	} {
		if out, err := check(config); err == nil || !strings.Contains(out, want) || strings.Contains(out, "s3cret") {
			t.Errorf("want an error about %s: %v\n%s", want, err, out)
		}
	}
}
