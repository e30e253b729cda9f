package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

func TestReload(t *testing.T) {
	old, next := Default(), Default()
	next.Query.MaxSamples = 7
	next.Tracing.Headers = map[string]Secret{"x-token": "a"}
	next.Storage.Limits.LabelsPerSeries = 8
	next.Storage.PartitionTags = map[string][]PartitionTag{"default": {{"__name__", 4}}}
	next.Collection.Grace = Duration(9 * time.Hour) // Its whole section is fixed.
	now, changed, restart := old.Reload(next)
	if diff := cmp.Diff([]string{"storage.limits.labels_per_series", "query.max_samples", "tracing.headers"}, changed); diff != "" {
		t.Errorf("changed (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]string{"storage.partition_tags", "collection.grace"}, restart); diff != "" {
		t.Errorf("needs a restart (-want +got):\n%s", diff)
	}
	want := next
	want.Storage.PartitionTags, want.Collection = old.Storage.PartitionTags, old.Collection
	if diff := cmp.Diff(want, now); diff != "" {
		t.Errorf("in force (-want +got):\n%s", diff)
	}
	if _, changed, restart = now.Reload(now); len(changed)+len(restart) > 0 {
		t.Errorf("the same differs in %v and %v", changed, restart)
	}
}

// Secrets are in the options, and nowhere where somebody could read them.
func TestSecretsAreHidden(t *testing.T) {
	c := Default()
	const text = "tracing: {endpoint: a:1, headers: {x-token: s3cret}, tls_config: {key: s3cret}}"
	if err := parseConfig([]byte(text), &c); err != nil {
		t.Fatal(err)
	}
	o := c.Tracing.Options()
	if o.Headers["x-token"] != "s3cret" || string(o.TLS.Key) != "s3cret" {
		t.Errorf("options %+v", o)
	}
	shown, err := yaml.Marshal(c)
	if err != nil || strings.Contains(string(shown), "s3cret") || strings.Count(string(shown), "<secret>") != 2 {
		t.Errorf("shown: %v\n%s", err, shown)
	}
}

// A node that joins a cluster gets what it lacks, secrets only if it is trusted, and keeps what it
// has.
func TestJoin(t *testing.T) {
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("a b\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	parse := func(text string) Config {
		t.Helper()
		cfg := Default()
		if err := parseConfig([]byte(text), &cfg); err != nil {
			t.Fatal(err)
		}
		return cfg
	}
	member := parse(`
catalog: {url: "postgres://u@db/x?sslmode=require&sslpassword=open", password_file: ` + password + `, node: a}
bucket: {url: "s3://bucket/p", region: r, access_key: k, secret_key: s}
cluster: {replicas: 3, listen: "10.0.0.1:9295"}
`)
	const own = `{node: b}
cluster: {listen: "10.0.0.2:9295"}
`
	for name, c := range map[string]struct {
		trusted         bool
		text            string
		catalog, secret string
	}{
		"trusted":     {true, "catalog: " + own, "postgres://u:a%20b@db/x?sslmode=require&sslpassword=open", "s"},
		"not trusted": {false, "bucket: {access_key: k, secret_key: mine}\ncatalog: " + own, "postgres://u@db/x?sslmode=require", "mine"},
		"with the password in a file": {true, "catalog: {password_file: " + password + ", node: b}\ncluster: {listen: \"10.0.0.2:9295\"}\n",
			"postgres://u@db/x?sslmode=require&sslpassword=open", "s"},
		"with a catalog of its own": {true, "catalog: {url: \"postgres://v@db/y\", node: b}\n", "postgres://v@db/y", "s"},
	} {
		t.Run(name, func(t *testing.T) {
			shared, err := member.Shared(c.trusted)
			if err != nil {
				t.Fatal(err)
			}
			got, err := parse(c.text).Join(shared)
			if err != nil {
				t.Fatal(err)
			}
			if string(got.Catalog.URL) != c.catalog || string(got.Bucket.SecretKey) != c.secret || got.Catalog.Node != "b" {
				t.Errorf("catalog %s, node %s, secret %s", string(got.Catalog.URL), got.Catalog.Node, string(got.Bucket.SecretKey))
			}
			if b := got.Bucket; b.URL != "s3://bucket/p" || b.Region != "r" || b.AccessKey != "k" || got.Cluster.Replicas != 3 {
				t.Errorf("%+v, %+v", b, got.Cluster)
			}
		})
	}
	shared, err := member.Shared(false)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := parse("cluster: {listen: nowhere}\n").Join(shared); err == nil || !strings.Contains(err.Error(), "cluster.listen") {
		t.Errorf("an address that cannot be: %v", err)
	}
}
