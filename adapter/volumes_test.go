package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// updateVolume replaces the files of a Secret or ConfigMap volume as the kubelet does. Each file is a symlink through ..data,
// and only that symlink changes.
func updateVolume(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	next, err := os.MkdirTemp(dir, "..version")
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		writeFile(t, filepath.Join(next, name), text)
	}
	data := filepath.Join(dir, "..data")
	old, _ := os.Readlink(data) // There is none at first.
	if err := errors.Join(os.Symlink(next, data+"_tmp"), os.Rename(data+"_tmp", data), os.RemoveAll(old)); err != nil {
		t.Fatal(err)
	}
	for name := range files {
		if err := os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrExist) {
			t.Fatal(err)
		}
	}
}

const volumeConfig = `
postgres: {listen: %q}
rule_files: ['*.rules']
rules: {watch_files: true}
tenants: {mode: token}
tokens:
  - {name: admin, operator: true, permissions: [read, admin], file: admin}
  - {name: client, tenant: shop, permissions: [read, write], file: client}
`

// TestTokensAndRulesFromVolume runs a secured store without any manual command, and changes only its files.
func TestTokensAndRulesFromVolume(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const hidden = "hidden-0123456789abcdefghijklmno"
	const admin, first, second = hidden + "a", hidden + "1", hidden + "2"
	volume, data, postgres, now := t.TempDir(), t.TempDir(), storagetest.FreeAddress(t), time.Now()
	files := map[string]string{"node.yml": fmt.Sprintf(volumeConfig, postgres), "admin": admin}
	updateVolume(t, volume, files)
	p := startNode(t, data, "--config.file="+filepath.Join(volume, "node.yml"), "--self-monitoring=false")
	as := func(token string) string { return strings.Replace(p.url, "://", "://user:"+token+"@", 1) }
	shows := func(path, want string) {
		t.Helper()
		if _, body := get(t, as(admin)+path); !strings.Contains(body, want) || strings.Contains(body, hidden) {
			t.Errorf("%s lacks %s, or has a value: %.2000s", path, want, body)
		}
	}
	rejects := func(token string, status int, why string) {
		t.Helper()
		wantAnswer(t, &process{url: as(token)}, "/api/v1/write", status, why)
	}
	rejects(first, http.StatusServiceUnavailable, "token file")
	shows("/api/v1/status/rejected_samples", "token file")
	shows("/metrics", `herringbone_token_file_usable{token="client"} 0`)

	files["client"] = first
	updateVolume(t, volume, files)
	push(t, as(first), 10, now)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn, err := pgconn.Connect(ctx, fmt.Sprintf("postgres://user:%s@%s/shop?sslmode=disable", first, postgres))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(ctx) }()

	files["client"], files["a.rules"] = second, "groups: [{name: watched, rules: [{record: r, expr: up}]}]"
	files["node.yml"] = strings.Replace(files["node.yml"], "[read, write]", "[read]", 1)
	updateVolume(t, volume, files)
	if err := conn.WaitForNotification(ctx); err == nil || !strings.Contains(err.Error(), "access changed") {
		t.Errorf("the idle connection of a removed value ended with %v", err)
	}
	rejects(first, http.StatusUnauthorized, "unknown")
	wantPushed(t, as(second), 10, now)
	p.await(t, "rule files reloaded")
	shows("/api/v1/rules", "watched")
	push(t, as(second), 10, now) // The configuration file has not been reloaded.
	wantAnswer(t, &process{url: as(admin)}, "/-/reload", http.StatusOK, "Changed: tokens")
	rejects(second, http.StatusForbidden, "write permission")

	shows("/api/v1/status/config", "name: client")
	shows("/api/v1/admin/tokens", "declared:client")
	p.stop(t)
	if strings.Contains(p.log(), hidden) {
		t.Errorf("the log has a value: %s", p.log())
	}
	wantNoFileWith(t, data, hidden)
}

func wantNoFileWith(t *testing.T, dir, text string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		contents, err := os.ReadFile(path)
		if strings.Contains(string(contents), text) {
			t.Errorf("%s contains %s", path, text)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestCheckConfigReadsTokenFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "node.yml")
	writeFile(t, file, "tenants: {mode: token}\ntokens: [{name: client, tenant: a, permissions: [read], file: client}]")
	check := func(succeeds bool, want string, flags ...string) {
		t.Helper()
		if out, code := runAdapter(append([]string{"check-config", file}, flags...)...); (code == 0) != succeeds || !strings.Contains(out, want) {
			t.Errorf("exit code %d and %q, want %q", code, out, want)
		}
	}
	check(true, `WARNING: token "client"`)
	check(false, "no such file", "--connect")
	writeFile(t, filepath.Join(dir, "client"), "short")
	check(false, "line 1: a value must have at least 32 characters")
}
