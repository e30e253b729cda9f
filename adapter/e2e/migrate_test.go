package e2e

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// migrate runs herringbone migrate-storage from one configuration file to another.
func (n *runningNode) migrate(from, to string) (string, error) {
	out, err := exec.Command(adapterBinary, "migrate-storage", "--from="+from, "--config.file="+to, "--data.dir="+n.dir).CombinedOutput()
	return string(out), err
}

// TestMigrateStorage moves the files of a node to S3 and back, with a part of them there
// already, and with a damaged one.
func TestMigrateStorage(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	d := newSQLData(t)
	for range 6 {
		d.write()
		d.flush()
	}
	want := d.readAll()
	d.process.stop()

	local := d.config
	remote := filepath.Join(t.TempDir(), "s3.yml")
	server := storagetest.StartS3(t)
	if err := os.WriteFile(remote, []byte(overS3(server.URL, "moved")), 0o600); err != nil {
		t.Fatal(err)
	}
	objects := filepath.Join(d.dir, "objects")
	patient := filepath.Join(t.TempDir(), "patient.yml") // The same place, said otherwise.
	if err := os.WriteFile(patient, []byte("bucket: {timeout: 2m}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, same := range []string{local, patient} {
		if out, err := d.migrate(local, same); err == nil || !strings.Contains(out, "the same bucket and catalog") {
			t.Errorf("to itself: %v\n%s", err, out)
		}
	}
	damaged := objectFiles(t, d.dir)[0]
	content, err := os.ReadFile(damaged)
	if err != nil {
		t.Fatal(err)
	}
	broken := append([]byte{}, content...)
	broken[len(broken)/2] ^= 1
	for _, step := range []struct {
		content []byte
		ok      bool
		says    string
	}{{broken, false, "1 missing or corrupt"}, {content, true, " 1 copied"}, {content, true, " 0 copied"}} {
		if err := os.WriteFile(damaged, step.content, 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := d.migrate(local, remote); (err == nil) != step.ok || !strings.Contains(out, step.says) {
			t.Fatalf("%v, want %q in:\n%s", err, step.says, out)
		}
		if !step.ok {
			if out := standardErrorOf(t, "migrate-storage", "--from="+local, "--config.file="+remote, "--data.dir="+d.dir); !strings.Contains(out, filepath.Base(damaged)) {
				t.Errorf("standard error does not name %s: %s", damaged, out)
			}
		}
	}

	check := func(config string) {
		t.Helper()
		d.config, d.args[0] = config, "--config.file="+config
		d.startReady()
		if text := d.readAll().differs(want); text != "" {
			t.Errorf("after the move: %s", text)
		}
		d.process.stop()
		d.fsck()
	}
	if err := os.RemoveAll(objects); err != nil {
		t.Fatal(err)
	}
	check(remote)
	third := filepath.Join(t.TempDir(), "third.yml")
	if err := os.WriteFile(third, []byte(overS3(server.URL, "third")), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := d.migrate(local, third); err == nil || !strings.Contains(out, "the store was not moved") {
		t.Errorf("from the wrong source: %v\n%s", err, out)
	}
	// Something of the right name and size is there already.
	if err := os.MkdirAll(filepath.Dir(damaged), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(damaged, broken, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := d.migrate(remote, local); err != nil || !strings.Contains(out, " 0 already present") {
		t.Fatalf("back: %v\n%s", err, out)
	}
	server.Kill()
	check(local)
}

// TestMigrateWhileFilesCome: a node that shares the catalog is started while files are
// copied, as a supervisor may do, and stops again. Its files are copied, too.
func TestMigrateWhileFilesCome(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	db, store := storagetest.Database(t), storagetest.StartS3(t)
	d := newSQLDataOn(t, onPostgres(db, "a")+overS3(store.URL, "old"))
	d.write()
	d.flush()
	d.process.stop()

	// Reading the old place lasts as long as many files would take.
	to, err := url.Parse(store.URL)
	if err != nil {
		t.Fatal(err)
	}
	asked, goOn := make(chan struct{}), make(chan struct{})
	var once sync.Once
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/old/") && strings.HasSuffix(r.URL.Path, ".parquet") {
			once.Do(func() { close(asked) })
			<-goOn
		}
		(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(to); r.Out.Host = r.In.Host }}).ServeHTTP(w, r)
	}))
	t.Cleanup(slow.Close)
	from, next := filepath.Join(t.TempDir(), "from.yml"), filepath.Join(t.TempDir(), "next.yml")
	for name, text := range map[string]string{from: overS3(slow.URL, "old"), next: overS3(store.URL, "new")} {
		text = strings.Replace(onPostgres(db, "a")+text, "timeout: 5s", "timeout: 3m", 1)
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var out string
	ended := make(chan error, 1)
	go func() {
		text, err := d.migrate(from, next)
		out = text
		ended <- err
	}()
	select {
	case <-asked:
	case err := <-ended:
		t.Fatalf("%v\n%s", err, out)
	}
	other := newSQLDataOn(t, onPostgres(db, "b")+overS3(store.URL, "old"))
	other.write()
	other.flush()
	other.process.stop()
	close(goOn)
	if err := <-ended; err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	d.config, d.args[0] = next, "--config.file="+next
	d.startReady()
	if _, err := d.readSamples(d.from-1, d.from+sqlDays*86_400_000, everything); err != nil {
		t.Errorf("%v, after the command had said:\n%s", err, out)
	}
}

// TestMigrateCatalog moves the catalog of a node, whose log has samples that are not in
// files, with its files to PostgreSQL and S3 and back.
func TestMigrateCatalog(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	d := newSQLData(t)
	for range 3 {
		d.write()
		d.flush()
	}
	d.write()
	want := d.readAll()
	d.process.kill()

	local, remote := d.config, filepath.Join(t.TempDir(), "shared.yml")
	text := onPostgres(storagetest.Database(t), "a") + overS3(storagetest.StartS3(t).URL, "moved")
	if err := os.WriteFile(remote, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, step := range [][2]string{{local, remote}, {remote, local}} {
		for _, says := range []string{"Copied and verified the catalog", "The catalog has already been copied"} {
			if out, err := d.migrate(step[0], step[1]); err != nil || !strings.Contains(out, says) {
				t.Fatalf("%v, want %q in:\n%s", err, says, out)
			}
		}
		d.moveAway(step[0] == local)
		d.config, d.args[0] = step[1], "--config.file="+step[1]
		d.startReady()
		if text := d.readAll().differs(want); text != "" {
			t.Errorf("after the move: %s", text)
		}
		d.checkSeries("after the move")
		if out, err := d.migrate(step[1], step[0]); err == nil {
			t.Errorf("moved while it runs:\n%s", out)
		}
		d.process.stop()
		if step[0] == local {
			if out, err := d.migrate(local, remote); err == nil || !strings.Contains(out, "is left over") {
				t.Errorf("from the unused catalog: %v\n%s", err, out)
			}
		}
		d.fsck()
	}
}

// moveAway removes what is left in the data directory of files, or of copies.
func (d *sqlData) moveAway(local bool) {
	d.t.Helper()
	names := []string{"cache"}
	if local {
		names = []string{"objects"} // The migration back renames catalog.db.
	}
	for _, name := range names {
		if err := os.RemoveAll(filepath.Join(d.dir, name)); err != nil {
			d.t.Fatal(err)
		}
	}
}

// readAll returns all samples.
func (d *sqlData) readAll() answer {
	d.t.Helper()
	all, err := d.readSamples(d.from-1, d.from+sqlDays*86_400_000, everything)
	if err != nil {
		d.t.Fatal(err)
	}
	return all
}
