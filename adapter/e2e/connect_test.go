package e2e

import (
	"os/exec"
	"strings"
	"testing"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestCheckConfigConnects: check-config --connect says whether a node would find its catalog and its
// bucket, and changes neither.
func TestCheckConfigConnects(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	database, objects := storagetest.Database(t), storagetest.StartS3(t).URL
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
	away := freeAddress(t)
	for want, config := range map[string]string{
		"catalog.url": onPostgres("postgres://a:s3cret@"+away+"/x", "a") + overS3(objects, "connect"),
		"bucket.url":  onPostgres(database, "a") + overS3("http://"+away, "connect"),
	} {
		if out, err := check(config); err == nil || !strings.Contains(out, want) || strings.Contains(out, "s3cret") {
			t.Errorf("%s is away: %v\n%s", want, err, out)
		}
	}
}
