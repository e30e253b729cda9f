package main

import (
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"herringbone/adapter/datadir"
	"herringbone/storage/catalog"
)

func TestWritersRetryAfterALostDisk(t *testing.T) {
	t.Parallel()
	dir, data := t.TempDir(), t.TempDir()
	location := dir + "/backup"
	writeFile(t, dir+"/node.yml", "tenants: {mode: token}\nbackup: {to: "+location+"}")
	start := func(data string) *process {
		return startNode(t, data, "--config.file="+dir+"/node.yml", "--self-monitoring=false")
	}
	wantWrite := func(p *process, token string, wantCode int, want string) {
		t.Helper()
		res, err := http.Post(p.url+"/write?p="+token, "text/plain", strings.NewReader("m value=1"))
		if err != nil {
			t.Fatal(err)
		}
		if code, body := readAnswer(t, res); code != wantCode || !strings.Contains(body, want) || strings.Contains(body, location) {
			t.Errorf("a write returned %d %s, want %d and %q", code, body, wantCode, want)
		}
	}
	p := start(data)
	wantOutput(t, 0, "", "token", "first", "--data.dir="+data, "--output-file="+dir+"/token")
	token, err := secret(dir + "/token")
	if err != nil {
		t.Fatal(err)
	}
	wantWrite(p, token, http.StatusNoContent, "")
	p.stop(t)

	p = start(t.TempDir())
	wantWrite(p, token, http.StatusServiceUnavailable, "") // Even if the backup has not run yet.
	p.await(t, "backup failed")
	wantWrite(p, token, http.StatusServiceUnavailable, "herringbone restore")
	p.kill(t)

	restored := t.TempDir()
	wantOutput(t, 0, "Restored", "restore", "--from="+location, "--to="+restored)
	p = start(restored)
	wantWrite(p, token, http.StatusNoContent, "")
	p.stop(t)

	if err := os.RemoveAll(location); err != nil {
		t.Fatal(err)
	}
	writeFile(t, location, "This makes the location unusable.")
	for data, want := range map[string]int{restored: http.StatusUnauthorized, t.TempDir(): http.StatusServiceUnavailable} {
		p = start(data)
		p.await(t, "backup failed")
		wantWrite(p, "unknown", want, "token")
		p.kill(t)
	}
}

func TestCatalogLostBeforeTheFirstStartAfterARestore(t *testing.T) {
	t.Parallel()
	dir, data, restored := t.TempDir(), t.TempDir(), t.TempDir()
	p := startNode(t, data, "--self-monitoring=false", "--web.enable-admin-api")
	at := time.Now()
	push(t, p.url, 2, at.Add(-time.Minute))
	for _, path := range []string{"/-/flush", "/api/v1/admin/tsdb/delete_series?match[]=" + url.QueryEscape(`pushed{i="1"}`)} {
		res, err := http.Post(p.url+path, "", nil)
		if err != nil {
			t.Fatal(err)
		}
		if code, body := readAnswer(t, res); code != http.StatusNoContent {
			t.Fatalf("%s: %d %s", path, code, body)
		}
	}
	wantOutput(t, 0, "", "backup", "create", "--to="+dir, "--url="+p.url)
	p.stop(t)

	wantOutput(t, 0, "Restored", "restore", "--from="+dir, "--to="+restored)
	if err := catalog.MoveSQLite(filepath.Join(restored, datadir.CatalogName), ""); err != nil {
		t.Fatal(err)
	}
	wantOutput(t, 0, "Recovered the catalog from the log", "catalog", "rebuild", "--data.dir="+restored)
	p = startNode(t, restored, "--self-monitoring=false")
	if got := query(t, p.url, allPushed, at); len(got) != 1 {
		t.Errorf("one of two series was deleted, but the store has %v", got)
	}
	p.stop(t)
}

func TestRestoreWarnsOfAnUnwritableBackup(t *testing.T) {
	t.Parallel()
	location := serviceDir(t) + "/continuous"
	config := filepath.Join(t.TempDir(), "node.yml")
	writeFile(t, config, "backup: {to: "+location+"}")
	p := startNode(t, t.TempDir(), "--self-monitoring=false", "--config.file="+config)
	push(t, p.url, 10, time.Now())
	p.stop(t)
	restore := func(what string, wantWarning bool) {
		t.Helper()
		out, code := runAdapter("restore", "--from="+location, "--to="+serviceDir(t))
		if warned := strings.Contains(out, "cannot write to the backup location"); code != 0 || warned != wantWarning {
			t.Errorf("%s: exit code %d, output %s", what, code, out)
		}
	}
	restore("another user's backup", true)
	if err := os.Chown(location, serviceUser, serviceUser); err != nil {
		t.Fatal(err)
	}
	restore("only the top directory was handed over", true)
	if err := filepath.WalkDir(location, func(name string, _ fs.DirEntry, _ error) error { return os.Chown(name, serviceUser, serviceUser) }); err != nil {
		t.Fatal(err)
	}
	restore("the node's own backup", false)
}
