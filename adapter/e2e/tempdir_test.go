package e2e

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// A temporary file changes the modification time of its directory even if it is deleted at once. This test does not notice those
// of SQLite, for which there is TestSQLiteUsesNoTemporaryFiles.
func TestNodeNeedsOnlyItsDataDirectory(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	objects := storagetest.StartFakeS3(t).URL
	for name, config := range map[string]string{
		"local files":       "",
		"bucket and backup": overS3(objects, "store") + "backup: {to: 's3://metrics/backup', every: 1s}\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, outside, before := newNode(t, config), t.TempDir(), time.Unix(1e9, 0)
			if err := os.Chtimes(outside, before, before); err != nil {
				t.Fatal(err)
			}
			environment := []string{"--chdir=" + outside, "TMPDIR=" + outside, "SQLITE_TMPDIR=" + outside, "HOME=" + outside}
			n.binary, n.args = "env", slices.Concat(environment, []string{n.binary}, n.args)
			n.startReady()
			r := seed.Rand(t)
			for i := range 4 {
				n.sendRandom(r, fmt.Sprint("metric", i), time.Now().Add(-time.Hour))
				n.flush()
			}
			n.mustSQL(`SELECT count(DISTINCT value) FROM metric0`)
			if config != "" {
				n.awaitBackup()
			}
			n.process.stop()
			if info, err := os.Stat(outside); err != nil || !info.ModTime().Equal(before) {
				t.Errorf("the node has used its temporary, home or working directory (%v)", err)
			}
		})
	}
}
