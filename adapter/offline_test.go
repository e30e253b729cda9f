package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"herringbone/storage/integrationtest"
)

func wantOutput(t *testing.T, wantCode int, want string, args ...string) {
	t.Helper()
	if out, code := runAdapter(args...); code != wantCode || !strings.Contains(out, want) {
		t.Errorf("%v: exit code %d, output %q, want %d and %q", args, code, out, wantCode, want)
	}
}

// compact does not delete what the node would retain, although it cannot see the node's flags and environment.
func TestCompactChecksRetention(t *testing.T) {
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "herringbone.yml")
	writeFile(t, file, "storage: {retention: 5d}")
	p := startNode(t, dir, "--self-monitoring=false", "--config.file="+file, "--storage.retention=400d")
	push(t, p.url, 10, time.Now().Add(-40*24*time.Hour))
	p.stop(t)

	compact := []string{"compact", "--data.dir=" + dir, "--config.file=" + file}
	wantOutput(t, 1, "The node last ran with:\nstorage.retention: 400d", compact...)
	wantOutput(t, 0, "Warning: the retention settings differ", append(compact, "--plan")...)
	wantOutput(t, 0, "Retention: 0 files removed", append(compact, "--storage.retention=400d")...)
	wantOutput(t, 0, "Retention: 0 files removed", compact[:2]...)
	if err := os.Remove(filepath.Join(dir, "retention.yml")); err != nil { // As after an upgrade.
		t.Fatal(err)
	}
	wantOutput(t, 1, "retention settings are unknown", compact...)
	wantOutput(t, 0, "Retention: 1 file removed", append(compact, "--override-retention")...)
}

func TestOfflineCommandsRunAsOwner(t *testing.T) {
	integrationtest.Needs(t, "root")
	if os.Geteuid() != 0 {
		t.Skip("changing the owner of files requires root")
	}
	const nobody = 65534
	top := t.TempDir()
	dir, token := filepath.Join(top, "data"), filepath.Join(t.TempDir(), "token")
	for range 2 {
		p := startNode(t, dir, "--self-monitoring=false")
		push(t, p.url, 10, time.Now().Add(-40*24*time.Hour))
		p.stop(t)
	}
	each := func(do func(string, fs.FileInfo) error) {
		t.Helper()
		err := filepath.Walk(top, func(name string, info fs.FileInfo, err error) error {
			if err != nil {
				return err
			}
			return do(name, info)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	each(func(name string, _ fs.FileInfo) error { return os.Chown(name, nobody, nobody) })
	if err := os.Chmod(filepath.Dir(top), 0o711); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, "catalog.db")); err != nil {
		t.Fatal(err)
	}
	// This fails after the switch to a user who cannot remove the file. The file must not block the retry.
	wantOutput(t, 1, "Running as user", "token", "first", "--output-file="+token, "--data.dir="+dir)
	for _, args := range [][]string{{"catalog", "rebuild"}, {"compact"}, {"fsck"}, {"token", "first", "--output-file=" + token}} {
		wantOutput(t, 0, "Running as user", append(args, "--data.dir="+dir)...)
	}
	// On a Kubernetes volume, the directory itself belongs to root.
	if err := errors.Join(os.Remove(filepath.Join(dir, "LOCK")), os.Chown(dir, 0, nobody), os.Chmod(dir, 0o775)); err != nil {
		t.Fatal(err)
	}
	wantOutput(t, 0, "Running as user", "compact", "--data.dir="+dir)
	if err := os.Chown(dir, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	each(func(name string, info fs.FileInfo) error {
		if uid := info.Sys().(*syscall.Stat_t).Uid; uid != nobody {
			t.Errorf("%s belongs to user %d", name, uid)
		}
		return nil
	})
}

func TestBackupAndRestoreAsRoot(t *testing.T) {
	integrationtest.Needs(t, "root")
	if os.Geteuid() != 0 {
		t.Skip("changing the owner of files requires root")
	}
	const nobody = 65534
	service, backups := t.TempDir(), t.TempDir()
	if err := errors.Join(os.Chown(service, nobody, nobody), os.Chmod(filepath.Dir(service), 0o711)); err != nil {
		t.Fatal(err)
	}
	p := startNode(t, t.TempDir(), "--self-monitoring=false", "--web.enable-backup-api")
	defer p.stop(t)
	push(t, p.url, 10, time.Now().Add(-time.Hour))
	for _, to := range []string{service, service + "/new/backup"} {
		wantOutput(t, 1, service+" belongs to the user with ID 65534", "backup", "--to="+to, "--url="+p.url)
	}
	wantOutput(t, 0, "Created restore point", "backup", "--to="+backups, "--url="+p.url)
	wantOutput(t, 0, "chown -R", "restore", "--from="+backups, "--to="+t.TempDir())

	if err := filepath.WalkDir(backups, func(name string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Chown(name, nobody, nobody))
	}); err != nil {
		t.Fatal(err)
	}
	wantOutput(t, 0, "Running as user", "restore", "--from="+backups, "--to="+service+"/new/data")
	if info, err := os.Stat(service + "/new/data/catalog.db"); err != nil || info.Sys().(*syscall.Stat_t).Uid != nobody {
		t.Errorf("the restored catalog does not belong to the service: %v, %v", info, err)
	}

	// An administrator's home directory, whose owner cannot read the backup.
	home := t.TempDir()
	if err := errors.Join(os.Chown(home, 1234, 1234), os.Chmod(backups, 0o700)); err != nil {
		t.Fatal(err)
	}
	wantOutput(t, 1, "choose another directory with --to", "restore", "--from="+backups, "--to="+home)
	wantOutput(t, 0, "chown -R", "restore", "--from="+backups, "--to="+home+"/restored")
}
