package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/catalog"
	"herringbone/storage/storagetest"
)

// overS3 is the part of a configuration that puts a node's files on a server.
func overS3(url, prefix string) string {
	return fmt.Sprintf("bucket: {url: s3://%s/%s, endpoint: %s, region: us-east-1, path_style: true, access_key: %s, secret_key: %s, timeout: 5s}\ncache: {size: 64MiB}\n",
		storagetest.S3Bucket, prefix, url, storagetest.AccessKey, storagetest.SecretKey)
}

// loseCopies removes the local copies of a node that is not running, if it has any.
func (n *runningNode) loseCopies() {
	n.t.Helper()
	if err := os.RemoveAll(filepath.Join(n.dir, "cache")); err != nil {
		n.t.Fatal(err)
	}
}

// TestSQLAgreesWithPromQLShared is TestSQLAgreesWithPromQL for files in an object store and
// a catalog in PostgreSQL; after its kill -9 the node has no local copies.
func TestSQLAgreesWithPromQLShared(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	d := newSQLDataOn(t, onPostgres(storagetest.Database(t), "a")+overS3(storagetest.StartS3(t).URL, "a/b"))
	d.agrees("overlapping files", "after kill -9")
	d.checkDocumented(func(name string) bool { return strings.HasPrefix(name, objectMetrics) })
	if _, err := os.Stat(filepath.Join(d.dir, "objects")); !errors.Is(err, fs.ErrNotExist) {
		d.t.Errorf("there is a directory of objects: %v", err)
	}
	d.process.stop()
	d.fsck()
}

// TestObjectStores: files in Azure and in Google Cloud Storage are read after the loss of
// the local copies and the catalog, by PromQL and SQL. Credentials are not shown.
func TestObjectStores(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	a, g := storagetest.StartAzure(t), storagetest.StartGCS(t)
	secret := filepath.Join(t.TempDir(), "key.json")
	if err := os.WriteFile(secret, []byte(g.Credentials), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, config := range map[string]string{
		"Azure": fmt.Sprintf("bucket: {url: azure://%s/a/b, endpoint: %s, access_key: %s, secret_key: %s}\n", a.Container, a.Endpoint, a.Account, a.Key),
		"GCS":   fmt.Sprintf("bucket: {url: gs://%s/a/b, endpoint: %s, secret_key_file: %s}\n", g.Bucket, g.Endpoint, secret),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			newSQLDataOn(t, config).survivesLoss(a.Key)
		})
	}
}

func (d *sqlData) survivesLoss(secret string) {
	d.t.Helper()
	d.write()
	want := d.readAll()
	d.flush()
	d.process.kill() // Without a final checkpoint, the flush is only in the log.
	d.loseCopies()
	if err := catalog.MoveSQLite(filepath.Join(d.dir, "catalog.db"), ""); err != nil {
		d.t.Fatal(err)
	}
	d.startReady()
	if text := d.readAll().differs(want); text != "" {
		d.t.Error(text)
	}
	d.checkSeries("from the store")
	shown, err := d.get("/api/v1/status/config")
	if err != nil || strings.Contains(string(shown), secret) {
		d.t.Errorf("the configuration shows the secret: %v", err)
	}
	d.process.stop()
	d.fsck()
}

// TestMetamorphicShared is TestMetamorphic for files in an object store and a catalog in
// PostgreSQL.
func TestMetamorphicShared(t *testing.T) {
	tier.In(t, tier.Normal, tier.Model)
	t.Parallel()
	objects, databases := storagetest.StartS3(t), storagetest.SharedPostgres(t)
	first := seed.For(t)
	for seed := first; seed < first+tier.Size[uint64](1, 1, 10); seed++ {
		t.Run(fmt.Sprintf("SEED=%d", seed), func(t *testing.T) {
			t.Parallel()
			newHistory(t, seed, onPostgres(databases.Database(), "a")+overS3(objects.URL, fmt.Sprint(seed))).run()
		})
	}
}
