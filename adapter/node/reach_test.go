package node

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/storage/storagetest"
)

// remoteConfig has a SQLite catalog if database is "".
func remoteConfig(database string, store *storagetest.FakeS3, prefix string) config.Config {
	cfg := config.Default()
	cfg.SelfMonitoring.Enabled, cfg.SQL.Enabled, cfg.Catalog.URL = false, false, config.URL(database)
	b := &cfg.Bucket
	b.URL, b.Endpoint, b.Region = "s3://"+storagetest.S3Bucket+"/"+prefix, store.URL, "us-east-1"
	b.AccessKey, b.SecretKey = storagetest.AccessKey, storagetest.SecretKey
	return cfg
}

// flushOneSample runs a node with the given name until the test ends.
func flushOneSample(t *testing.T, cfg config.Config, name string) {
	t.Helper()
	cfg.Catalog.Node = name
	do := requester(t, runNodeWith(t, cfg))
	do(http.StatusNoContent, "", http.MethodPost, "/write", "m x=1")
	do(http.StatusNoContent, "", http.MethodPost, "/-/flush", "")
}

func wantCheckPasses(t *testing.T, cfg config.Config, want string) {
	t.Helper()
	var out strings.Builder
	if err := CheckConnectivity(t.Context(), cfg, &out); err != nil || !strings.Contains(out.String(), want) {
		t.Errorf("want success with %q, got %v:\n%s", want, err, &out)
	}
}

func wantCheckFails(t *testing.T, cfg config.Config, want string) {
	t.Helper()
	var out strings.Builder
	if err := CheckConnectivity(t.Context(), cfg, &out); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("want an error with %q, got %v:\n%s", want, err, &out)
	}
}

func TestConnectivityComparesOwners(t *testing.T) {
	store := storagetest.StartFakeS3(t)
	used, other, empty := storagetest.Database(t), storagetest.Database(t), storagetest.Database(t)
	t.Run("running nodes", func(t *testing.T) {
		flushOneSample(t, remoteConfig(used, store, "used"), "a")
		flushOneSample(t, remoteConfig(other, store, "other"), "a")
		wantCheckPasses(t, remoteConfig(used, store, "used"), "the bucket belongs to this catalog (claimed by ")
	})

	before := store.Keys()
	wantCheckFails(t, remoteConfig(used, store, "other"), "belongs to another catalog (claimed by ")
	wantCheckFails(t, remoteConfig(used, store, "typo"), "has none of the catalog's files")
	wantCheckPasses(t, remoteConfig(empty, store, "used"), "WARNING: the database is empty, but the bucket belongs to an existing store (claimed by ")
	wantCheckPasses(t, remoteConfig("", store, "used"), "NOTE: the bucket belongs to an existing store (claimed by ")
	wantCheckPasses(t, remoteConfig(empty, store, "new"), "no catalog has claimed the bucket")
	if after := store.Keys(); !slices.Equal(before, after) {
		t.Errorf("the checks changed the bucket from %q to %q", before, after)
	}

	// A node claims a bucket again that has lost only the mark.
	objects, err := datadir.OpenObjectStore(remoteConfig(used, store, "used"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := objects.Delete(t.Context(), "_catalog/owner.json"); err != nil {
		t.Fatal(err)
	}
	wantCheckPasses(t, remoteConfig(used, store, "used"), "has not claimed this bucket")
}

func TestConnectivityNamesMissingPrivileges(t *testing.T) {
	store, server := storagetest.StartFakeS3(t), storagetest.SharedPostgres(t)
	database := server.Database()
	u, err := url.Parse(database)
	if err != nil {
		t.Fatal(err)
	}
	name := strings.TrimPrefix(u.Path, "/")
	role := name + "_user"
	exec := func(statement string) {
		t.Helper()
		if err := server.Exec(name, statement); err != nil {
			t.Fatal(err)
		}
	}
	exec(`CREATE ROLE ` + role + ` LOGIN PASSWORD 'password'`)
	u.User = url.UserPassword(role, "password")
	cfg := remoteConfig(u.String(), store, "store")
	wantCheckFails(t, cfg, "needs the CREATE privilege on the schema")

	t.Run("the owner creates the tables", func(t *testing.T) { flushOneSample(t, remoteConfig(database, store, "store"), "a") })
	for _, privilege := range []string{"SELECT", "INSERT", "UPDATE"} {
		exec(`GRANT ` + privilege + ` ON ALL TABLES IN SCHEMA public TO ` + role)
		wantCheckFails(t, cfg, "needs the SELECT, INSERT, UPDATE and DELETE privileges")
	}
	exec(`GRANT DELETE ON files TO ` + role)
	wantCheckFails(t, cfg, "privileges on all its tables")
	exec(`GRANT DELETE ON ALL TABLES IN SCHEMA public TO ` + role)
	wantCheckPasses(t, cfg, "the bucket belongs to this catalog")
	flushOneSample(t, cfg, "b")
}
